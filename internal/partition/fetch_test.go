package partition

import (
	"context"
	"errors"
	"reflect"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/partition/store"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/record"
)

func ask(offset int64) FetchRequest {
	return FetchRequest{Offset: offset, MaxBytes: 1 << 20, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1}
}

func TestFetchReadsCommittedBatchesBelowTheHighWatermark(t *testing.T) {
	c := newCluster(t, 2, nil)
	c.elect(0, false)
	c.send(batchSpec{records: 2})
	c.flow()
	c.send(batchSpec{records: 3})
	c.propose(false)
	p := c.leader.p
	res, err := p.Fetch(ask(1))
	if err != nil || res.HighWatermark != 2 || res.LastStable != 2 || res.LogStart != 0 {
		t.Fatalf("%+v, %v", res, err)
	}
	if h, err := record.Validate(res.Records); err != nil || h.BaseOffset != 0 || h.Count != 2 {
		t.Fatalf("the batch that contains the offset: %+v, %v", h, err)
	}
	for off := int64(2); off <= 5; off++ { // at the watermark, and what is proposed but not committed
		if res, err := p.Fetch(ask(off)); err != nil || len(res.Records) != 0 {
			t.Fatalf("offset %d: %+v, %v", off, res, err)
		}
	}
	var oor *OffsetOutOfRangeError
	if _, err := p.Fetch(ask(6)); !errors.As(err, &oor) || oor.Start != 0 || oor.End != 2 {
		t.Fatalf("got %v", err)
	}
	c.flow()
	req := ask(0)
	req.MaxBytes = 0
	if res, err := p.Fetch(req); err != nil || len(res.Records) == 0 {
		t.Fatalf("max bytes 0 must yield one batch: %v", err)
	}
	req.MaxBytes = 1 << 20
	if res, _ := p.Fetch(req); len(res.Records) != len(c.nodes[1].contents()) {
		t.Fatal("not everything was read")
	}
}

// Segments may hold more than is applied here, because a catch-up fetches records ahead of the log.
// They can't be read yet.
func TestFetchStopsAtTheHighWatermark(t *testing.T) {
	c := newCluster(t, 2, nil)
	c.elect(0, false)
	c.fill(5)
	f := c.nodes[1]
	f.apply()
	c.fill(20)
	snap, r := c.stage(1, 0)
	c.fetched(r)
	if f.p.current().State().End <= f.p.HighWatermark() {
		t.Fatal("nothing lies above the high watermark")
	}
	req := ask(0)
	req.MaxBytes, req.Follower = 1<<20, true
	res, err := f.p.Fetch(req)
	if err != nil || res.HighWatermark != 15 {
		t.Fatalf("%+v, %v", res, err)
	}
	if end, err := store.EndOffset(res.Records); err != nil || end != 15 {
		t.Fatalf("read up to %d, the high watermark is 15: %v", end, err)
	}
	if err := f.install(snap); err != nil {
		t.Fatal(err)
	}
	if res, err = f.p.Fetch(req); err != nil || res.HighWatermark != 75 {
		t.Fatalf("once it is installed: %+v, %v", res, err)
	}
	if end, err := store.EndOffset(res.Records); err != nil || end <= 15 { // a fetch ends with its segment
		t.Fatalf("read up to %d once it is installed: %v", end, err)
	}
}

func TestFetchChecksEpochsFirst(t *testing.T) {
	c := newCluster(t, 2, nil)
	c.elect(0, false)
	c.elect(1, false)
	for _, nd := range c.nodes {
		nd.apply()
	}
	for _, nd := range c.nodes { // on the follower too
		req := ask(99)
		req.CurrentLeaderEpoch = int32(c.term) - 1
		if _, err := nd.p.Fetch(req); !errors.Is(err, ErrFencedLeaderEpoch) {
			t.Fatalf("older epoch on node %d: %v", nd.id, err)
		}
		req.CurrentLeaderEpoch = int32(c.term) + 1
		if _, err := nd.p.Fetch(req); !errors.Is(err, ErrUnknownLeaderEpoch) {
			t.Fatalf("newer epoch on node %d: %v", nd.id, err)
		}
	}
	req := ask(0)
	req.CurrentLeaderEpoch = int32(c.term)
	if _, err := c.nodes[1].p.Fetch(req); err != nil {
		t.Fatal(err)
	}
	if _, err := c.nodes[0].p.Fetch(req); !errors.Is(err, multiraft.ErrNotLeader) {
		t.Fatalf("follower: %v", err)
	}
}

