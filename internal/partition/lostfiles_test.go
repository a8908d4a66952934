package partition

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/partition/catchup"
	"github.com/chronik-go/chronik/internal/partition/store"
	"github.com/chronik-go/chronik/internal/raft/transport"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment/compact"
	"github.com/chronik-go/chronik/internal/storage/segment/manifest"
	"github.com/chronik-go/chronik/internal/storage/wal"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// loseFile restarts the first node without the file that holds an offset. The node leads again, and
// no replica answers its repair. loseFile returns the first offset of the file.
func (c *cluster) loseFile(offset int64) int64 {
	c.t.Helper()
	nd := c.nodes[0]
	c.flushAll()
	name, _ := nd.position(offset)
	bases := nd.bases(0, offset+1)
	c.drop = nothing
	nd.down(1, true)
	if err := nd.fs.Remove(name); err != nil {
		c.t.Fatal(err)
	}
	nd.open()
	c.elect(0, false)
	if len(nd.p.Damage()) == 0 {
		c.t.Fatal("the lost file was not noticed")
	}
	return bases[len(bases)-1]
}

// oldThenYoung returns two replicas whose first files, up to the given one, hold two-day-old
// records. young is the offset of the first other record.
func oldThenYoung(t *testing.T, file int) (c *cluster, young int64) {
	c = newCluster(t, 2, nil)
	c.elect(0, false)
	large := string(make([]byte, 3<<10)) // one batch in each file
	for i := range 5 {
		at := c.clk.Now()
		if i < file {
			at = at.Add(-48 * time.Hour)
		}
		c.send(batchSpec{ts: at.UnixMilli(), value: large})
		c.flow()
	}
	return c, int64(file)
}

// The leader has lost a file with young records. Its retention must not delete them on the other
// replica before their time, and must not keep them for ever.
func TestALostFileMovesNoLogStart(t *testing.T) {
	for file := range 2 {
		c, young := oldThenYoung(t, file)
		c.cfg.Segment.RetentionAge = 24 * time.Hour
		c.loseFile(young)
		pass := func(d time.Duration) int64 {
			for range 6 {
				c.clk.Advance(d)
				c.settle()
				c.flow()
			}
			return c.nodes[1].p.LogStart()
		}
		if start := pass(time.Minute); start != young {
			t.Errorf("file %d: the other replica starts at %d, not at %d", file, start, young)
		}
		if start := pass(24 * time.Hour); start <= young {
			t.Errorf("file %d: the log still starts at %d", file, start)
		}
	}
}

// A lookup by time must not send a consumer past the records of a lost file.
func TestALookupByTimeSkipsNoLostFile(t *testing.T) {
	for file := range 2 {
		c, young := oldThenYoung(t, file)
		now := c.clk.Now()
		c.loseFile(young)
		for _, ts := range []int64{now.UnixMilli(), TimestampMax} {
			got, _, _, err := c.leader.p.ListOffset(context.Background(), ts, -1, false)
			if !errors.Is(err, ErrDamaged) {
				t.Errorf("file %d, time %d: offset %d, %v", file, ts, got, err)
			}
		}
		if got, _, _, err := c.leader.p.ListOffset(context.Background(), 0, -1, false); file > 0 && (got != 0 || err != nil) {
			t.Errorf("in front of the lost file: offset %d, %v", got, err)
		}
	}
}

// The file with an abort marker is lost. A consumer must not get the aborted record as a committed
// one. Records in front of an earlier abort marker stay readable.
func TestALostFileCommitsNothing(t *testing.T) {
	x := &coordinator{number: 1}
	c := newCluster(t, 1, func(c *cluster) { c.join = x.join })
	c.elect(0, false)
	p := c.leader.p
	abort := func(producer int64, between int) (first, marker int64) {
		b := record.NewBuilder()
		b.ProducerID, b.ProducerEpoch, b.BaseSequence, b.Transactional = producer, 0, 0, true
		batch, err := b.Add(1_700_000_000_000, []byte("key"), []byte("aborted")).Build()
		if err != nil {
			t.Fatal(err)
		}
		first = p.HighWatermark()
		p.Write(WriteRequest{Records: batch, Transaction: &Transaction{ID: "id"}}, nil)
		c.flow()
		for range between {
			c.write("k", make([]byte, 200))
		}
		marker = p.HighWatermark()
		if _, err := c.end(Ending{ProducerID: producer, Number: 1, CoordinatorEpoch: 1}); err != nil {
			t.Fatal(err)
		}
		return first, marker
	}
	abort(5, 0)
	first, marker := abort(6, 20)
	for range 40 {
		c.write("k", make([]byte, 200))
	}
	c.loseFile(marker)
	fetch := func(at int64) (FetchResult, error) {
		return c.leader.p.Fetch(FetchRequest{Offset: at, MaxBytes: 1, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1, Committed: true})
	}
	if res, err := fetch(0); err != nil || len(res.Aborted) != 1 {
		t.Errorf("the first transaction: %+v, %v", res.Aborted, err)
	}
	if res, err := fetch(first); err != nil || len(res.Aborted) != 1 {
		t.Errorf("the seal knows the second transaction: %+v, %v", res.Aborted, err)
	}
	c.leader.lose(strings.TrimSuffix(path.Base(c.leader.p.Damage()[0].File), manifest.Log) + manifest.Seal)
	c.leader.crash(1, true)
	c.elect(0, false)
	if res, err := fetch(first); !errors.Is(err, ErrDamaged) {
		t.Errorf("a consumer gets the aborted record: %+v, %v", res.Aborted, err)
	}
}

