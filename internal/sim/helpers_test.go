package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/sim/clients"
	"github.com/chronik-go/chronik/internal/sim/engine"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// trial is a scripted cluster in a test. The test fails when a command fails.
type trial struct {
	*Script
	t *testing.T
}

// newTrial starts a cluster, and stops it at the end of the test.
func newTrial(t *testing.T, nodes int) trial {
	s := trial{NewScript(nodes, 1), t}
	t.Cleanup(s.Close)
	return s
}

func (s trial) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s trial) await(what string, cond func() bool) { s.t.Helper(); s.must(s.until(what, cond)) }

// asClient runs f as a client, and waits until it returns.
func (s trial) asClient(f func(c *clients.Client)) {
	s.t.Helper()
	_, err := s.client(func(c *clients.Client) string { f(c); return "" })
	s.must(err)
}

// raft returns a node's replica of a topic's first partition, or of the metadata. It returns nil if
// the node has none, or does not run.
func (s trial) raft(node int32, topic string) *multiraft.Replica {
	n := s.w.Nodes[node-1]
	if !n.Up() || n.Process.Core == nil {
		return nil
	}
	for _, r := range n.Process.Core.RaftGroups().Replicas() {
		if r.Topic() == topic {
			return r
		}
	}
	return nil
}

// lead makes a node the leader of a topic's first partition, or of the metadata. It waits until the node serves clients.
func (s trial) lead(to int32, topic string) {
	s.t.Helper()
	var asked time.Time
	s.await(fmt.Sprintf("node %d leads %s", to, topic), func() bool {
		for _, n := range s.w.Nodes {
			if r := s.raft(n.ID, topic); r != nil && r.Status().Ready && n.ID != to && s.w.Clock.Now().Sub(asked) > time.Second {
				asked = s.w.Clock.Now()
				r.TransferLeadership(to)
				s.w.Recheck(n.Process)
			}
		}
		r := s.raft(to, topic)
		return r != nil && r.Status().Ready && s.w.Nodes[to-1].Process.Registered
	})
}

// damage has a node find damage in the log of a Raft group, as its scrubber does.
func (s trial) damage(n *engine.Node, group uint64) {
	n.FlippedBits = 1 // the simulation expects that the replica is fenced
	n.Process.Core.RaftGroups().Quarantine(group, wal.Damage{File: "1.wal", Offset: 4096, Reason: "checksum"})
	s.w.Recheck(n.Process)
}

// serves waits until a node belongs to the cluster, and everything that it holds is open.
func (s trial) serves(node int32) {
	s.t.Helper()
	n := s.w.Nodes[node-1]
	s.await(fmt.Sprintf("node %d serves", node), func() bool { return n.Up() && n.Process.Registered })
}

// drain requests that a node is drained, until the request is accepted.
func (s trial) drain(node int32) {
	s.t.Helper()
	s.asClient(func(c *clients.Client) {
		for {
			if refused, err := c.Drain(node); refused == nil && err == nil {
				return
			}
			c.Sleep(10 * ms)
		}
	})
}

// batch returns a batch of an idempotent producer.
func (s trial) batch(sequence int32, values ...string) *record.Builder {
	b := record.NewBuilder()
	b.ProducerID, b.ProducerEpoch, b.BaseSequence = 77, 0, sequence
	for _, v := range values {
		b.Add(epochTime(s.Script), nil, []byte(v))
	}
	return b
}