// A follower answers fetches with what it has applied (docs/internals/raft.md, rule 22).
func TestFollowerFetchServesCommittedBytesAndNeverResetsAClient(t *testing.T) {
	c := newCluster(t, 2, nil)
	c.elect(0, false)
	c.send(batchSpec{records: 4})
	c.flow()
	c.send(batchSpec{records: 4})
	c.propose(false)
	c.commit()
	c.leader.apply()
	f := c.nodes[1].p
	req := ask(0)
	req.Follower = true
	if res, err := f.Fetch(req); err != nil || len(res.Records) == 0 || res.HighWatermark != 4 {
		t.Fatalf("%+v, %v", res, err)
	}
	req.Offset = 8 // the leader has it, the follower not yet
	if _, err := f.Fetch(req); !errors.Is(err, ErrOffsetNotAvailable) || errors.Is(err, ErrOffsetOutOfRange) {
		t.Fatalf("got %v", err)
	}
	if _, err := f.Fetch(ask(0)); !errors.Is(err, multiraft.ErrNotLeader) {
		t.Fatalf("a fetch that wants the leader: %v", err)
	}
}

// A leader serves only once it has applied an entry of its own term.
func TestLeaderServesOnlyOnceReady(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.elect(0, false)
	c.leader.p.LeaderLost(c.term)
	var nl *multiraft.NotLeaderError
	if _, err := c.leader.p.Fetch(ask(0)); !errors.As(err, &nl) || nl.LeaderNode != -1 {
		t.Fatalf("got %v", err)
	}
	if _, _, _, err := c.leader.p.ListOffset(context.Background(), TimestampLatest, -1, false); !errors.Is(err, multiraft.ErrNotLeader) {
		t.Fatalf("got %v", err)
	}
	c.leader.p.LeaderReady(c.term) // a late call, for a term that is over
	if c.leader.p.machine.Leading() != notLeading {
		t.Fatal("a lost term came back")
	}
}

func TestDivergingEpoch(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.elect(0, false) // term 2: [0,3)
	c.send(batchSpec{records: 3})
	c.flow()
	c.elect(0, false) // term 3: nothing
	c.elect(0, false) // term 4: [3,5)
	c.send(batchSpec{records: 2})
	c.flow()
	c.elect(0, false) // term 5
	p := c.leader.p
	for _, tc := range []struct {
		last   int32
		offset int64
		want   *EpochEnd
	}{
		{2, 3, nil},
		{2, 4, &EpochEnd{Epoch: 2, EndOffset: 3}},
		{3, 3, &EpochEnd{Epoch: 2, EndOffset: 3}},
		{4, 5, nil},
		{5, 5, nil},
	} {
		req := ask(tc.offset)
		req.LastFetchedEpoch = tc.last
		res, err := p.Fetch(req)
		switch {
		case err != nil:
			t.Fatalf("%+v: %v", tc, err)
		case (res.Diverging == nil) != (tc.want == nil), tc.want != nil && *res.Diverging != *tc.want:
			t.Fatalf("epoch %d offset %d: got %+v, want %+v", tc.last, tc.offset, res.Diverging, tc.want)
		case res.Diverging != nil && len(res.Records) > 0:
			t.Fatal("records beside a divergence")
		}
	}
	req := ask(5)
	req.LastFetchedEpoch = 6
	if _, err := p.Fetch(req); !errors.Is(err, ErrUnknownLeaderEpoch) {
		t.Fatalf("got %v", err)
	}
	for _, tc := range []struct{ asked, epoch, end int64 }{{2, 2, 3}, {3, 2, 3}, {4, 4, 5}, {5, 5, 5}, {6, -1, -1}} {
		e, end, err := p.EpochEnd(t.Context(), -1, int32(tc.asked))
		if err != nil || int64(e) != tc.epoch || end != tc.end {
			t.Fatalf("end of epoch %d: (%d, %d), %v", tc.asked, e, end, err)
		}
	}
}