// A replica returns without its first file, and catches up before it is repaired. Its log start
// must stay, also if it is killed before the snapshot is installed.
func TestALostFileIsNoLogStartAfterACatchUp(t *testing.T) {
	for _, killed := range []bool{false, true} {
		c := newCluster(t, 2, nil)
		c.elect(0, false)
		large := batchSpec{value: string(make([]byte, 3<<10))} // one batch in each file
		for range 2 {
			c.send(large)
			c.flow()
		}
		c.flushAll()
		f := c.nodes[1]
		name, _ := f.position(0)
		f.down(1, true)
		if err := f.fs.Remove(name); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			c.send(large)
			c.flow()
		}
		f.open()
		c.drop = func(env transport.Envelope) int {
			if q, err := catchup.DecodeRequest(env.Body); env.Kind == transport.KindDeltaRequest && err == nil && q.From == 0 {
				return 0 // the repair takes longer than the catch-up
			}
			return 1
		}
		snap, r := c.stage(1, 0)
		c.fetched(r)
		if killed {
			f.mark(snap)
			f.crash(1, true)
		} else if err := f.install(snap); err != nil {
			t.Fatal(err)
		}
		c.drop = nil
		c.advance(time.Minute)
		if start := f.p.LogStart(); start != 0 {
			t.Errorf("killed: %v: the log starts at %d, damage %+v", killed, start, f.p.Damage())
			continue
		}
		c.agree()
	}
}

// A replica has caught up, and is killed before it has written a checkpoint of its own. Then its
// first file is lost. The replica must not take this for a later log start: it fetches the records
// again.
func TestALostFirstFileAfterACatchUpIsNoLaterLogStart(t *testing.T) {
	c := newCluster(t, 2, nil)
	c.elect(0, false)
	c.fillAll(80)
	c.advance(10 * time.Second)
	f := c.nodes[1]
	c.fill(40)
	snap, r := c.stage(1, 0)
	c.fetched(r)
	f.mark(snap)
	name := path.Join(f.p.current().Dir(), "00000000000000000000.log")
	f.down(1, true)
	if err := f.fs.Remove(name); err != nil {
		t.Fatal(err)
	}
	f.open()
	if d := f.p.Damage(); len(d) == 0 || f.p.LogStart() != 0 {
		t.Errorf("the log starts at %d, damage %+v", f.p.LogStart(), d)
	}
	f.apply()
	c.advance(time.Minute)
	c.agree()
}

// The directory of one replica is lost while the node runs. The node must go on, and the replica
// must be fenced, so that another one takes its place.
func TestALostDirectoryFencesOnlyItsReplica(t *testing.T) {
	for name, notice := range map[string]func(*cluster, *node){
		"compaction": func(_ *cluster, f *node) { f.tryToClean() },
		"append": func(c *cluster, f *node) {
			c.write("key", make([]byte, 32<<10)) // it needs a new file at once
			_ = f.tryApply(c.lastIndex())
		},
		"buffered append": func(c *cluster, f *node) {
			c.write("key", make([]byte, 4<<10))
			f.apply()
			c.advance(bufferedFor)
		},
		"flush":    func(_ *cluster, f *node) { f.flush() },
		"repair":   func(_ *cluster, f *node) { f.readAll() },
		"scrubber": func(_ *cluster, f *node) { f.scrub() },
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 2, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true, Only: true} })
			c.elect(0, false)
			for i := range 40 {
				c.write("key", fmt.Appendf(nil, "%0100d", i))
			}
			c.flow()
			if name != "flush" {
				c.flushAll()
			}
			f := c.nodes[1]
			if name == "repair" { // so that the sealed file is not open
				f.stop()
				f.open()
			}
			f.lose("")
			notice(c, f)
			c.advance(70 * time.Second)
			if f.fatal != nil || !f.fenced {
				t.Fatalf("fenced: %v; the node stops with: %v", f.fenced, f.fatal)
			}
			var unusable *store.UnusableError
			if err := f.p.role.Fault(); !errors.As(err, &unusable) {
				t.Errorf("the node does not replace a replica for this error: %v", err)
			}
		})
	}
}

