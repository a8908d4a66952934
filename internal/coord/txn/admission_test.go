package txn

import (
	"fmt"
	"testing"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/coord"
)

// spreadWorld has three nodes, each of which leads two of six partitions at first.
type spreadWorld struct {
	*world
	logs []*memLog
}

func newSpreadWorld(t *testing.T, edit func(node int, c *Config)) spreadWorld {
	var logs []*memLog
	for p := range 6 {
		logs = append(logs, &memLog{term: 1, leader: p % 3})
	}

	var node int
	w := newWorld(t, 3, func(c *Config) {
		var replicas []*replica
		for _, l := range logs {
			replicas = append(replicas, &replica{l, node})
		}
		c.Partitions = func() int32 { return int32(len(logs)) }
		c.Log = func(p int32) (coord.Log, bool) { return replicas[p], true }
		edit(node, c)
		node++
	})
	return spreadWorld{w, logs}
}

// create asks an id's coordinator for a producer.
func (w spreadWorld) create(id string) error {
	w.leader = w.logs[coord.PartitionOf(id, int32(len(w.logs)))].leader
	return w.init(id, anew).err
}

// loseLastNode gives one partition of the last node to each of the others.
func (w spreadWorld) loseLastNode() {
	for node, l := range []*memLog{w.logs[2], w.logs[5]} {
		l.leader = node
		l.term++
	}
	w.settle()
}

// checkpoint returns how many of 40 subtasks of a Flink job get a new id.
func (w spreadWorld) checkpoint(number int) (admitted int) {
	for subtask := range 40 {
		if w.create(fmt.Sprintf("flink-%d-%d", subtask, number)) == nil {
			admitted++
		}
	}
	return admitted
}

func TestWhatAClusterHasAdmittedFitsAfterTheLossOfANode(t *testing.T) {
	w := newSpreadWorld(t, func(_ int, c *Config) {
		c.IDBytes = config.TransactionalIDBudget.Size(4 << 20)
	})
	fullest := func() (ratio float64) {
		for _, c := range w.nodes {
			u := c.IDUsage()
			ratio = max(ratio, float64(u.Used)/float64(u.Limit))
		}
		return ratio
	}

	checkpoints := 0
	for ; fullest() < 0.75; checkpoints++ { // The alert begins at 80 %.
		w.checkpoint(checkpoints)
	}

	w.loseLastNode()
	if n := w.checkpoint(checkpoints); n != 40 {
		t.Errorf("Flink gets %d of 40 ids, with the budget at %.0f %%", n, 100*fullest())
	}
}

// A careless or hostile client may choose its ids, and so their digests.
func TestTheSampleOfNamesIsBoundedWhateverTheIDs(t *testing.T) {
	const room = 10_000
	w := newWorld(t, 1, limits(room, 10_000))
	oneIn := newSample(room).oneIn

	created := 0
	for i := 0; created < room/4; i++ {
		if d := digestOf(sinkID(i)); d.prefix()%oneIn == 0 {
			w.init(sinkID(i), anew).ok()
			created++
		}
	}

	w.nodes[0].Each(func(st coord.State) {
		if n := len(st.(*shard).sample.names); n > 4*sampleIDs {
			t.Errorf("%d names are in memory, and no budget counts them", n)
		}
	})
}
