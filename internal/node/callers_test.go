package node

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// One of three nodes is lost, and another one restarts at a new address. The cluster can register
// that address only after the third node has reached it.
func TestANodeThatTheMajorityNeedsChangesItsAddress(t *testing.T) {
	t.Parallel()
	nodes := newTestCluster(t, 3)
	addr := freePeers(t, 1)[0].Addr
	startAll(nodes)
	stopAll(nodes[1:])
	moved := nodes[1]
	moved.cfg.RaftAddr, moved.cfg.Peers[1].Addr = addr, addr
	moved.start()
	if at := moved.image().Nodes[2].RaftAddr; at != addr {
		t.Errorf("node 2 is registered at %s, not at %s", at, addr)
	}
}

// Nodes 4 and 5 join while node 3 is away. Then the other founders are lost. The three remaining
// nodes are a majority, but node 3 knows no address of the others.
func TestAReturningNodeFindsAMajorityThatItDoesNotKnow(t *testing.T) {
	long.Test(t)
	t.Parallel()
	nodes := newTestCluster(t, 3)
	free := freePeers(t, 2)
	startAll(nodes)
	away := nodes[2]
	away.stop()
	up := slices.Clone(nodes[:2])
	for i, p := range free {
		n := newTestNode(t, int32(4+i), func(cfg *config.Node) {
			cfg.Peers, cfg.RaftAddr = slices.Clone(away.cfg.Peers), p.Addr
		})
		n.start()
		up = append(up, n)
	}
	poll.NoError(t, bound, func() error { return votersOfMetadata(t, up, 1, 2, 3, 4, 5) })
	poll.NoError(t, bound, func() error {
		leader := leaderOf(t, up, metadata.MetadataTopic, 0)
		r, _ := leader.core.Load().raft.Group(metadata.MetadataGroup)
		joint := make(chan error, 1)
		r.Configuration(func(c multiraft.Configuration, err error) {
			if err == nil && len(c.Outgoing) > 0 {
				err = errors.New("the configuration is joint")
			}
			joint <- err
		})
		return <-joint
	})
	createTopics(t, client(t, up), 1, 1, "later")
	poll.NoError(t, bound, func() error { return allLed(up, "later") }) // all have the new configuration
	stopAll(nodes)
	away.start()
}

// joined returns a node at addr that joins the cluster of founder when it starts.
func joined(founder *testNode, id int32, addr string) *testNode {
	n := newTestNode(founder.t, id, func(cfg *config.Node) {
		cfg.Peers, cfg.RaftAddr = slices.Clone(founder.cfg.Peers), addr
	})
	return n
}

// A node's disk moves to another machine, and the majority needs the node. A process with the same
// id and another directory runs at the registered address. Only a leader can refuse that process,
// so it must not take the node's connections.
func TestAnotherDirectoryDoesNotCutANodeOff(t *testing.T) {
	long.Test(t)
	t.Parallel()
	for _, kind := range []string{"empty", "removed"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			founder, free := newTestCluster(t, 1)[0], freePeers(t, 3)
			founder.start()
			other := joined(founder, 2, free[0].Addr)
			if kind == "removed" {
				other.start()
				other.stop()
				poll.NoError(t, bound, func() error {
					err := founder.core.Load().controller.RemoveNode(testContext(t), 2)
					if founder.image().Nodes[2] == nil {
						return nil
					}
					return errors.Join(errors.New("node 2 is registered"), err)
				})
			}
			sound, third := joined(founder, 2, free[0].Addr), joined(founder, 3, free[1].Addr)
			sound.start()
			third.start()
			nodes := []*testNode{founder, sound, third}
			poll.NoError(t, bound, func() error { return votersOfMetadata(t, nodes, 1, 2, 3) })
			stopAll(nodes[1:])
			founder.stop()

			if err := errors.Join(founder.open(), other.open()); err != nil {
				t.Fatal(err)
			}
			poll.NoError(t, bound, func() error {
				if !other.client.Connected(1) {
					return errors.New("the other process does not reach node 1")
				}
				return nil
			})
			sound.cfg.RaftAddr = free[2].Addr
			sound.start()
		})
	}
}

// The cluster removes a node that it can't reach, and that still runs. No leader sends that node
// metadata any more, so it must find out by itself. Otherwise it takes records for a topic that was
// deleted and created again.
func TestARunningNodeStopsOnceItIsRemoved(t *testing.T) {
	long.Test(t)
	t.Parallel()
	founder := newTestCluster(t, 1)[0]
	founder.start()
	gone := joined(founder, 2, freePeers(t, 1)[0].Addr)
	gone.start()
	if err := gone.server.Close(); err != nil {
		t.Fatal(err)
	}
	poll.NoError(t, bound, func() error {
		err := founder.core.Load().controller.RemoveNode(testContext(t), 2)
		if founder.image().Nodes[2] == nil {
			return nil
		}
		return errors.Join(errors.New("node 2 is registered"), err)
	})
	select {
	case <-gone.Failed():
		wantError(t, gone.Err(), "removed from the cluster", "--data-dir")
	case <-time.After(bound):
		t.Errorf("the removed node goes on, and its readiness is %v", gone.readiness())
	}
}
