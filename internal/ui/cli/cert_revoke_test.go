package cli

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/auth/certs"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node"
	"github.com/chronik-go/chronik/internal/node/nodetest"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
	"github.com/chronik-go/chronik/internal/ui/session"
)

func TestARevocationIsListedAndUndone(t *testing.T) {
	t.Chdir(t.TempDir())
	single(t)
	must(t, "", "cert", "ca")
	must(t, "", "cert", "client", "alice")
	expect := func(inCluster, inFile int) {
		t.Helper()
		listed := must(t, "", "cert", "revoked")
		file, _ := os.ReadFile("ca/revoked")
		if strings.Count(listed, "CN=alice") != inCluster || strings.Count(string(file), "CN=alice") != inFile {
			t.Errorf("the cluster has %q, and the file %q", listed, file)
		}
	}

	answers(t, "cert revoke cn=alice", 1, "is not a subject")
	answers(t, "cert revoke alice --issued-before soon", 1, "is not a time")
	answers(t, "cert revoke alice --execute=false", 1, "will reject")
	answers(t, "cert unrevoke alice --execute", 1, "has not revoked")
	expect(0, 0)

	must(t, "", "cert", "revoke", "User:CN=alice", "--issued-before", "2020-01-01")
	must(t, "", "cert", "revoke", "alice")
	answers(t, "cert unrevoke alice", 1, "another revocation still covers")
	expect(2, 2)

	must(t, "", "cert", "unrevoke", "alice", "--execute")
	expect(1, 1)
	must(t, "", "cert", "revoke", "alice", "--offline", "--issued-before", "2021-01-01")
	expect(1, 2)
}

// mtlsNodes starts three nodes with the certificates node-ID in a new working directory. Commands connect as alice.
func mtlsNodes(t *testing.T) []*node.Node {
	t.Chdir(t.TempDir())
	must(t, "", "cert", "ca")
	must(t, "", "cert", "client", "alice")
	nodes := nodetest.Start(t, 3, nil, func(c *config.Node) {
		must(t, "", "cert", "node", fmt.Sprint(c.NodeID), "127.0.0.1")
		c.CertsDir = fmt.Sprint("node-", c.NodeID)
		c.PeerTLS = ""
		c.Kafka = map[string]string{config.SuperUsers: "User:CN=alice", config.AuthorizerMode: config.AuthorizerEnforce}
	})
	t.Setenv(session.CertsVariable, "alice")
	reach(t, nodes[0].KafkaAddr())
	return nodes
}

func TestTheToolsReportCertificatesThatOnlySomeNodesAccept(t *testing.T) {
	long.Test(t)
	nodes := mtlsNodes(t)
	prints := func(line, want string) {
		t.Helper()
		poll.NoError(t, time.Minute, func() error {
			_, out, errs := chronik(t, "", strings.Fields(line)...)
			if !strings.Contains(strings.Join(strings.Fields(out+errs), " "), want) {
				return fmt.Errorf("chronik %s lacks %q: %s%s", line, want, out, errs)
			}
			return nil
		})
	}

	answers(t, "cert revoke alice", 1, "lock yourself out")
	answers(t, "cert revoke bob --issued-before 2999-01-01", 1, "in the future")
	prints("cert revoke node-3", "node 3 would be disconnected")

	for _, n := range nodes[:2] {
		bob := certs.Revocation{Subject: "CN=bob", IssuedBefore: certs.WithinRange(time.Now())}
		if err := certs.RecordRevocations(fmt.Sprint("node-", n.ID()), bob); err != nil {
			t.Fatal(err)
		}
		n.ReloadCertificates()
	}
	prints("cluster audit", "node 3 admits certificates that other nodes have in their file revoked: CN=bob")
	answers(t, "cert revoke bob", 0, "no client has recently connected as CN=bob")
	if _, out, _ := chronik(t, "", "cluster", "audit"); strings.Contains(out, "CN=bob") {
		t.Errorf("after the revocation, the audit says:\n%s", out)
	}

	must(t, "", "cert", "client", "eve")
	must(t, "", "cert", "revoke", "eve")
	prints("topic list --certs-dir eve", "may have been revoked")

	must(t, "", "topic", "create", "q", "-p", "1")
	must(t, "a\n", "produce", "q")
	must(t, "", "group", "reset-offsets", "g", "--topic", "q", "--to", "earliest", "--execute")

	must(t, "", "cert", "node", "2", "127.0.0.1", "--valid", "4s")
	nodes[1].ReloadCertificates()
	prints("cluster status", "the certificate of node 2 has expired")
	prints("cluster audit", "the certificate of node 2 has expired") // Each node notices the expiry by itself.
	answers(t, "cluster restart-ready 3", 1, "the certificate of node 2 has expired")
	prints("cluster restart-ready 2", "renew it before you start the node again")

	// The client picks a bootstrap server at random for some requests.
	all := " -b " + nodes[0].KafkaAddr() + "," + nodes[1].KafkaAddr() + "," + nodes[2].KafkaAddr()
	for range 8 {
		answers(t, "cluster restart-ready"+all, 1, "could not reconnect")
		answers(t, "cluster audit"+all, 1, "the certificate of node 2 has expired")
		must(t, "", strings.Fields("group describe g"+all)...)
	}
	answers(t, "topic list -b "+nodes[1].KafkaAddr(), 1, nodes[1].KafkaAddr()+": tls: failed to verify")
}

func TestAMisspeltSubjectIsDoubtedWhileANodeIsDown(t *testing.T) {
	nodes := mtlsNodes(t)
	noErrors(t, nodes[2].Close(t.Context()))
	answers(t, "cert revoke bobb", 0, "connected as CN=bobb")
}
