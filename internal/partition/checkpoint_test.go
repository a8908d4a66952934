package partition

import (
	"testing"

	"github.com/chronik-go/chronik/internal/partition/state"
)

// Every replica knows the largest timestamp in a producer's last batch, also after a restart, a
// snapshot and a crash.
func TestProducersLastTimeIsOnEveryReplica(t *testing.T) {
	c := newCluster(t, 2, nil)
	c.elect(0, false)
	base := int64(1_700_000_000_000)
	c.send(batchSpec{records: 3, producer: 7, ts: base + 500})
	c.send(batchSpec{records: 2, producer: 8, ts: base})
	c.send(batchSpec{records: 1, producer: 7, seq: 3, ts: base + 100}) // older than the one before: it is the last all the same
	c.flow()
	c.send(batchSpec{records: 3, producer: 8, seq: 2, ts: base + 900})
	c.propose(false)
	c.depose(false) // what was not committed does not count
	check := func(when string) {
		t.Helper()
		for _, nd := range c.nodes {
			all := nd.p.Producers()
			if len(all) != 2 || all[0].LastTime != base+100 || all[1].LastTime != base+1 {
				t.Fatalf("%s, node %d: %+v", when, nd.id, all)
			}
		}
	}
	check("applied")
	c.settle()
	for i, nd := range c.nodes {
		nd.crash(uint64(i), true)
		nd.apply()
	}
	check("killed and started again")
	c.elect(1, false)
	c.flow()
	c.flushAll()
	for _, nd := range c.nodes {
		if st, err := state.Decode(nd.cp.State); err != nil || st.Producers.Get(7) == nil {
			t.Fatalf("node %d: no checkpoint: %v", nd.id, err)
		}
		nd.stop()
		nd.open()
		nd.apply()
	}
	check("from a checkpoint")
}
