package broker

import (
	"testing"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/txn"
)

// misled is the cluster as a node sees it that has not heard of the new leader of a Raft group.
type misled struct {
	Cluster
	raftGroup   uint64
	node, epoch int32
}

func (m misled) Leader(raftGroup uint64) (int32, int32) {
	if raftGroup == m.raftGroup {
		return m.node, m.epoch
	}
	return m.Cluster.Leader(raftGroup)
}

// Node 3 coordinates a transaction, and may have confirmed its commit. Node 1 can't reach node 3.
// It must not abort the transaction because it knows of no coordinator, or asks a former one.
func TestOutdatedKnowledgeEndsNoTransaction(t *testing.T) {
	for _, outdated := range []string{"leader", "metadata", "nothing"} {
		f := newDryFleet(t, 3, func(_ int32, c *Config) {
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
		})
		n, data := f.nodes[1], f.topic("t", 1, 1).Partitions[0].Group
		old := n.Image()
		state := f.topic(txn.Topic, 1, 3).Partitions[0].Group
		f.edit(func() { f.dead[3] = outdated != "nothing" })
		switch outdated {
		case "leader":
			n.b.cfg.Cluster = misled{n, state, 2, 2}
		case "metadata":
			n.keep(old)
		}
		ended, err := n.b.EndHanging(t.Context(), data, partition.ProducerState{ID: 5})
		if ended != (outdated == "nothing") {
			t.Errorf("outdated: %s; ended %v, error %v", outdated, ended, err)
		}
	}
}