// Some consumers name the current leader epoch as that of their last record. Behind one address a
// follower answers them in the leader's place. If only the follower saw a divergence, they would
// get no records until the partition is written to again.
func TestAFollowerSeesTheSameDivergenceAsItsLeader(t *testing.T) {
	c := newCluster(t, 2, nil)
	compare := func(when string) {
		t.Helper()
		c.flow()
		leader, follower := c.leader.p, c.nodes[1].p
		for last := range leader.LeaderEpoch() + 1 {
			for offset := range leader.HighWatermark() + 1 {
				req := ask(offset)
				req.LastFetchedEpoch, req.Follower = last, true
				want, err := leader.Fetch(req)
				if err != nil {
					t.Fatal(err)
				}
				if got, err := follower.Fetch(req); err != nil || !reflect.DeepEqual(got, want) {
					t.Errorf("%s, epoch %d, offset %d: %d of %d bytes, diverging %v, want %v: %v",
						when, last, offset, len(got.Records), len(want.Records),
						got.Diverging, want.Diverging, err)
				}
			}
		}
	}
	c.elect(0, false)
	compare("an empty log")
	c.send(batchSpec{records: 3})
	compare("an epoch with records")
	c.elect(0, false)
	compare("an epoch without records")
	c.elect(0, false)
	c.send(batchSpec{records: 2})
	compare("a later epoch with records")
}

func TestEpochEndOfAnEmptyPartitionIsTheCurrentEpochAtZero(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.elect(0, false)
	if e, end, err := c.leader.p.EpochEnd(t.Context(), -1, int32(c.term)); err != nil || e != int32(c.term) || end != 0 {
		t.Fatalf("(%d, %d), %v", e, end, err)
	}
	if e, end, err := c.leader.p.EpochEnd(t.Context(), -1, 99); err != nil || e != -1 || end != -1 {
		t.Fatalf("(%d, %d), %v", e, end, err)
	}
	if _, _, err := c.leader.p.EpochEnd(t.Context(), -2, int32(c.term)); !errors.Is(err, ErrFencedLeaderEpoch) {
		t.Fatalf("a current epoch of -2: %v", err)
	}
}

// Nothing was written in the epochs before, so that a client that has seen them has no record that
// the leader lacks.
func TestPastEpochsOfAnEmptyPartitionEndAtItsEnd(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.elect(0, false)
	first := int32(c.term)
	c.elect(0, false)
	p := c.leader.p
	if first == p.LeaderEpoch() {
		t.Fatal("the same epoch")
	}
	for asked, want := range map[int32][2]int64{first: {int64(first), 0}, p.LeaderEpoch(): {int64(p.LeaderEpoch()), 0},
		-1: {-1, -1}, p.LeaderEpoch() + 1: {-1, -1}} {
		if e, end, err := p.EpochEnd(t.Context(), -1, asked); err != nil || int64(e) != want[0] || end != want[1] {
			t.Errorf("epoch %d: (%d, %d), %v; want %v", asked, e, end, err, want)
		}
	}
	req := ask(0)
	req.LastFetchedEpoch = first
	if res, err := p.Fetch(req); err != nil || res.Diverging != nil {
		t.Fatalf("fetching after the first epoch: %+v, %v", res, err)
	}
}

