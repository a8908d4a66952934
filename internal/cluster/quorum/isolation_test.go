package quorum

import (
	"slices"
	"testing"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/metadata/metadatatest"
)

// imageOf returns the metadata of a layout (see parse). Each node that is not draining has a partition of its own.
func imageOf(layout string) *metadata.Image {
	img := metadata.Empty()
	topic := &metadata.Topic{Name: "single"}
	for _, n := range parse(layout) {
		img.Nodes[n.ID] = &metadata.Node{ID: n.ID, Rack: n.Rack, Voter: n.Votes}
		if n.State != Draining {
			topic.Partitions = append(topic.Partitions, &metadata.Partition{Group: uint64(100 + n.ID), Replicas: on(n.ID)})
		}
	}
	metadatatest.Put(img, topic)
	return img
}

// on returns replicas whose ids are those of their nodes.
func on(nodes ...int32) (replicas []metadata.Replica) {
	for _, id := range nodes {
		replicas = append(replicas, metadata.Replica{ID: uint64(id), Node: id})
	}
	return replicas
}

func TestWhichSideIsIsolated(t *testing.T) {
	for _, c := range []struct {
		name, layout string
		side         []int32
		want         bool
	}{
		{"one of three", "3 voters", []int32{1}, true},
		{"two of three", "3 voters", []int32{1, 2}, false},
		{"half", "3 voters, 1 learner", []int32{3, 4}, false},
		{"drained nodes have stopped", "3 voters, 4 draining learners", []int32{1, 2, 3}, false},
		{"only drained nodes are reached", "3 voters, 4 draining learners", []int32{1, 4, 5, 6, 7}, true},
		{"the largest rack is lost", "1 voter in a, 4 learners in a, 2 voters in b c", []int32{6, 7}, false},
		{"inside the largest rack", "1 voter in a, 4 learners in a, 2 voters in b c", []int32{1, 2, 3, 4, 5}, true},
		{"two nodes of different racks", "5 voters in a b c a b, 4 learners in c a b c", []int32{1, 2}, true},
		{"only the voters are lost", "5 voters in a b c a b, 4 learners in c a b c", []int32{4, 5, 6, 7, 8, 9}, false},
		{"the smaller of two racks", "3 voters in a a b", []int32{3}, true},
		{"a single rack", "3 voters in a", []int32{3}, true},
	} {
		reachable := func(id int32) bool { return slices.Contains(c.side, id) }
		if got := Isolated(imageOf(c.layout), reachable); got != c.want {
			t.Errorf("%s: got %v", c.name, got)
		}
	}
}
