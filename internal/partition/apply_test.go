package partition

import (
	"bytes"
	"errors"
	"slices"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/extent"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// After a restart entries above the checkpoint are applied again. Batches that the segments hold
// already are compared and skipped (docs/internals/raft.md, rule 7).
func TestRestartReplaysFromTheCheckpoint(t *testing.T) {
	for seed := range uint64(40) {
		c := newCluster(t, 2, nil)
		c.elect(0, false)
		rng := newRand(seed)
		nd := c.nodes[1]
		seqs := [4]int32{}
		for range 30 {
			id := rng.Int64N(4)
			n := 1 + rng.IntN(4)
			c.send(batchSpec{records: n, producer: id, seq: seqs[id]})
			seqs[id] += int32(n)
			c.flow()
			switch rng.IntN(8) {
			case 0:
				nd.m.Pinned(testGroup, 0)
				c.settle()
			case 1:
				nd.crash(seed, rng.IntN(2) == 0)
			}
		}
		before := nd.cp.Index
		nd.crash(seed, seed%3 == 0)
		if nd.p.HighWatermark() > c.leader.p.HighWatermark() || nd.applied != max(before, 1) {
			t.Fatal("state from nowhere")
		}
		nd.apply()
		c.agree()
	}
}

// The offsets that the leader decided must continue the log (docs/internals/raft.md, rule 1).
func TestApplyFencesOnAnOffsetThatIsNotTheLogEnd(t *testing.T) {
	for _, base := range []int64{1, 3, 4} {
		c := newCluster(t, 1, nil)
		c.elect(0, false)
		c.send(batchSpec{records: 2})
		c.flow()
		b := makeBatch(t, batchSpec{})
		record.SetOffset(b, base, 2)
		err := c.leader.p.Apply([]*raftpb.Entry{{Index: new(c.lastIndex() + 1), Term: new(c.term), Data: b}})
		if !errors.Is(err, ErrDamaged) || !errors.Is(err, multiraft.ErrFenced) {
			t.Fatalf("base %d: %v", base, err)
		}
		if _, err := c.leader.p.Fetch(ask(0)); !errors.Is(err, multiraft.ErrFenced) {
			t.Fatalf("still serving: %v", err)
		}
		if c.leader.p.HighWatermark() != 2 {
			t.Fatal("the watermark moved")
		}
	}
}

// A buffer that was reused too early must not reach the segments (docs/internals/raft.md, rule 19).
func TestApplyChecksCRCsBeforeAppending(t *testing.T) {
	c := newCluster(t, 2, nil)
	c.elect(0, false)
	c.send(batchSpec{records: 2})
	c.propose(false)
	c.commit()
	e := c.log[len(c.log)-1]
	bad := bytes.Clone(e.Data)
	bad[len(bad)-3] ^= 0xff
	nd := c.nodes[1]
	if err := nd.tryApply(e.GetIndex() - 1); err != nil {
		t.Fatal(err)
	}
	e = withData(e, bad)
	if err := nd.p.Apply([]*raftpb.Entry{e}); !errors.Is(err, ErrDamaged) {
		t.Fatalf("got %v", err)
	}
	if nd.p.current().State().End != 0 {
		t.Fatal("appended")
	}
}

// A catch-up has fetched a batch ahead of the log, and the log then has another one at its offset.
func TestReplayOfOtherBytesThanTheSegmentHoldsFences(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.elect(0, false)
	fetched := makeBatch(t, batchSpec{records: 2, value: "a"})
	record.SetOffset(fetched, 0, int32(c.term))
	if err := c.leader.p.current().Append(fetched, extent.Location{}, true); err != nil {
		t.Fatal(err)
	}
	c.send(batchSpec{records: 2, value: "b"})
	c.propose(false)
	c.commit()
	if err := c.leader.tryApply(c.lastIndex()); !errors.Is(err, ErrDamaged) {
		t.Fatalf("got %v", err)
	}
}

// After a restart the segments may hold batches that were never committed. The entries in the log
// replace them.
func TestBytesBehindTheCheckpointAreNotBelieved(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.elect(0, false)
	c.send(batchSpec{records: 2, value: "never committed"})
	c.flow()
	committed := makeBatch(t, batchSpec{records: 2, value: "committed"})
	record.SetOffset(committed, 0, int32(c.term))
	c.log[len(c.log)-1] = withData(c.log[len(c.log)-1], committed)
	nd := c.leader
	nd.crash(1, true)
	nd.apply()
	if got := nd.contents(); !bytes.Equal(got, committed) {
		t.Fatalf("the log holds %d bytes, want %d", len(got), len(committed))
	}
}

func TestApplySkipsRaftsOwnEntries(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.elect(0, false)
	i := c.lastIndex()
	err := c.leader.p.Apply([]*raftpb.Entry{
		{Index: new(i + 1), Term: new(uint64(2))}, {Index: new(i + 2), Term: new(uint64(2)), Type: raftpb.EntryConfChangeV2.Enum(), Data: []byte("not ours")},
	})
	if index, _, _, _ := c.leader.p.Snapshot(); err != nil || index != i+2 || c.leader.p.HighWatermark() != 0 {
		t.Fatalf("index %d, %v", index, err)
	}
}

// A changed segment size applies to the next batch on every replica, without waiting for the next
// maintenance.
func TestAChangedSegmentSizeHoldsForTheNextBatch(t *testing.T) {
	c := newCluster(t, 2, func(c *cluster) { c.cfg.Segment.SegmentBytes = 1 << 20 })
	c.elect(0, false)
	c.fillAll(5)
	c.cfg.Segment.SegmentBytes = 1
	c.fillAll(3)
	for i, nd := range c.nodes {
		if n := len(nd.rows()); n != 4 {
			t.Errorf("node %d has %d segments, one and three of a batch each were expected", i, n)
		}
	}
}

// A follower's clock does not decide when producers expire (docs/internals/raft.md, rule 1).
func TestProducersAreForgottenByTheLeadersDecision(t *testing.T) {
	c := newCluster(t, 2, func(c *cluster) { c.cfg.ProducerExpiry, c.cfg.ProducerCheck = time.Hour, time.Minute })
	c.elect(0, false)
	c.send(batchSpec{producer: 1})
	c.send(batchSpec{producer: 2})
	c.flow()
	c.advance(90 * time.Second) // a sample is taken
	for range 70 {
		c.send(batchSpec{producer: 2, seq: int32(c.leader.p.HighWatermark()) - 1})
		c.flow()
		c.advance(time.Minute)
		c.flow()
	}
	for _, nd := range c.nodes {
		if producersOf(nd.p).Get(1) != nil {
			t.Fatalf("node %d still knows producer 1", nd.id)
		}
		if producersOf(nd.p).Get(2) == nil {
			t.Fatalf("node %d forgot producer 2, which is alive", nd.id)
		}
	}
	c.agree()
	r := c.resumes(batchSpec{producer: 1, seq: 55})
	r.want(t, c.leader.p.HighWatermark()-1, nil)
}

func TestDiskFullInApplyUsesTheReserve(t *testing.T) {
	c := newCluster(t, 1, unbuffered)
	c.elect(0, false)
	nd := c.leader
	c.send(batchSpec{records: 2})
	c.flow()
	nd.fs.SetCapacity(nd.fs.Used())
	freed := 0
	nd.m.cfg.FreeReserve = func() bool {
		freed++
		nd.fs.SetCapacity(0)
		return true
	}
	for range 20 {
		c.send(batchSpec{records: 20, value: "0123456789012345678901234567890123456789"})
	}
	c.flow()
	if freed == 0 || nd.p.HighWatermark() != 402 || nd.fatal != nil {
		t.Fatalf("freed %d times, high watermark %d, fatal %v", freed, nd.p.HighWatermark(), nd.fatal)
	}
}

// The leader does not check the CRCs of entries that it has prepared itself. A follower does, and
// so does a leader that reads its entries back from disk.
func TestOneCRCPassOnTheLeader(t *testing.T) {
	c := newCluster(t, 2, nil)
	c.elect(0, false)
	p := c.leader.p
	c.send(batchSpec{records: 3})
	c.propose(false)
	own := c.pending[0].entry
	if !p.machine.PreparedHere(own) {
		t.Fatal("the leader does not know its own bytes")
	}
	copied := withData(own, slices.Clone(own.Data))
	older := withData(own, own.Data)
	older.Term = new(own.GetTerm() - 1)
	shorter := withData(own, own.Data[:len(own.Data)-1])
	for name, e := range map[string]raftEntry{"copy": copied, "older term": older, "shorter": shorter} {
		if p.machine.PreparedHere(e) {
			t.Errorf("the %s passes for the leader's own bytes", name)
		}
	}
	if c.nodes[1].p.machine.PreparedHere(own) {
		t.Error("a follower trusts what it did not check")
	}
	copied.Data[len(copied.Data)-1] ^= 1
	if err := p.Apply([]raftEntry{copied}); !errors.Is(err, ErrDamaged) {
		t.Fatalf("damaged bytes that are not the prepared ones: %v", err)
	}
	d := newCluster(t, 1, nil)
	d.elect(0, false)
	d.send(batchSpec{records: 3})
	d.propose(false)
	d.depose(false) // as a leader it no longer is, it checks
	if d.nodes[0].p.machine.PreparedHere(own) {
		t.Error("a deposed leader trusts what it prepared")
	}
}
