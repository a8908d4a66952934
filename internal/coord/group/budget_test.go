package group

import (
	"fmt"
	"testing"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/coord"
)

func TestExtraRoom(t *testing.T) {
	for _, c := range []struct {
		name                string
		leading, partitions int32
		nodes               int
		want                int64
	}{
		{"a single node", 50, 50, 1, 0},
		{"an even part", 17, 50, 3, 0},
		{"less than that", 3, 50, 3, 0},
		{"half of another node's", 25, 50, 3, 800},
		{"all of three nodes'", 50, 50, 3, 3300},
		{"all of six nodes'", 102, 102, 6, 3400},
		{"no metadata", 0, 0, 0, 0},
	} {
		if got := extraRoom(1700, c.leading, c.partitions, c.nodes); got != c.want {
			t.Errorf("%s: %d bytes, want %d", c.name, got, c.want)
		}
	}
}

// Three nodes lead one partition each, and admit groups up to 70 % of their budgets. Then one node leads all partitions.
func TestNewGroupsStillFitAfterTheLossOfNodes(t *testing.T) {
	const limit = 200_000
	img := metadata.Empty()
	img.Nodes = map[int32]*metadata.Node{0: {}, 1: {}, 2: {}}
	logs := []*memLog{{term: 1, leader: 0}, {term: 1, leader: 1}, {term: 1, leader: 2}}
	node := 0
	w := newWorld(t, 3, func(c *Config) {
		replicas := []*replica{{logs[0], node}, {logs[1], node}, {logs[2], node}}
		node++
		c.Limits.Bytes = limit
		c.Image = func() *metadata.Image { return img }
		c.Partitions = func() int32 { return 3 }
		c.Log = func(p int32) (coord.Log, bool) { return replicas[p], true }
	})
	groups := 0
	commitAsNewGroup := func() {
		id := fmt.Sprint("job-", groups)
		groups++
		w.log = logs[coord.PartitionOf(id, 3)]
		w.commit(CommitRequest{Group: id, Generation: -1, Partitions: at("t", 0, 1)}).ok()
	}
	for w.nodes[0].Memory() < limit*7/10 {
		commitAsNewGroup()
	}

	for _, l := range logs {
		l.leader = 0
		l.term++
	}
	w.settle()
	for range 20 {
		commitAsNewGroup()
	}
	if u := w.nodes[0].MemoryUsage(); u.Used < limit*3/2 || u.Used > u.Limit*8/10 {
		t.Errorf("%+v", u)
	}
}
