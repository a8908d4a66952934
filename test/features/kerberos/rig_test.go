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
	"github.com/chronik-go/chronik/test/features/kerberos/kdc"
	"github.com/chronik-go/chronik/test/support/harness"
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
	*kdc.Realms
	t      *testing.T
	dir    string
	source string // the directory of this package
	script string // test/support/kafka/kafka.sh
}

func newRig(t *testing.T) *rig {
	source, err := os.Getwd()
	harness.Check(t, err)
	r := &rig{t: t, dir: t.TempDir(), source: source, script: filepath.Join(source, "../../support/kafka/kafka.sh")}

	// With the realms' hosts file, Maven would not find its registry.
	harness.Check(t, harness.Run("bash", r.script, "fetch"))

	r.Realms = kdc.Start(t, r.dir, home, partner)
	t.Setenv("CHRONIK_PROFILES_DIR", r.path("profiles"))
	t.Setenv("JAVA_TOOL_OPTIONS", "-XX:TieredStopAtLevel=1 "+strings.Join(r.JavaOptions, " "))

	r.Trust(partner, home)
	r.AddPrincipal("kafka/localhost@"+home, "node.keytab")
	r.AddPrincipal("alice@"+home, "alice.keytab")
	return r
}

func (r *rig) path(name string) string { return filepath.Join(r.dir, name) }

func (r *rig) write(name, text string) (path string) {
	harness.Check(r.t, os.WriteFile(r.path(name), []byte(text), 0o600))
	return r.path(name)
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

// keyOf returns the KDC's key of a principal in the home realm, with which a test can issue tickets itself.
func (r *rig) keyOf(name string) (key kerberostest.Key) {
	path := filepath.Join(r.t.TempDir(), "keytab")
	r.Admin(home, "ktadd -norandkey -k "+path+" "+name)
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
		"--kafka-addr", "sasl_plaintext://127.0.0.1:"+port+"?name=kerberos&advertised="+addr, harness.NoAuthorizer)
	return harness.StartForTest(r.t, bound, server, 1, flags...), addr
}
