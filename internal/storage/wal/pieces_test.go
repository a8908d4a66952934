package wal

import (
	"slices"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
)

func TestSmallPiecesWaitToGrowWhileIOPSAreShort(t *testing.T) {
	const small, large = 10, 100
	now := time.Unix(1000, 0)
	short := growth{now: now, bytes: large, extentTime: 10 * time.Millisecond}

	// pieces returns one write for each of count groups with extents, from the group first on.
	pieces := func(name flow, first, count int, bytes int64, waited time.Duration) (items []*item) {
		for id := first; id < first+count; id++ {
			it := &item{kind: KindEntry, groupID: uint64(id), group: &Group{}, flow: name, bytes: bytes, queuedAt: now.Add(-waited)}
			it.group.extent = &placed{}
			it.entries = append(it.entries, &raftpb.Entry{Data: make([]byte, bytes)})
			items = append(items, it)
		}
		return items
	}
	bulk := flow{topic: "bulk"}
	other := flow{topic: "other"}

	inLog := pieces(bulk, 7, 1, small, 0)
	inLog[0].group.extent = nil
	vote := &item{kind: KindEntry, groupID: 2, sync: true, queuedAt: now}

	for _, c := range []struct {
		name  string
		rule  growth
		items []*item
		want  []uint64 // the groups of the writes that the commit takes
	}{
		{"a quick disk writes at once", growth{}, pieces(bulk, 1, 5, small, 0), []uint64{1, 2, 3, 4}},
		{"small pieces wait, though nothing else is queued", short, pieces(bulk, 1, 5, small, 0), nil},
		{"a few are written at once", short, pieces(bulk, 1, 4, small, 0), []uint64{1, 2, 3, 4}},
		{"a large piece passes", short, slices.Concat(pieces(bulk, 1, 5, small, 0), pieces(bulk, 6, 1, large, 0)), []uint64{6}},
		{"a piece has grown", short, slices.Concat(pieces(bulk, 1, 5, small, 0), pieces(bulk, 2, 1, large-small, 0)), []uint64{2, 2}},
		{"they wait for one round", short, pieces(bulk, 1, 5, small, 50*time.Millisecond), []uint64{1, 2, 3, 4}},
		{"and not for a long one", short, pieces(bulk, 1, 50, small, longestGrowth), []uint64{1, 2, 3, 4}},
		{"a topic with one extent does not wait for another's round", short,
			slices.Concat(pieces(bulk, 1, 5, small, 10*time.Millisecond), pieces(other, 6, 1, small, 10*time.Millisecond)), []uint64{6}},
		{"a write to the log does not wait", short, slices.Concat(pieces(bulk, 1, 5, small, 0), inLog), []uint64{7}},
		{"nor does a vote", short, append(pieces(bulk, 1, 5, small, 0), vote), []uint64{2, 2}},
		{"nor a catch-up", short, pieces(flow{catchUp: true}, 1, 5, small, 0), []uint64{1, 2, 3, 4}},
	} {
		queued := len(c.items)
		limit := commitLimit{bytes: 1 << 20, extents: 4, stretch: 1, growth: c.rule}
		taken, later := new(turns).split(c.items, limit, nil)

		var got []uint64
		for _, it := range taken {
			got = append(got, it.groupID)
		}
		if !slices.Equal(got, c.want) || len(taken)+len(later) != queued {
			t.Errorf("%s: the commit takes %v and leaves %d of %d writes, want %v", c.name, got, len(later), queued, c.want)
		}
	}
}

func TestIOPSAreShortAfterTwoSlowCommitsToManyExtents(t *testing.T) {
	s := newSaturated(t)
	s.started = true
	defer func() { s.started = false }()

	for _, c := range []struct {
		took    time.Duration
		extents int
		want    time.Duration
	}{
		{time.Second, 10, 0},
		{time.Second, 2, 0},
		{20 * time.Millisecond, 10, 2 * time.Millisecond},
		{5 * time.Millisecond, 10, 0},
	} {
		s.wr.pace.extentTimes.add(c.took, c.extents)
		if got := s.growth(time.Time{}).extentTime; got != c.want {
			t.Errorf("after %v for %d extents, a piece may wait %v for each extent, want %v", c.took, c.extents, got, c.want)
		}
	}
}
