package recovery

import (
	"fmt"
	"slices"
	"testing"
	"uuid"

	"github.com/chronik-go/chronik/internal/cluster/controller/bootstrap"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

// fourNodes returns metadata with the voters 1, 2 and 3, and the learner 4.
func fourNodes() *metadata.Image {
	img := &metadata.Image{Nodes: map[int32]*metadata.Node{}}
	for id := int32(1); id <= 4; id++ {
		img.Nodes[id] = &metadata.Node{ID: id, Dir: uuid.UUID{byte(id)}, Voter: id <= 3}
	}
	return img
}

func TestTheMostUpToDateMetadataWin(t *testing.T) {
	at := func(term, lastTerm, lastIndex uint64) survivingMetadata {
		return survivingMetadata{multiraft.Position{Term: term, LastTerm: lastTerm, LastIndex: lastIndex}, fourNodes()}
	}
	for _, c := range []struct {
		name        string
		copies      []survivingMetadata
		best        int
		term, index uint64
	}{
		{"the only copy", []survivingMetadata{at(5, 5, 10)}, 0, 5, 10},
		{"a longer log", []survivingMetadata{at(5, 5, 10), at(5, 5, 12), at(5, 5, 11)}, 1, 5, 12},
		{"a later term beats a longer log", []survivingMetadata{at(5, 5, 20), at(6, 6, 10)}, 1, 6, 20},
		{"a vote makes no log better", []survivingMetadata{at(5, 5, 10), at(9, 5, 10)}, 0, 9, 10},
	} {
		img, term, index := bestMetadata(c.copies)
		if img != c.copies[c.best].img {
			t.Errorf("%s: copy %d was not chosen", c.name, c.best)
		}
		if term != c.term+metadata.RecoveryGap || index != c.index+metadata.RecoveryGap {
			t.Errorf("%s: term %d and index %d, want the gap above %d and %d", c.name, term, index, c.term, c.index)
		}
	}
}

func TestOnlyMembersSurvive(t *testing.T) {
	for _, c := range []struct {
		name    string
		kept    bootstrap.Founder
		want    []int32
		refusal string
	}{
		{"a member", bootstrap.Founder{Node: 1, Dir: uuid.UUID{1}}, []int32{2, 1}, ""},
		{"a removed node", bootstrap.Founder{Node: 5, Dir: uuid.UUID{5}}, nil, "node 5 had been removed"},
		{"a replaced directory", bootstrap.Founder{Node: 1, Dir: uuid.UUID{9}}, nil, "node 1 had been removed"},
	} {
		var id bootstrap.Identity
		id.Node = 2
		id.Dir = uuid.UUID{2}
		id.Recovery = &bootstrap.Recovery{Keep: []bootstrap.Founder{c.kept}}
		got, err := survivorsIn(fourNodes(), id)
		checkError(t, c.name, err, c.refusal)
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: the survivors are %v, want %v", c.name, got, c.want)
		}
	}
}

func TestAPlanGivesUpAllNodesThatItDoesNotKeep(t *testing.T) {
	for _, c := range []struct {
		keep, lost []int32
		majority   bool
		refusal    string
	}{
		{nil, []int32{2, 3, 4}, false, ""},
		{[]int32{1}, []int32{2, 3, 4}, false, ""},
		{[]int32{4}, []int32{2, 3}, false, ""},
		{[]int32{3}, []int32{2, 4}, true, ""},
		{[]int32{5}, nil, false, "knows only the nodes [1 2 3 4]"},
	} {
		p := Plan{Node: 1}
		checkError(t, fmt.Sprint("keeping ", c.keep), p.divide(fourNodes(), c.keep), c.refusal)
		if !slices.Equal(p.Lost, c.lost) || p.Majority != c.majority {
			t.Errorf("keeping %v: %v are lost, majority %t; want %v, %t", c.keep, p.Lost, p.Majority, c.lost, c.majority)
		}
	}
}

func TestANodeOfAWorkingClusterFollowsNoRecovery(t *testing.T) {
	const founder = 1
	for _, c := range []struct {
		name   string
		live   []int32
		leader int32
		want   bool
	}{
		{"a leader with a majority", []int32{2, 3}, 2, false},
		{"no leader", []int32{2, 3}, -1, true},
		{"the founder leads", []int32{1, 2, 3}, founder, true},
		{"a majority only with the founder", []int32{1, 2}, 2, true},
		{"a majority only with a learner", []int32{2, 4}, 2, true},
	} {
		live := func(node int32) bool { return slices.Contains(c.live, node) }
		if got := mayFollow(fourNodes().Nodes, live, c.leader, founder); got != c.want {
			t.Errorf("%s: %t, want %t", c.name, got, c.want)
		}
	}
}
