package kerberos

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/oiweiwei/gokrb5.fork/v9/iana/flags"
	"github.com/oiweiwei/gokrb5.fork/v9/types"

	"github.com/chronik-go/chronik/internal/auth/kerberos/kerberostest"
	"github.com/chronik-go/chronik/test/support/harness"
)

func TestClientsAtTheirDefaults(t *testing.T) {
	r := newRig(t)
	_, addr := r.startNode()

	if out, err := r.java(addr, "orders", aliceByKeytab, 0); err != nil {
		t.Errorf("Java: %v\n%s", err, out)
	}

	// librdkafka runs kinit itself.
	librdkafka := "kcat -b " + addr + " -X security.protocol=SASL_PLAINTEXT -X sasl.kerberos.keytab=alice.keytab -X sasl.kerberos.principal=alice "
	r.expect(true, "", librdkafka+"-P -t orders")
	r.expect(true, "from Java\na record", librdkafka+"-C -t orders -e -q")

	r.expect(true, "User:alice", "chronik whoami --kerberos -b "+addr)
	r.expect(true, "a record", "chronik consume orders --until-end --kerberos-keytab alice.keytab -b "+addr)
	r.expect(true, "GSSAPI as alice@"+home, "cat audit.log")

	r.AddPrincipal("modern@"+home, "modern.keytab", "-e aes256-cts-hmac-sha384-192:normal")
	r.Admin(home, "ktadd -k node.keytab -e aes256-cts-hmac-sha384-192:normal kafka/localhost")
	r.expect(true, "User:modern", "chronik whoami --kerberos-keytab modern.keytab -b "+addr)
	r.kinit("modern", "modern.keytab")
	r.expect(true, "orders", kcat(addr)+"-L")
}

func TestTLSAndReauthenticationBehindASingleEndpoint(t *testing.T) {
	r := newRig(t)
	r.AddPrincipal("kafka/127.0.0.1@"+home, "node.keytab")
	endpoint, err := harness.NewBalancer()
	harness.Check(t, err)
	defer endpoint.Close()
	_, port, _ := net.SplitHostPort(endpoint.Addr())

	r.must("chronik", "cert", "ca")
	c := harness.NewForTest(t, server, 3, "--kerberos-keytab", r.path("node.keytab"), "--one-address", "--num-partitions=3",
		"--auto-create-topics", "--kafka-config=connections.max.reauth.ms=5000", harness.NoAuthorizer)
	listeners := harness.AddrsForTest(t, len(c.Nodes))
	for i, n := range c.Nodes {
		r.must("chronik", "cert", "node", fmt.Sprint(n.ID), "localhost", "127.0.0.1")
		n.Use("", "--kafka-addr", fmt.Sprintf("sasl_ssl://%s?name=outside&advertised=localhost:%s&certs=%s/node-%d", listeners[i], port, r.dir, n.ID))
	}
	c.RunForTest(t, bound)
	endpoint.Serve(listeners)

	out, err := r.java("localhost:"+port, "orders", aliceByKeytab, 2,
		"security.protocol=SASL_SSL", "ssl.truststore.type=PEM", "ssl.truststore.location=ca/ca.crt")
	if err != nil {
		t.Errorf("Java: %v\n%s", err, out)
	}

	// These clients bootstrap at the endpoint's other name.
	r.kinit("alice", "alice.keytab")
	r.expect(true, "from Java", kcat(endpoint.Addr())+"-X security.protocol=SASL_SSL -X ssl.ca.location=ca/ca.crt -C -t orders -e")
	r.expect(true, "kafka/127.0.0.1@", "klist")
	r.expect(true, "from Java", "chronik consume orders --until-end --kerberos --certs-dir ca -b "+endpoint.Addr())
}

// In Active Directory, all names of an account share its key, and a keytab often lists only one.
func TestASecondNameOfTheNodesAccount(t *testing.T) {
	r := newRig(t)
	key := r.keyOf("kafka/localhost")
	key.Owner = "kafka/first.example.test"
	r.write("node.keytab", string(kerberostest.Keytab(t, key)))
	_, addr := r.startNode()

	r.kinit("alice", "alice.keytab")
	r.expect(true, "1 brokers", kcat(addr)+"-L")
	r.expect(true, "User:alice", "chronik whoami --kerberos-keytab alice.keytab -b "+addr)
}

func TestALargeTicket(t *testing.T) {
	const groups = 64_000 // in bytes
	r := newRig(t)
	_, addr := r.startNode()
	granting := kerberostest.NewTicket("alice", r.keyOf("krbtgt/"+home))
	granting.Transited.TRType = 1
	types.SetFlag(&granting.Flags, flags.PreAuthent)
	granting.AddGroups(t, groups)
	r.write("cache", string(kerberostest.Cache(t, granting)))

	r.expect(true, "User:alice", "chronik whoami --kerberos -b "+addr)
	if out, err := r.java(addr, "orders", fmt.Sprintf("useTicketCache=true ticketCache=%q", r.path("cache")), 0); err != nil {
		t.Errorf("Java: %v\n%s", err, out)
	}
	r.expect(true, "from Java", kcat(addr)+"-C -t orders -e")

	if info, err := os.Stat(r.path("cache")); err != nil || info.Size() < 2*groups {
		t.Errorf("the KDC has not issued a large ticket for the node: %v", err)
	}
}

func TestTheRecordedNamesAreKafkas(t *testing.T) {
	table, err := filepath.Abs("../../../internal/auth/kerberos/testdata/rules.tsv")
	harness.Check(t, err)
	recorded, err := os.ReadFile(table)
	harness.Check(t, err)

	r := newRig(t)
	out := r.must("bash", r.script, "tool", filepath.Join(r.source, "testdata/ShortNames.java"), table)
	if !strings.Contains(out, string(recorded)) {
		t.Errorf("Kafka's names differ from %s:\n%s", table, out)
	}
}
