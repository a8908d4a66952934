package broker

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/coord/txn"
	"github.com/chronik-go/chronik/internal/kafka/proxy"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/partition"
)

// misled is the cluster as a node sees it that has not heard of the new leader of a Raft group.
type misled struct {
	request.Cluster
	raftGroup   uint64
	node, epoch int32
}

func (m misled) Leader(raftGroup uint64) (int32, int32) {
	if raftGroup == m.raftGroup {
		return m.node, m.epoch
	}
	return m.Cluster.Leader(raftGroup)
}

// idleCoordinator gives a node a coordinator that knows no transaction.
func idleCoordinator(t *testing.T) func(int32, *Config) {
	return func(_ int32, c *Config) {
		co, err := txn.New(txn.Config{
			Clock: clock.System{}, Partitions: func() int32 { return 1 },
			Log: func(int32) (coord.Log, bool) { return nil, false },
			End: func(txn.Partition, partition.Ending, func(error)) {},
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(co.Close)
		c.Transactions = co
	}
}

// Node 3 coordinates a transaction, and may have confirmed its commit. Node 1 can't reach node 3.
// It must not abort the transaction because it knows of no coordinator, or asks a former one.
func TestOutdatedKnowledgeEndsNoTransaction(t *testing.T) {
	for _, outdated := range []string{"leader", "metadata", "nothing"} {
		f := newDryFleet(t, 3, idleCoordinator(t))
		n, data := f.nodes[1], f.topic("t", 1, 1).Partitions[0].Group
		old := n.Image()
		state := f.topic(txn.Topic, 1, 3).Partitions[0].Group
		f.edit(func() { f.dead[3] = outdated != "nothing" })
		switch outdated {
		case "leader":
			n.b.env.Cluster = misled{n, state, 2, 2}
		case "metadata":
			n.keep(old)
		}
		ended, err := n.b.EndHanging(t.Context(), data, partition.ProducerState{ID: 5})
		if ended != (outdated == "nothing") {
			t.Errorf("outdated: %s; ended %v, error %v", outdated, ended, err)
		}
	}
}

// forgetful is the cluster as a node sees it that loses sight of all leaders for one look-up.
type forgetful struct {
	request.Cluster
	left *atomic.Int32 // look-ups until that one
}

func (f forgetful) Leader(raftGroup uint64) (int32, int32) {
	node, epoch := f.Cluster.Leader(raftGroup)
	if f.left.Add(-1) == 0 {
		node = -1
	}
	return node, epoch
}

// listCounter counts the requests for lists of transactions.
type listCounter struct {
	Forwarder
	lists *atomic.Int32
}

func (a listCounter) Call(ctx context.Context, node int32, method uint16, body []byte) ([]byte, error) {
	if r, err := proxy.DecodeAsked(method, body); err == nil && r.Key == int16(kmsg.ListTransactions) {
		a.lists.Add(1)
	}
	return a.Forwarder.Call(ctx, node, method, body)
}

// A node may lose sight of a coordinator, and find it again in the same epoch.
func TestNoTransactionEndsUnlessItsCoordinatorWasAsked(t *testing.T) {
	for lookup := int32(1); lookup <= 6; lookup++ {
		var left, lists atomic.Int32
		f := newDryFleet(t, 2, idleCoordinator(t), func(id int32, c *Config) {
			if id == 1 {
				c.Cluster, c.Forwarder = forgetful{c.Cluster, &left}, listCounter{c.Forwarder, &lists}
			}
		})
		data := f.topic("t", 1, 1).Partitions[0].Group
		f.topic(txn.Topic, 1, 2)
		left.Store(lookup)
		if ended, _ := f.nodes[1].b.EndHanging(t.Context(), data, partition.ProducerState{ID: 5}); ended && lists.Load() == 0 {
			t.Errorf("no leader at look-up %d: the transaction was ended, and node 2 was not asked", lookup)
		}
	}
}
