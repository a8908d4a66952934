package gossip

import (
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/metadata/metadatatest"
)

// observed is an Observer with a leader for some Raft groups, and some nodes that are alive.
type observed struct {
	leaders map[uint64]int32
	live    []int32
	lagging map[uint64]int32 // the node whose replica lags, by Raft group
}

func (o observed) Leader(raftGroup uint64) (node, epoch int32) {
	if n, ok := o.leaders[raftGroup]; ok {
		return n, 5
	}
	return -1, 4
}

func (o observed) Lags(raftGroup uint64, node int32) bool { return o.lagging[raftGroup] == node }

func (o observed) Live(node int32) bool { return slices.Contains(o.live, node) }

// imageOf returns an image with a topic whose partitions have replicas on these nodes. Their Raft
// groups count from 2.
func imageOf(nodes int32, partitions ...[]int32) *metadata.Image {
	img := metadata.Empty()
	for id := int32(1); id <= nodes; id++ {
		img.Nodes[id] = &metadata.Node{ID: id}
	}
	t := &metadata.Topic{Name: "t"}
	for i, on := range partitions {
		p := &metadata.Partition{Index: int32(i), Group: uint64(i + 2)}
		for _, node := range on {
			p.Replicas = append(p.Replicas, metadata.Replica{ID: uint64(100*i) + uint64(node), Node: node})
		}
		t.Partitions = append(t.Partitions, p)
	}
	metadatatest.Put(img, t)
	return img
}

const noneNew = math.MaxUint64

func TestNewPartitionsAreHealthyWhileTheirNodesAreAlive(t *testing.T) {
	img := imageOf(3, []int32{1, 2}, []int32{1, 2}, []int32{1, 2}, []int32{1, 3})
	o := observed{leaders: map[uint64]int32{4: 1}, lagging: map[uint64]int32{4: 2}, live: []int32{1, 2}}
	const want = "[t-0: no leader t-3: no leader, no replica in sync on node 3]"
	if h := Examine(o, 1, img, 3, 10); fmt.Sprint(h.Examples) != want || h.Leaderless != 2 || h.Partitions != 4 {
		t.Errorf("all but t-0 are new: %+v", h)
	}
	if h := Examine(o, 1, img, noneNew, 10); h.Unhealthy != 4 {
		t.Errorf("none is new any more: %+v", h)
	}
}

func TestExamineFindsWhatSuffers(t *testing.T) {
	img := imageOf(3, []int32{1, 2, 3}, []int32{2, 3, 1}, []int32{3}, []int32{1, 2}, []int32{3, 1, 2})
	o := observed{leaders: map[uint64]int32{2: 1, 3: 2, 4: 3, 5: 1, 6: 9}, live: []int32{1, 2}}
	h := Examine(o, 1, img, noneNew, 10)
	if h.Partitions != 5 || h.Leaderless != 2 || h.UnderReplicated != 4 || h.UnderReplicatedHere != 1 || h.Unhealthy != 4 {
		t.Errorf("node 3 is dead, and nobody knows node 9: %+v", h)
	}
	want := []string{
		"t-2: no leader, no replica in sync on node 3", "t-4: no leader, no replica in sync on node 3",
		"t-0: led by node 1, no replica in sync on node 3", "t-1: led by node 2, no replica in sync on node 3",
	}
	for most := range len(want) + 2 {
		var got []string
		for _, s := range Examine(o, 1, img, noneNew, most).Examples {
			got = append(got, s.String())
		}
		if !slices.Equal(got, want[:min(most, len(want))]) {
			t.Errorf("at most %d: %q", most, got)
		}
	}
	o.live = []int32{1, 2, 3}
	o.leaders[6] = 3
	if h := Examine(o, 1, img, noneNew, 10); h.Unhealthy != 0 || len(h.Examples) != 0 {
		t.Errorf("all nodes live: %+v", h)
	}
	o.lagging = map[uint64]int32{3: 3} // it is back, and has not caught up
	if h := Examine(o, 2, img, noneNew, 10); h.UnderReplicatedHere != 1 || fmt.Sprint(h.Examples) != "[t-1: led by node 2, no replica in sync on node 3]" {
		t.Errorf("node 3 lags: %+v", h)
	}
}

// A replica that is being added is not missed, and one that is being removed still is.
func TestExamineDuringAMove(t *testing.T) {
	img := imageOf(4, []int32{1, 2, 3})
	p := img.Topics.At("t").Partitions[0]
	p.Change = &metadata.Change{Adding: []metadata.Replica{{ID: 200, Node: 4}}, Target: []uint64{1, 2, 200}}
	for _, c := range []struct {
		live []int32
		want string
	}{
		{[]int32{1, 2, 3, 4}, "[]"}, {[]int32{1, 2, 3}, "[]"},
		{[]int32{1, 2, 4}, "[t-0: led by node 1, no replica in sync on node 3]"},
	} {
		o := observed{leaders: map[uint64]int32{2: 1}, live: c.live}
		if got := fmt.Sprint(Examine(o, 1, img, noneNew, 10).Examples); got != c.want {
			t.Errorf("live %v: %s, want %s", c.live, got, c.want)
		}
		if r := ReplicasOf(o, img, p); slices.Contains(r.InSync, 4) || len(r.All) != 4 {
			t.Errorf("live %v: %+v", c.live, r)
		}
	}
}

func BenchmarkExamine(b *testing.B) {
	var partitions [][]int32
	o := observed{leaders: map[uint64]int32{}, live: []int32{1, 2}}
	for i := range 10_000 {
		partitions = append(partitions, []int32{1, 2, 3})
		o.leaders[uint64(i+2)] = 1
	}
	img := imageOf(3, partitions...)
	for b.Loop() {
		if h := Examine(o, 1, img, noneNew, 20); h.UnderReplicated != len(partitions) {
			b.Fatal(h)
		}
	}
}
