// Package kdc runs MIT's KDC for a test, on the loopback interface. test/features/kerberos/run.sh installs the programs.
package kdc

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/testutil/poll"
	"github.com/chronik-go/chronik/test/support/harness"
)

// bound limits every wait.
const bound = 3 * time.Minute

// Realms has one KDC for each realm.
type Realms struct {
	t            *testing.T
	dir          string
	defaultRealm string
	addrs        map[string]string
	servers      map[string]*harness.Node

	// JavaOptions have a JVM use these KDCs. It then resolves no host name but localhost and the machine's own.
	JavaOptions []string
}

// Start creates realms, of which the first is the default, and runs their KDCs until the test ends. All files are in
// dir. It sets the environment, so that no program reads the machine's krb5.conf or looks for a KDC in DNS.
func Start(t *testing.T, dir string, realms ...string) *Realms {
	r := &Realms{t: t, dir: dir, defaultRealm: realms[0], addrs: map[string]string{}, servers: map[string]*harness.Node{}}
	for i, addr := range harness.AddrsForTest(t, len(realms)) {
		r.addrs[realms[i]] = addr
	}

	conf := r.WriteKrb5Conf("krb5.conf", r.defaultRealm)
	t.Setenv("KRB5_CONFIG", conf)
	t.Setenv("KRB5_KDC_PROFILE", r.writeKDCConf())
	t.Setenv("KRB5CCNAME", "FILE:"+r.path("cache"))
	t.Setenv("KRB5RCACHEDIR", dir)

	hostname, err := os.Hostname()
	harness.Check(t, err)
	hosts := r.write("hosts", "127.0.0.1 localhost "+hostname+"\n")
	r.JavaOptions = []string{"-Djava.security.krb5.conf=" + conf, "-Djdk.net.hosts.file=" + hosts}

	for _, realm := range realms {
		r.must("kdb5_util", "-r", realm, "-P", "a master password", "create", "-s")

		server := harness.NewNode(harness.Config{LogFile: r.path(realm + ".log"), Command: []string{"krb5kdc", "-n", "-r", realm}})
		t.Cleanup(server.Kill)
		r.servers[realm] = server
		r.StartKDC(realm)
	}
	return r
}

// WriteKrb5Conf writes the configuration of clients that expect the nodes in a realm.
func (r *Realms) WriteKrb5Conf(name, realmOfNodes string) (path string) {
	text := `[libdefaults]
default_realm = ` + r.defaultRealm + `
dns_lookup_kdc = false
dns_lookup_realm = false
dns_uri_lookup = false
dns_canonicalize_hostname = false
rdns = false
qualify_shortname = ""
[domain_realm]
localhost = ` + realmOfNodes + `
127.0.0.1 = ` + realmOfNodes + `
[realms]
`
	for realm, addr := range r.addrs {
		text += fmt.Sprintf("%s = {\nkdc = %s\n}\n", realm, addr)
	}
	return r.write(name, text)
}

func (r *Realms) writeKDCConf() (path string) {
	// Only the KDCs know that the hosts in servers.REALM belong to REALM.
	text := "[logging]\ndefault = STDERR\n[domain_realm]\n"
	for realm := range r.addrs {
		text += fmt.Sprintf(".servers.%s = %s\n", strings.ToLower(realm), realm)
	}

	text += "[realms]\n"
	for realm, addr := range r.addrs {
		text += fmt.Sprintf("%s = {\nkdc_listen = %s\nkdc_tcp_listen = %[2]s\ndatabase_name = %[3]s.db\nkey_stash_file = %[3]s.stash\n"+
			"default_principal_flags = +preauth\n}\n", realm, addr, r.path(realm))
	}
	return r.write("kdc.conf", text)
}

// KillKDC ends a realm's KDC.
func (r *Realms) KillKDC(realm string) { r.servers[realm].Kill() }

// StartKDC starts a realm's KDC, and waits until it listens.
func (r *Realms) StartKDC(realm string) {
	harness.Check(r.t, r.servers[realm].Start())
	poll.NoError(r.t, bound, func() error {
		conn, err := net.Dial("tcp", r.addrs[realm])
		if err != nil {
			return err
		}
		return conn.Close()
	})
}

// Admin runs a query of kadmin. Its paths are relative to the realms' directory.
func (r *Realms) Admin(realm, query string) {
	r.t.Helper()
	r.must("kadmin.local", append([]string{"-r", realm}, strings.Fields(query)...)...)
}

// AddPrincipal creates the principal NAME@REALM, and adds its keys to a keytab. options are those of ktadd.
func (r *Realms) AddPrincipal(principal, keytab string, options ...string) {
	r.t.Helper()
	_, realm, _ := strings.Cut(principal, "@")
	r.Admin(realm, "addprinc -randkey "+principal)
	r.Admin(realm, "ktadd -k "+keytab+" "+strings.Join(options, " ")+" "+principal)
}

// Trust lets the clients of one realm get tickets in another.
func (r *Realms) Trust(from, to string) {
	r.t.Helper()
	for _, realm := range []string{from, to} {
		r.Admin(realm, "addprinc -pw trust krbtgt/"+to+"@"+from)
	}
}

func (r *Realms) must(program string, args ...string) {
	r.t.Helper()
	cmd := exec.CommandContext(harness.Context(r.t, bound), program, args...)
	cmd.Dir = r.dir

	_, err := harness.Output(cmd)
	harness.Check(r.t, err)
}

func (r *Realms) path(name string) string { return filepath.Join(r.dir, name) }

func (r *Realms) write(name, text string) (path string) {
	harness.Check(r.t, os.WriteFile(r.path(name), []byte(text), 0o600))
	return r.path(name)
}
