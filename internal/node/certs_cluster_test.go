package node

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth/certs"
	"github.com/chronik-go/chronik/internal/auth/certs/certstest"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// mtlsCluster has three running nodes that ask for certificates. The client root is their super user.
type mtlsCluster struct {
	t     *testing.T
	ca    *certstest.Authority
	nodes []*testNode
}

func startMTLSCluster(t *testing.T) *mtlsCluster {
	c := &mtlsCluster{t: t, ca: certstest.New(t, "ca")}
	c.nodes = newTestCluster(t, 3, func(cfg *config.Node) {
		cfg.CertsDir = c.ca.Dir(cfg.NodeID)
		cfg.MetricsAccess = config.ForUsers
		cfg.Kafka = map[string]string{
			config.SuperUsers: "User:CN=root", config.AuthorizerMode: config.AuthorizerEnforce, config.LeaderCheck: "1",
		}
	})
	startAll(c.nodes)
	return c
}

// as returns a client with a new certificate, which begins at one node.
func (c *mtlsCluster) as(name string, at *testNode) *kgo.Client {
	return client(c.t, []*testNode{at}, kgo.DialTLSConfig(c.ca.ClientConfig(name, time.Hour)))
}

// change sends a command to a node as some client, and returns the revocation with its time.
func (c *mtlsCluster) change(name string, at *testNode, cmd adminapi.RevocationCommand) (certs.Revocation, error) {
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	adminapi.Put(&req.UnknownTags, adminapi.RevocationsTag, cmd)
	resp, err := req.RequestWith(testContext(c.t), c.as(name, at).SeedBrokers()[0])
	if err != nil {
		return certs.Revocation{}, err
	}

	result, err := adminapi.Get[adminapi.RevocationResult](&resp.UnknownTags, adminapi.RevocationsTag)
	if result.Code != 0 {
		err = errors.New(result.Error)
	}
	return result.Revocation, err
}

func revoking(name string) adminapi.RevocationCommand {
	return adminapi.RevocationCommand{Revocation: certs.Revocation{Subject: "CN=" + name}}
}

// revoke revokes the certificates of a name as the super user.
func (c *mtlsCluster) revoke(name string, at *testNode) certs.Revocation {
	c.t.Helper()
	made, err := c.change("root", at, revoking(name))
	if err != nil {
		c.t.Fatal(err)
	}
	return made
}

// metricsAs returns the status and the body with which a node's admin port answers a client.
func metricsAs(t *testing.T, n *testNode, as *tls.Config) (int, string) {
	web := &http.Client{Transport: &http.Transport{TLSClientConfig: as, DisableKeepAlives: true}}
	resp, err := web.Get("https://" + n.AdminAddr() + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body)
	return resp.StatusCode, string(body)
}

func TestARevocationReachesANodeThatWasDown(t *testing.T) {
	t.Parallel()
	c := startMTLSCluster(t)
	first, second, third := c.nodes[0], c.nodes[1], c.nodes[2]
	bob := c.ca.ClientConfig("bob", time.Hour)
	bystander := c.ca.ClientConfig("bobby", time.Hour)

	_, err := c.change("bobby", first, revoking("bob"))
	wantError(t, err, "Only a super user")

	open, err := tls.Dial("tcp", second.KafkaAddr(), bob)
	if err != nil {
		t.Fatal(err)
	}
	defer open.Close()
	third.stop()
	made := c.revoke("bob", first)
	_ = open.SetReadDeadline(time.Now().Add(2 * time.Second)) // before the node would close it for its silence
	if _, err := open.Read(make([]byte, 1)); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("an open connection has survived the revocation")
	}

	// The third node starts alone, so that it can't catch up.
	stopAll(c.nodes[:2])
	if err := third.open(); err != nil {
		t.Fatal(err)
	}
	if status, _ := metricsAs(t, third, bob); status != http.StatusServiceUnavailable {
		t.Errorf("before its catch-up, the node answers with %d", status)
	}
	for _, n := range c.nodes[:2] {
		if err := n.open(); err != nil {
			t.Fatal(err)
		}
	}
	for _, n := range c.nodes {
		n.awaitReady()
	}

	renewed := c.ca.ClientConfig("bob", time.Hour)
	for as, want := range map[*tls.Config]bool{bob: false, bystander: true, renewed: true} {
		status, _ := metricsAs(t, third, as)
		if kafka := admitsTLS(t, third, as); kafka != want || (status == http.StatusOK) != want {
			t.Errorf("%s is admitted: %v, and gets the status %d", as.Certificates[0].Leaf.Subject, kafka, status)
		}
	}

	if _, err := c.change("root", first, adminapi.RevocationCommand{Revocation: made, Undo: true}); err != nil {
		t.Fatal(err)
	}
	poll.Until(t, time.Minute, "the certificate is valid again", func() bool { return admitsTLS(t, third, bob) })
}

