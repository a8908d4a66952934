package quorum

import (
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/metadata/metadatatest"
)

func TestWhatTheLossOfARackStops(t *testing.T) {
	const spread = "3 voters in a b c, 2 learners in a b"
	for _, c := range []struct {
		name, layout string
		replicas     []metadata.Replica
		change       *metadata.Change
		want         string
	}{
		{"nothing", spread, on(1, 2, 3), nil, ""},
		{"two of three voters", "2 voters in a b, 1 learner in c, 1 voter in a", on(1, 2, 3), nil, "a: metadata"},
		{"two of three replicas", spread, on(1, 2, 5), nil, "b: partition"},
		{"half of the replicas", spread, on(1, 2, 4, 5), nil, "a: partition, b: partition"},
		{"two of five replicas", spread, on(1, 2, 3, 4, 5), nil, ""},
		{"too few replicas to protect", spread, on(1, 4), nil, ""},
		{"nodes without a rack", "1 voter in a, 2 voters", on(1, 2, 3), nil, ""},
		{"a move within a rack", spread, on(1, 2, 3), &metadata.Change{Adding: on(4), Target: []uint64{4, 2, 3}}, ""},
		{"a move into a rack", spread, on(1, 2, 3), &metadata.Change{Adding: on(4), Target: []uint64{1, 2, 4}}, "a: partition"},
		{"a move out of a rack", spread, on(1, 2, 4), &metadata.Change{Adding: on(3), Target: []uint64{1, 2, 3}}, "a: partition"},
	} {
		img := imageOf(c.layout)
		partition := &metadata.Partition{Group: 2, Replicas: c.replicas, Change: c.change}
		metadatatest.Put(img, &metadata.Topic{Name: "orders", ID: [16]byte{1}, Partitions: []*metadata.Partition{partition}})

		var stopped []string
		for _, l := range Losses(img) {
			if l.Metadata {
				stopped = append(stopped, l.Rack+": metadata")
			}
			for range l.Partitions() {
				stopped = append(stopped, l.Rack+": partition")
			}
		}
		if got := strings.Join(stopped, ", "); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

func TestWhatNodesWithoutARackPutAtRisk(t *testing.T) {
	for _, c := range []struct {
		name, layout    string
		replicas        []metadata.Replica
		found, metadata bool
		partitions      int
	}{
		{"all nodes have racks", "3 voters in a a b", on(1, 2, 3), false, false, 0},
		{"no node has a rack", "3 voters", on(1, 2, 3), true, true, 1},
		{"the third node may be in either rack", "2 voters in a b, 1 voter", on(1, 2, 3), true, true, 1},
		{"it has a replica, but no vote", "3 voters in a b c, 1 learner", on(1, 2, 4), true, false, 1},
		{"it has nothing", "3 voters in a a b, 1 learner", on(1, 2, 3), true, false, 0},
		{"three of five are left wherever it is", "4 voters in a b c d, 1 voter", on(1, 2, 3, 4, 5), true, false, 0},
		{"too few replicas to protect", "3 voters in a b c, 1 learner", on(4), true, false, 0},
	} {
		img := imageOf(c.layout)
		partition := &metadata.Partition{Group: 2, Replicas: c.replicas}
		metadatatest.Put(img, &metadata.Topic{Name: "orders", ID: [16]byte{1}, Partitions: []*metadata.Partition{partition}})

		loss, found := UnlabelledLoss(img)
		if found != c.found || loss.Metadata != c.metadata || loss.Partitions() != c.partitions {
			t.Errorf("%s: got %+v, %v", c.name, loss, found)
		}
	}
}
