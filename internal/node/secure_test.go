package node

import (
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/auth/certs/certstest"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// Each listener has its own clients, who are told the addresses of that listener only.
func TestClientsStayOnTheirListener(t *testing.T) {
	ca := certstest.New(t, "ca")
	nodes := newTestCluster(t, 3, steady, func(c *config.Node) {
		c.CertsDir = ca.Dir(c.NodeID)
		c.KafkaAddr = "plaintext://127.0.0.1:0,ssl://127.0.0.1:0?name=public&advertised=localhost:0"
	})
	startAll(nodes)
	defer stopAll(nodes)
	open := client(t, nodes)
	createTopics(t, open, 6, 3, "text")
	poll.NoError(t, bound, func() error { return allLed(nodes, "text") })

	var seeds []string
	for _, n := range nodes {
		seeds = append(seeds, n.kafka.server.Addr("PUBLIC").String())
	}
	secured := client(t, nodes, kgo.SeedBrokers(seeds...), kgo.DialTLSConfig(ca.ClientConfig("alice", time.Hour)))
	for c, hosts := range map[*kgo.Client]string{open: "127.0.0.1", secured: "localhost"} {
		for p := range int32(6) {
			produce(t, c, "text", p, hosts)
		}
		m, err := kadm.NewClient(c).Metadata(testContext(t), "text")
		if err != nil || len(m.Brokers) != 3 {
			t.Fatalf("%s: %v, %v", hosts, m.Brokers, err)
		}
		for _, b := range m.Brokers {
			listener := "PLAINTEXT"
			if c == secured {
				listener = "PUBLIC"
			}
			if _, port, _ := net.SplitHostPort(nodes[b.NodeID-1].kafka.server.Addr(listener).String()); b.Host != hosts || strconv.Itoa(int(b.Port)) != port {
				t.Errorf("%s: node %d is at %s:%d, its port is %s", listener, b.NodeID, b.Host, b.Port, port)
			}
		}
	}
	if got := consume(t, nodes, "text", 3, 2); !slices.Contains(got, "localhost") || !slices.Contains(got, "127.0.0.1") {
		t.Errorf("read back: %v", got)
	}
}

// A running cluster without certificates gets them, node by node, and then another authority. A
// producer notices nothing.
func TestClusterMovesToTLSUnderLoad(t *testing.T) {
	long.TestOrRace(t)
	t.Parallel()
	before, after := certstest.New(t, "before"), certstest.New(t, "after")
	nodes := newTestCluster(t, 3)
	for i, p := range freePeers(t, 3) { // all nodes restart, so that a client would look for them in vain if their ports changed
		nodes[i].cfg.KafkaAddr = "plaintext://" + p.Addr
	}
	startAll(nodes)
	defer stopAll(nodes)
	createTopics(t, client(t, nodes), 1, 3, "moving")
	poll.NoError(t, bound, func() error { return allLed(nodes, "moving") })
	p := startProducer(t, nodes, "moving")
	dirs := map[int32]string{}
	for _, n := range nodes {
		dirs[n.cfg.NodeID] = before.Dir(n.cfg.NodeID)
	}
	for _, mode := range []string{config.PeerTLSOptional, config.PeerTLSRequired} {
		for _, n := range nodes {
			n.stop()
			n.cfg.CertsDir, n.cfg.PeerTLS = dirs[n.cfg.NodeID], mode
			n.start()
			poll.NoError(t, bound, func() error { return reach(nodes, nodes...) })
			poll.NoError(t, bound, func() error { return allLed(nodes, "moving") })
			p.more(10)
		}
	}
	for _, step := range []struct {
		issuer  *certstest.Authority
		trusted []*certstest.Authority
	}{{before, []*certstest.Authority{before, after}}, {after, []*certstest.Authority{before, after}}, {after, []*certstest.Authority{after}}} {
		for _, n := range nodes {
			step.issuer.Renew(dirs[n.cfg.NodeID], n.cfg.NodeID, time.Hour, step.trusted...)
			n.ReloadCertificates()
			p.more(10)
			poll.NoError(t, bound, func() error { return reach(nodes, nodes...) })
		}
	}
	for _, n := range nodes {
		if open := n.certs.peers.Unverified(); open > 0 {
			t.Errorf("node %d has %d connections to peers without a certificate", n.cfg.NodeID, open)
		}
	}
	p.verify(nodes)
}

// With nothing but a directory of certificates, no port serves a stranger.
func TestCertificatesAloneCloseTheNode(t *testing.T) {
	ca := certstest.New(t, "ca")
	cfg := config.Default()
	cfg.CertsDir = ca.Dir(1)
	if err := cfg.Validate(); err != nil {
		t.Fatal(err)
	}
	if l := cfg.Listeners(); len(l) != 1 || l[0].Protocol != config.SSL || l[0].ClientAuth != config.ClientAuthRequired ||
		!cfg.AdminIsLocal() || cfg.PeerSecurity() != config.PeerTLSRequired {
		t.Errorf("listeners %+v, peers %s", l, cfg.PeerSecurity())
	}
	n := newTestNode(t, 1, func(c *config.Node) { c.CertsDir = cfg.CertsDir })
	n.start()
	known := client(t, []*testNode{n}, kgo.DialTLSConfig(ca.ClientConfig("alice", time.Hour)))
	createTopics(t, known, 1, 1, "text")
	produce(t, known, "text", 0, "secret")
	for name, opt := range map[string]kgo.Opt{"without TLS": kgo.ClientID("x"), "without a certificate": kgo.DialTLSConfig(ca.ClientConfig("", 0))} {
		c := client(t, []*testNode{n}, opt, kgo.RetryTimeout(100*time.Millisecond), kgo.RequestRetries(0))
		if _, err := kadm.NewClient(c).ListTopics(testContext(t)); err == nil {
			t.Errorf("%s a client is served", name)
		}
	}
	const want = `msg="a login was refused" principal="" host=127.0.0.1 operation=Login resource=Listener name=SSL ` +
		`reason="tls: client didn't provide a certificate"`
	poll.NoError(t, bound, func() error { // the client may hear of it first
		if !strings.Contains(n.log.String(), want) {
			return fmt.Errorf("the log lacks %s", want)
		}
		return nil
	})
}

// A node with another node's certificate does not start.
func TestEachNodeNeedsItsOwnCertificate(t *testing.T) {
	ca := certstest.New(t, "ca")
	n := newTestNode(t, 1, func(c *config.Node) {
		c.CertsDir, c.KafkaAddr, c.RaftAddr = ca.Dir(2), "ssl://127.0.0.1:0", freePeers(t, 1)[0].Addr
	})
	wantError(t, n.open(), "has the certificate of node 2, and this is node 1")
	n = newTestNode(t, 1, func(c *config.Node) { c.CertsDir = t.TempDir() })
	wantError(t, n.open(), fmt.Sprintf("open %s", n.cfg.CertsDir), "chronik cert")
}