// A leader with lost files refuses writes, so it never applies another entry. Raft must learn of
// the loss without one.
func TestALeaderWithALostDirectoryGivesWay(t *testing.T) {
	c := newRealCluster(t, 3, 1, func(_ *wal.Options, _ *Limits, cfg *TopicConfig) {
		cfg.Segment.SegmentBytes = 4 << 10
	})
	for range 5 {
		c.mustProduce(0, batchSpec{records: 2, value: fmt.Sprintf("%01000d", 1)})
	}
	end := c.converge(0)
	n, p := c.leader(0)
	poll.Until(t, patience, "a flush", func() bool { return !p.upkeep.dirty() })
	n.dead.Store(true)
	if err := n.fs.RemoveAll(p.current().Dir()); err != nil {
		t.Fatal(err)
	}
	_, _ = p.Scrub().Step(1)
	r, _ := n.svc.Lookup("r", 0)
	poll.Until(t, patience, "Raft fences the replica", r.Fenced)
	poll.Until(t, patience, "another leader", func() bool {
		next, _ := c.tryLeader(0)
		return next != nil && next != n
	})
	if at := c.mustProduce(0, batchSpec{records: 1}); at != end {
		t.Errorf("the next record has offset %d, want %d", at, end)
	}
}

// The file of the active segment is lost. The node must go on, and the replica must be repaired.
func TestALostActiveFileIsRepaired(t *testing.T) {
	for i := range 4 {
		closed, written := i&1 != 0, i&2 != 0
		t.Run(fmt.Sprintf("closed=%v,written=%v", closed, written), func(t *testing.T) {
			c := overwritten(t, 2)
			f := c.nodes[1]
			name, _ := f.position(109)
			if closed {
				f.crash(1, true)
			}
			f.lose(path.Base(name))
			if written {
				c.write("key", []byte("value"))
				_ = f.tryApply(c.lastIndex())
			}
			f.scrub()
			c.advance(70 * time.Second)
			if f.fatal != nil {
				t.Fatal(f.fatal)
			}
			if f.fenced {
				t.Fatal("the replica is fenced")
			}
			f.crash(1, false)
			c.flow()
			c.advance(70 * time.Second)
			c.agree()
		})
	}
}

// The directory is lost while a repair waits for another replica.
func TestADirectoryThatIsLostDuringARepairFencesItsReplica(t *testing.T) {
	c := overwritten(t, 2)
	f := c.nodes[1]
	c.drop = nothing
	f.damageAt(0)
	c.advance(time.Second)
	f.lose("")
	c.drop = nil
	c.advance(10 * time.Minute)
	if fenced := f.p.role.Fault() != nil; f.fatal != nil || !fenced {
		t.Fatalf("fenced: %v; the node stops with: %v", fenced, f.fatal)
	}
}

// A segment with an abort marker is lost with its seal. Compaction must report that.
// If it took the segment for replaced, it would start again for ever, and no repair would begin.
func TestCompactionReportsALostSegmentWithAnAbortMarker(t *testing.T) {
	x := &coordinator{number: 1}
	c := newCluster(t, 2, func(c *cluster) {
		c.join = x.join
		c.cfg.Compaction = Compaction{Enabled: true, Only: true}
	})
	c.elect(0, false)
	b := record.NewBuilder()
	b.ProducerID, b.ProducerEpoch, b.BaseSequence, b.Transactional = 5, 0, 0, true
	batch, err := b.Add(1_700_000_000_000, []byte("aborted"), []byte("x")).Build()
	if err != nil {
		t.Fatal(err)
	}
	c.leader.p.Write(WriteRequest{Records: batch, Transaction: &Transaction{ID: "id"}}, nil)
	c.flow()
	if _, err := c.end(Ending{ProducerID: 5, Number: 1, CoordinatorEpoch: 1}); err != nil {
		t.Fatal(err)
	}
	for i := range 100 { // more files than the node keeps open
		c.write(fmt.Sprint(i%50), make([]byte, 3000))
	}
	c.flow()
	c.advance(10 * time.Second)
	f := c.nodes[1]
	f.lose("00000000000000000000.log")
	f.lose("00000000000000000000.seal")
	pass, err := f.p.Clean(compact.NewOffsetMap(1<<16), c.clk.Now())
	for done := false; err == nil && !done; {
		done, err = pass.Step(1 << 10)
	}
	if !errors.Is(err, ErrDamaged) {
		t.Fatalf("the pass returns %v", err)
	}
	c.advance(time.Minute)
	c.agree()
	if done := f.clean(); done.Swaps == 0 {
		t.Errorf("%+v", done)
	}
}

// Reads and writes of an open file go on after its removal, and a stop loses all its records.
func TestRemovedFilesThatAreOpenAreSaved(t *testing.T) {
	for _, atOnce := range []bool{false, true} {
		c := overwritten(t, 2)
		want := c.leader.values()
		for _, nd := range c.nodes {
			nd.scrub() // opens the files
			bases := nd.bases(0, 1<<40)
			for _, base := range bases[len(bases)-2:] {
				nd.lose(fmt.Sprintf("%020d.log", base))
			}
			if nd.scrub(); !atOnce {
				c.advance(time.Minute)
			}
		}
		c.advance(time.Minute)
		for _, nd := range c.nodes {
			nd.crash(1, false)
			nd.apply()
			if nd.scrub(); len(nd.p.Damage()) > 0 || !maps.Equal(nd.values(), want) {
				t.Errorf("at once: %v; node %d lacks records: %+v", atOnce, nd.id, nd.p.Damage())
			}
		}
	}
}