func TestARevokedNodeIsDisconnectedUnlessTheQuorumNeedsIt(t *testing.T) {
	t.Parallel()
	c := startMTLSCluster(t)
	first, second := c.nodes[0], c.nodes[1]
	connected := func() bool { return second.client.Connected(1) }

	c.revoke("node-1", second)
	poll.Until(t, time.Minute, "node 1 is disconnected", func() bool { return !connected() })
	_, err := c.change("root", second, revoking("node-3"))
	wantError(t, err, "would lose its majority")

	c.ca.Renew(first.cfg.CertsDir, 1, time.Hour, c.ca)
	first.ReloadCertificates()
	poll.Until(t, time.Minute, "node 1 is back with a new certificate", connected)
}

func TestANodeWithAnExpiredCertificateGivesWayUntilItIsRenewed(t *testing.T) {
	t.Parallel()
	c := startMTLSCluster(t)
	good := c.nodes[0]
	createTopics(t, c.as("root", good), 6, 3, "orders")

	// The metadata leader expires, unless that is the node which the test asks.
	expiring := c.nodes[1]
	if c.nodes[2].metadataStatus().IsLeader {
		expiring = c.nodes[2]
	}
	id := expiring.cfg.ID()
	leads := func() bool { return good.core.Load().view.LeadsAny(id) }
	poll.Until(t, time.Minute, "the node leads", leads)

	c.ca.Renew(expiring.cfg.CertsDir, id, 5*time.Second, c.ca)
	expiring.ReloadCertificates()
	poll.Until(t, time.Minute, "the node leads nothing", func() bool { return len(good.core.Load().expiry.Expired()) > 0 && !leads() })

	root := c.as("root", good)
	for partition := range int32(6) {
		produce(t, root, "orders", partition, "value")
	}
	told, err := kadm.NewClient(root).BrokerMetadata(testContext(t))
	if err != nil || slices.Contains(told.Brokers.NodeIDs(), id) || len(told.Brokers) != 2 {
		t.Errorf("clients are told of the brokers %v, %v", told.Brokers.NodeIDs(), err)
	}

	_, metrics := metricsAs(t, good, c.ca.ClientConfig("root", time.Hour))
	if want := fmt.Sprintf(`chronik_certificate_expired{expired_node="%d",listener="SSL"} 1`, id); !strings.Contains(metrics, want) {
		t.Errorf("the metrics lack %s", want)
	}

	// Closing the connections of a revoked client must spare those of the node, which it could not open again.
	c.revoke("bob", good)
	if !good.client.Connected(id) {
		t.Error("a client's revocation has disconnected the node")
	}

	// A node that starts now can't connect to the expired one.
	late := c.nodes[1]
	if late == expiring {
		late = c.nodes[2]
	}
	late.stop()
	late.start()
	namesIt := func() bool { return len(late.core.Load().expiry.Expired()) > 0 }
	poll.Until(t, 20*time.Second, "the restarted node names it", namesIt)

	c.ca.Renew(expiring.cfg.CertsDir, id, time.Hour, c.ca)
	expiring.ReloadCertificates()
	poll.Until(t, time.Minute, "the node leads again", func() bool {
		return len(good.core.Load().expiry.Expired()) == 0 && !namesIt() && leads()
	})
}

func TestOnlyTheCheckRejectsACertificateWithoutTheAdvertisedHost(t *testing.T) {
	t.Parallel()
	dir := certstest.New(t, "ca").Dir(1)
	for host, rejected := range map[string]bool{"localhost": false, "other.example": true} {
		n := newTestNode(t, 1, func(c *config.Node) {
			c.CertsDir = dir
			c.KafkaAddr = "ssl://127.0.0.1:0?advertised=" + host + ":9092"
		})
		n.start()

		problems, _ := Check(n.cfg, n.Node.log)
		if got := strings.Contains(fmt.Sprint(problems), "lacks the advertised host "+host); got != rejected {
			t.Errorf("%s: %v", host, problems)
		}
	}
}