func TestListOffset(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.elect(0, false)
	p := c.leader.p
	ctx := context.Background()
	list := func(ts, offset, wantTS int64, epoch int32) {
		t.Helper()
		o, s, e, err := p.ListOffset(ctx, ts, -1, false)
		if err != nil || o != offset || s != wantTS || e != epoch {
			t.Fatalf("timestamp %d: (%d, %d, %d), %v", ts, o, s, e, err)
		}
	}
	list(TimestampLatest, 0, -1, 2)
	list(TimestampEarliest, 0, -1, 2)
	list(TimestampMax, -1, -1, -1)
	c.send(batchSpec{records: 3, ts: 1000})
	c.send(batchSpec{records: 3, ts: 2000})
	c.send(batchSpec{records: 3, ts: 1500})
	c.flow()
	c.send(batchSpec{ts: 9000})
	c.propose(false) // not committed: nobody sees it
	list(TimestampLatest, 9, -1, 2)
	list(TimestampEarliest, 0, -1, 2)
	list(TimestampEarliestLocal, 0, -1, 2)
	list(TimestampMax, 5, 2002, 2)
	list(TimestampLatestTiered, -1, -1, -1)
	list(TimestampEarliestPendingUpload, -1, -1, -1)
	list(1001, 1, 1001, 2) // the first record, not the batch's base
	list(1003, 3, 2000, 2)
	list(2003, -1, -1, -1)
	if _, _, _, err := p.ListOffset(ctx, -7, -1, false); !errors.Is(err, ErrUnsupportedTimestamp) {
		t.Fatalf("got %v", err)
	}
	if _, _, _, err := p.ListOffset(ctx, -1, 1, false); !errors.Is(err, ErrFencedLeaderEpoch) {
		t.Fatalf("got %v", err)
	}
}

func TestListOffsetLatestWaitsForAQuorumNoLongerThanItsContext(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.elect(0, false)
	asked := make(chan struct{}, 1)
	c.leader.p.role.Register(silent{replicaOf{c.leader}, asked})
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	answered := make(chan error, 1)
	go func() {
		_, _, _, err := c.leader.p.ListOffset(ctx, TimestampLatest, -1, false)
		answered <- err
	}()
	select {
	case <-asked:
	case err := <-answered:
		t.Fatalf("answered without asking a quorum: %v", err)
	}
	select {
	case err := <-answered:
		t.Fatalf("answered before the quorum: %v", err)
	default:
	}
	cancel()
	if err := <-answered; !errors.Is(err, context.Canceled) {
		t.Fatalf("got %v", err)
	}
}

// silent never confirms a read.
type silent struct {
	replicaOf
	asked chan struct{}
}

func (s silent) ReadIndex(func(error)) { s.asked <- struct{}{} }

func TestDeleteRecords(t *testing.T) {
	c := newCluster(t, 3, unbuffered)
	c.elect(0, false)
	for range 40 {
		c.send(batchSpec{records: 5, value: "0123456789012345678901234567890123456789"})
	}
	c.flow()
	del := func(offset, want int64, wantErr error) {
		t.Helper()
		n := 0
		var low int64
		var err error
		c.leader.p.DeleteRecords(offset, func(l int64, e error) { n, low, err = n+1, l, e })
		c.flow()
		if n != 1 || !errors.Is(err, wantErr) || low != want {
			t.Fatalf("delete to %d: %d calls, low %d, %v", offset, n, low, err)
		}
	}
	del(103, 103, nil)
	del(50, 103, nil)
	del(201, -1, ErrOffsetOutOfRange)
	del(-2, -1, ErrOffsetOutOfRange)
	for _, nd := range c.nodes {
		if nd.p.LogStart() != 103 {
			t.Fatalf("node %d starts at %d", nd.id, nd.p.LogStart())
		}
	}
	if _, err := c.leader.p.Fetch(ask(102)); !errors.Is(err, ErrOffsetOutOfRange) {
		t.Fatalf("got %v", err)
	}
	if res, err := c.leader.p.Fetch(ask(103)); err != nil || len(res.Records) == 0 {
		t.Fatalf("got %v", err)
	}
	size := len(logFiles(t, c.leader.p))
	c.advance(3 * time.Minute)
	if got := len(logFiles(t, c.leader.p)); got >= size {
		t.Fatalf("no file was removed: %d are left, %d before", got, size)
	}
	del(-1, 200, nil)
	c.nodes[1].crash(1, false)
	c.nodes[1].apply()
	if c.nodes[1].p.LogStart() != 200 || c.nodes[1].p.HighWatermark() != 200 {
		t.Fatalf("after a power cut: [%d, %d)", c.nodes[1].p.LogStart(), c.nodes[1].p.HighWatermark())
	}
}

