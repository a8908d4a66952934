package balancer

import (
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// Node 2 leads a partition on the nodes 1 to 4, whose racks are a, b, c and c.
func TestWhereALeadershipGoes(t *testing.T) {
	img := &metadata.Image{Nodes: map[int32]*metadata.Node{1: {Rack: "a"}, 2: {Rack: "b"}, 3: {Rack: "c"}, 4: {Rack: "c"}}}
	p := &metadata.Partition{Group: 1, Replicas: []metadata.Replica{{Node: 1}, {Node: 2}, {Node: 3}, {Node: 4}}}
	for _, c := range []struct {
		name, racks string
		due, off    bool
		unable      int32
		returned    int // node 1's share after its recovery; 0: it was not degraded
		want        int32
	}{
		{name: "between rebalances it stays", want: -1},
		{name: "a rebalance prefers the first replica", due: true, want: 1},
		{name: "and no other", due: true, unable: 1, want: -1},
		{name: "a recovered node waits for the partition's turn", due: true, returned: 10, want: -1},
		{name: "and not for a rebalance", returned: 90, want: 1},
		{name: "unless rebalances are off", off: true, returned: 90, want: -1},
		{name: "a better rack gets it at once", racks: "c b", off: true, want: 3},
		{name: "its next replica stands in", racks: "c b", unable: 3, want: 4},
		{name: "and then the next rack", racks: "a c", unable: 1, want: 3},
		{name: "the rack wins over the first replica", racks: "b a", due: true, want: -1},
		{name: "also while a better one can't lead", racks: "a b c", due: true, unable: 1, want: -1},
		{name: "an unknown rack changes nothing", racks: "x", due: true, want: 1},
	} {
		r := round{img: img, self: 2, rebalances: !c.off, due: c.due}
		r.serves = func(node int32) bool { return node != c.unable }
		r.lags = func(uint64, int32) bool { return false }
		r.share = func(node int32) (int, bool) {
			if node == 1 && c.returned > 0 {
				return c.returned, true
			}
			return 100, false
		}
		if got := r.successor(p, strings.Fields(c.racks)); got != c.want {
			t.Errorf("%s: got %d, want %d", c.name, got, c.want)
		}
	}
}
