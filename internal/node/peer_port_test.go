package node

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/chronik-go/chronik/internal/auth/certs/certstest"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// setForAll sets a config of all brokers, and returns the error with its message.
func (n *testNode) setForAll(name, value string) error {
	n.t.Helper()
	rs, err := kadm.NewClient(client(n.t, []*testNode{n})).AlterBrokerConfigs(testContext(n.t),
		[]kadm.AlterConfig{{Op: kadm.SetConfig, Name: name, Value: &value}})
	for _, r := range rs {
		if r.Err != nil {
			err = errors.Join(err, fmt.Errorf("%w: %s", r.Err, r.ErrMessage))
		}
	}
	return err
}

// ACLs would protect nothing if strangers could join the cluster through one of its nodes, here
// because of a forgotten --peer-tls=optional. A cluster that enforces them already goes on, and
// says what is wrong.
func TestACLsAreEnforcedOnlyIfNoStrangerCanJoin(t *testing.T) {
	t.Parallel()
	ca := certstest.New(t, "ca")
	nodes := newTestCluster(t, 2, func(c *config.Node) {
		c.CertsDir, c.KafkaAddr = ca.Dir(c.NodeID), "plaintext://"+c.KafkaAddr
		c.Kafka = map[string]string{config.SuperUsers: "User:ANONYMOUS"}
	})
	restart := func(security string) {
		nodes[1].stop()
		nodes[1].cfg.PeerTLS = security
		nodes[1].start()
		poll.NoError(t, bound, func() error { return reach(nodes, nodes...) })
	}
	nodes[1].cfg.PeerTLS = config.PeerTLSOptional
	startAll(nodes)
	defer stopAll(nodes)
	wantError(t, nodes[0].setForAll(config.AuthorizerMode, config.AuthorizerEnforce), "node 2 ", "--certs-dir", "--peer-tls=optional")
	if err := nodes[0].setForAll(config.AuthorizerMode, config.AuthorizerTrial); err != nil {
		t.Errorf("on trial: %v", err)
	}
	restart(config.PeerTLSRequired)
	if err := nodes[0].setForAll(config.AuthorizerMode, config.AuthorizerEnforce); err != nil {
		t.Fatal(err)
	}
	restart(config.PeerTLSOptional)
	poll.NoError(t, bound, func() error {
		if !strings.Contains(nodes[1].log.String(), "ACLs protect nothing") {
			return errors.New("the node that admits strangers does not say so")
		}
		return nil
	})
	for i, want := range []float64{0, 1} {
		if got, _ := measured(t, nodes[i], "chronik_peer_port_open"); got != want {
			t.Errorf("node %d: chronik_peer_port_open is %v", i+1, got)
		}
	}
	if err := nodes[0].setForAll(config.AllowWithoutACL, "true"); err != nil {
		t.Errorf("another change of a cluster that goes on: %v", err)
	}
}