func TestDeletedPartitionIsGone(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.elect(0, false)
	c.send(batchSpec{})
	c.flow()
	nd := c.leader
	w := awaitChange(nd.p, false)
	if err := nd.m.Delete(testGroup); err != nil {
		t.Fatal(err)
	}
	select {
	case <-w.C():
	default:
		t.Fatal("waiter not told")
	}
	c.settle()
	if _, ok := nd.m.Lookup("t", 0); ok {
		t.Fatal("still found")
	}
	if names, err := nd.fs.List("/data"); err != nil || len(names) != 0 {
		t.Fatalf("files left: %v, %v", names, err)
	}
	if err := nd.tryOpen(); !errors.Is(err, ErrUnknownPartition) {
		t.Fatalf("a removed group came back: %v", err)
	}
}

// An answer says whether committed records follow it, so that the client need not wait for them.
func TestFetchSaysWhetherThereIsMore(t *testing.T) {
	c := newCluster(t, 2, nil)
	c.elect(0, false)
	for range 3 {
		c.send(batchSpec{records: 2})
		c.flow()
	}
	c.send(batchSpec{records: 2})
	c.propose(false) // not committed: nothing that could be read
	p := c.leader.p
	for name, e := range map[string]struct {
		offset int64
		max    int
		exact  bool
		empty  bool
		more   bool
	}{
		"everything":                   {0, 1 << 20, false, false, false},
		"a batch":                      {0, 1, false, false, true},
		"the last batch":               {4, 1, false, false, false},
		"the next batch is too large":  {0, 1, true, true, true},
		"the last one is":              {5, 70, true, true, true},
		"everything, and it must fit":  {2, 1 << 20, true, false, false},
		"the end":                      {6, 1, false, true, false},
		"the end, and it all must fit": {6, 1, true, true, false},
	} {
		req := ask(e.offset)
		req.MaxBytes, req.Exact = e.max, e.exact
		if res, err := p.Fetch(req); err != nil || (len(res.Records) == 0) != e.empty || res.More != e.more || res.HighWatermark != 6 {
			t.Errorf("%s: %d bytes, more: %v, %v", name, len(res.Records), res.More, err)
		}
	}
}

func TestAnOffsetInARestoresGapStaysValidUntilALaterRecordIsDeleted(t *testing.T) {
	c := newCluster(t, 2, nil)
	c.elect(0, false)
	c.send(batchSpec{records: 20})
	c.flow()
	p := c.leader.p
	p.tier.gap = metadata.Gap{From: 5, To: 10}
	trim := func(start int64) {
		p.DeleteRecords(start, func(int64, error) {})
		c.flow()
	}

	trim(10)
	res, err := p.Fetch(ask(5))
	if h, _ := record.ParseHeader(res.Records); err != nil || !h.IsFiller() || h.BaseOffset != 5 || h.LastOffset() != 9 {
		t.Errorf("a fetch at the restored end gets %+v: %v", h, err)
	}
	if _, err := p.Fetch(ask(4)); !errors.Is(err, ErrOffsetOutOfRange) {
		t.Errorf("a fetch of a deleted record before the gap: %v", err)
	}

	trim(11)
	if _, err := p.Fetch(ask(5)); !errors.Is(err, ErrOffsetOutOfRange) {
		t.Errorf("a fetch before a deleted record after the gap: %v", err)
	}
}
