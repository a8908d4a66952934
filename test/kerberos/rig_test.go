package kerberos

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/oiweiwei/gokrb5.fork/v9/iana/etypeID"
	"github.com/oiweiwei/gokrb5.fork/v9/keytab"

	"github.com/chronik-go/chronik/internal/auth/kerberos/kerberostest"
	"github.com/chronik-go/chronik/internal/testutil/poll"
	"github.com/chronik-go/chronik/test/harness"
)

const (
	home    = kerberostest.Realm // the realm of the nodes
	partner = "PARTNER.TEST"     // a realm that home trusts
	bound   = 3 * time.Minute    // the limit of every wait
)

var server string // the path of chronik-server

func TestMain(m *testing.M) {
	if os.Getenv("CHRONIK_KERBEROS") == "" {
		return
	}
	os.Unsetenv("CHRONIK_KERBEROS") // A server would warn of it.
	os.Exit(harness.RunTests(m, func(bin string) { server = bin }, "chronik"))
}

// rig has two realms. Its files are in one directory, and the environment points all programs to them.
type rig struct {
	t      *testing.T
	dir    string
	source string // the directory of this package
	script string // test/kafka/kafka.sh
	kdcs   map[string]*harness.Node
	addrs  map[string]string
}

func newRig(t *testing.T) *rig {
	source, err := os.Getwd()
	harness.Check(t, err)
	addrs := harness.AddrsForTest(t, 2)
	r := &rig{
		t: t, dir: t.TempDir(), source: source, script: filepath.Join(source, "../kafka/kafka.sh"),
		kdcs: map[string]*harness.Node{}, addrs: map[string]string{home: addrs[0], partner: addrs[1]},
	}

	hostname, err := os.Hostname()
	harness.Check(t, err)
	hosts := r.write("hosts", "127.0.0.1 localhost "+hostname+"\n")
	conf := r.krb5Conf("krb5.conf", home)
	t.Setenv("KRB5_CONFIG", conf)
	t.Setenv("KRB5_KDC_PROFILE", r.kdcConf())
	t.Setenv("KRB5CCNAME", "FILE:"+r.path("cache"))
	t.Setenv("KRB5RCACHEDIR", r.dir)
	t.Setenv("CHRONIK_PROFILES_DIR", r.path("profiles"))
	t.Setenv("JAVA_TOOL_OPTIONS", "-XX:TieredStopAtLevel=1 -Djava.security.krb5.conf="+conf+" -Djdk.net.hosts.file="+hosts)

	for _, realm := range []string{home, partner} {
		r.must("kdb5_util", "-r", realm, "-P", "a master password", "create", "-s")
		r.admin(realm, "addprinc -pw trust krbtgt/"+home+"@"+partner)
		r.kdcs[realm] = harness.NewNode(harness.Config{LogFile: r.path(realm + ".log"), Command: []string{"krb5kdc", "-n", "-r", realm}})
		t.Cleanup(r.kdcs[realm].Kill)
		r.startKDC(realm)
	}
	r.addPrincipal("kafka/localhost@"+home, "node.keytab")
	r.addPrincipal("alice@"+home, "alice.keytab")
	return r
}

func (r *rig) path(name string) string { return filepath.Join(r.dir, name) }

func (r *rig) write(name, text string) (path string) {
	harness.Check(r.t, os.WriteFile(r.path(name), []byte(text), 0o600))
	return r.path(name)
}

// krb5Conf writes the configuration of clients that expect the nodes in a realm.
func (r *rig) krb5Conf(name, realmOfNodes string) (path string) {
	text := `[libdefaults]
default_realm = ` + home + `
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

func (r *rig) kdcConf() (path string) {
	text := "[logging]\ndefault = STDERR\n[realms]\n"
	for realm, addr := range r.addrs {
		text += fmt.Sprintf("%s = {\nkdc_listen = %s\nkdc_tcp_listen = %[2]s\ndatabase_name = %[3]s.db\nkey_stash_file = %[3]s.stash\n"+
			"default_principal_flags = +preauth\n}\n", realm, addr, r.path(realm))
	}
	return r.write("kdc.conf", text)
}

func (r *rig) startKDC(realm string) {
	harness.Check(r.t, r.kdcs[realm].Start())
	r.awaitPort(r.addrs[realm])
}

func (r *rig) awaitPort(addr string) {
	poll.Until(r.t, bound, addr+" listens", func() bool {
		conn, err := net.Dial("tcp", addr)
		if err == nil {
			conn.Close()
		}
		return err == nil
	})
}

func (r *rig) admin(realm, query string) {
	r.must("kadmin.local", append([]string{"-r", realm}, strings.Fields(query)...)...)
}

// addPrincipal creates a principal, and adds its keys to a keytab. options are those of ktadd.
func (r *rig) addPrincipal(name, keytab string, options ...string) {
	_, realm, _ := strings.Cut(name, "@")
	r.admin(realm, "addprinc -randkey "+name)
	r.admin(realm, "ktadd -k "+keytab+" "+strings.Join(options, " ")+" "+name)
}

// keyOf returns the KDC's key of a principal in the home realm, with which a test can issue tickets itself.
func (r *rig) keyOf(name string) (key kerberostest.Key) {
	path := filepath.Join(r.t.TempDir(), "keytab")
	r.admin(home, "ktadd -norandkey -k "+path+" "+name)
	file, err := keytab.Load(path)
	harness.Check(r.t, err)
	for _, entry := range file.Entries {
		if entry.Key.KeyType == etypeID.AES256_CTS_HMAC_SHA1_96 {
			key = kerberostest.Key{EncryptionKey: entry.Key, Owner: name, Version: int(entry.KVNO)}
		}
	}
	return key
}

// run runs a program in the rig's directory, with a record on its standard input.
func (r *rig) run(program string, args ...string) (output string, err error) {
	if program == "chronik" {
		program = harness.CLIBeside(server)
	}
	cmd := exec.CommandContext(harness.Context(r.t, bound), program, args...)
	cmd.Dir = r.dir
	cmd.Stdin = strings.NewReader("a record\n")
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (r *rig) must(program string, args ...string) string {
	r.t.Helper()
	out, err := r.run(program, args...)
	if err != nil {
		r.t.Fatalf("%s %q: %v\n%s", program, args, err, out)
	}
	return out
}

// expect runs a command line, whose output must contain a text.
func (r *rig) expect(succeeds bool, text, line string) {
	r.t.Helper()
	words := strings.Fields(line)
	out, err := r.run(words[0], words[1:]...)
	if (err == nil) != succeeds || !strings.Contains(out, text) {
		r.t.Errorf("%s: %v, want %q in:\n%s", line, err, text, out)
	}
}

// kinit fills the credential cache from a keytab.
func (r *rig) kinit(name, keytab string) { r.must("kinit", "-k", "-t", keytab, name) }

// kcat begins a command that uses the credential cache. Only its own calls of kinit are turned off.
func kcat(addr string) string {
	return "kcat -b " + addr + " -X security.protocol=SASL_PLAINTEXT -X sasl.kerberos.min.time.before.relogin=0 "
}

// java writes and reads a topic with Kafka's Java client. login has the options of its Krb5LoginModule.
func (r *rig) java(addr, topic, login string, reauthentications int, properties ...string) (string, error) {
	file := r.write("client.properties", fmt.Sprintf("bootstrap.servers=%s\nsecurity.protocol=SASL_PLAINTEXT\nsasl.kerberos.service.name=kafka\n"+
		"sasl.jaas.config=com.sun.security.auth.module.Krb5LoginModule required %s;\n%s\n", addr, login, strings.Join(properties, "\n")))
	return r.run("bash", r.script, "tool", filepath.Join(r.source, "testdata/RoundTrip.java"), file, topic, fmt.Sprint(reauthentications))
}

const aliceByKeytab = `useKeyTab=true keyTab="alice.keytab" principal="alice"`

// startNode starts a node with the keytab node.keytab, and returns its address.
func (r *rig) startNode(flags ...string) (c *harness.Cluster, addr string) {
	_, port, _ := net.SplitHostPort(harness.AddrsForTest(r.t, 1)[0])
	addr = "localhost:" + port
	flags = append(flags, "--kerberos-keytab", r.path("node.keytab"), "--auto-create-topics", "--audit-log", r.path("audit.log"),
		"--kafka-addr", "sasl_plaintext://127.0.0.1:"+port+"?name=kerberos&advertised="+addr)
	return harness.StartForTest(r.t, bound, server, 1, flags...), addr
}
