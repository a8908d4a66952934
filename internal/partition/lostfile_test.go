package partition

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/partition/catchup"
	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/transport"
	"github.com/chronik-go/chronik/internal/vfs"
)

// loseFile restarts the first node without the file that holds an offset. The node leads again, and
// no replica answers its repair. loseFile returns the first offset of the file.
func (c *cluster) loseFile(offset int64) int64 {
	c.t.Helper()
	nd := c.nodes[0]
	c.advance(10 * time.Second)
	name, _ := nd.position(offset)
	bases := nd.p.current().Bases(0, offset+1)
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
		p.ProduceTransactional(0, Transaction{ID: "id"}, batch, nil)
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
	if res, err := fetch(first); !errors.Is(err, ErrDamaged) {
		t.Errorf("a consumer gets the aborted record: %+v, %v", res.Aborted, err)
	}
}

// An offset changes in a compacted file while its repair waits for another replica. The new file
// must not get the changed offset.
func TestAnOffsetThatChangesDuringARepairIsNotCopied(t *testing.T) {
	c := sparse(t)
	nd := c.nodes[0]
	want := nd.values()
	c.drop = nothing
	const damaged, changed = 37, 41 // the batch at 40 was compacted away
	name, at := nd.position(changed)
	if other, _ := nd.position(damaged); other != name || want[changed] == "" || want[changed-1] != "" {
		t.Fatalf("%s, %s: %.12q, %.12q", name, other, want[changed-1], want[changed])
	}
	nd.damageAt(damaged)
	c.advance(10 * time.Second)
	if err := nd.fs.FlipBit(name, at+7, 0); err != nil {
		t.Fatal(err)
	}
	c.drop = nil
	c.advance(time.Minute)
	nd.scrub()
	if got := nd.values(); len(nd.p.Damage()) > 0 || got[changed] != want[changed] {
		t.Errorf("offset %d holds %.12q; damage: %+v", changed, got[changed], nd.p.Damage())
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
		c.advance(10 * time.Second)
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

// A replica has fetched compacted records. A power cut leaves its older recovery point, and the
// repair of the file system removes one of the new files. Its records must not pass for compacted.
func TestALostFileBehindTheRecoveryPointIsNoticed(t *testing.T) {
	c := compactedCluster(t)
	l, f := c.nodes[0], c.nodes[1]
	for range 120 {
		c.write(fmt.Sprint(l.p.HighWatermark()), make([]byte, 100))
		c.write("k", nil)
	}
	c.advance(10 * time.Second)
	l.clean()
	point := path.Join(f.p.current().Dir(), "recovery-point")
	older, err := vfs.ReadFile(f.fs, point, 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	snap, r := c.stage(1, 0)
	c.fetched(r)
	if err := f.install(snap); err != nil {
		t.Fatal(err)
	}
	want := f.values()
	name, _ := f.position(101)
	f.down(1, true)
	if err := errors.Join(vfs.WriteFileAtomic(f.fs, point, older), f.fs.Remove(name)); err != nil {
		t.Fatal(err)
	}
	f.open()
	f.scrub()
	c.advance(time.Minute)
	if got := f.values(); !maps.Equal(got, want) || len(f.p.Damage()) > 0 {
		t.Errorf("%d of %d records are left; damage: %+v", len(got), len(want), f.p.Damage())
	}
}

// A replica is killed or loses its power while it fetches compacted records, and the file in which
// its checkpoint ends is lost or emptied. The records below the checkpoint must not pass for
// compacted, also if the next start is killed.
func TestALostFileAroundTheCheckpointIsNoticed(t *testing.T) {
	for i := range 12 {
		emptied, again, flushed, power := i&1 > 0, i&2 > 0, i >= 4, i >= 8
		c := compactedCluster(t)
		l, f := c.nodes[0], c.nodes[1]
		for range 30 {
			c.write(fmt.Sprint(l.p.HighWatermark()), make([]byte, 100))
		}
		f.apply()
		c.advance(10 * time.Second)
		f.flush()
		f.syncCP(len(f.cps))
		want := f.values()
		name, _ := f.position(f.p.HighWatermark() - 1)
		for range 60 {
			c.write(fmt.Sprint(l.p.HighWatermark()), make([]byte, 100))
			c.write("k", nil)
		}
		c.advance(10 * time.Second)
		l.clean()
		point := path.Join(f.p.current().Dir(), "recovery-point")
		older, err := vfs.ReadFile(f.fs, point, 1<<20)
		if err != nil {
			t.Fatal(err)
		}
		_, r := c.stage(1, 0)
		c.fetched(r)
		if f.down(1, true); power {
			f.fs.CrashWith(vfs.LoseUnsynced())
		}
		if !flushed {
			err = vfs.WriteFileAtomic(f.fs, point, older)
		}
		if err = errors.Join(err, f.fs.Remove(name)); emptied {
			err = errors.Join(err, vfs.WriteFileAtomic(f.fs, name, nil))
		}
		if err != nil {
			t.Fatal(err)
		}
		if f.open(); again {
			f.crash(1, true)
		}
		f.apply()
		f.scrub()
		c.advance(time.Minute)
		got := f.values()
		maps.DeleteFunc(want, func(at int64, v string) bool { return at < 15 || got[at] == v }) // compaction removes the first
		if len(want) > 0 || len(f.p.Damage()) > 0 {
			t.Errorf("emptied=%v, flushed=%v, power=%v, again=%v: %d records are gone; damage: %+v", emptied, flushed, power, again, len(want), f.p.Damage())
		}
	}
}

// The length of a file's last batch has changed. No file is lost, so lookups by time go on.
func TestADamagedLastBatchIsNoLostFile(t *testing.T) {
	c, young := oldThenYoung(t, 3)
	now := c.clk.Now()
	c.advance(10 * time.Second)
	c.drop = nothing
	name, at := c.leader.position(1)
	if err := c.leader.fs.FlipBit(name, at+9, 3); err != nil {
		t.Fatal(err)
	}
	if c.leader.scrub(); len(c.leader.p.Damage()) == 0 {
		t.Fatal("the damage was not found")
	}
	if got, _, _, err := c.leader.p.ListOffset(context.Background(), now.UnixMilli(), -1, false); got != young || err != nil {
		t.Errorf("offset %d, not %d: %v", got, young, err)
	}
}

// A replica is killed after a full copy, and loses the first file. The next start flushes, and is
// killed before its checkpoint is durable. The loss must still not pass for a later log start.
func TestALostFirstFileOfAFullCopyOutlivesAFlush(t *testing.T) {
	c := newCluster(t, 2, nil)
	c.elect(0, false)
	write := func() {
		c.send(batchSpec{value: string(make([]byte, 3<<10))}) // one batch in each file
		c.propose(false)
		c.commit()
		c.leader.apply()
	}
	for range 3 {
		write()
	}
	c.leader.p.DeleteRecords(1, func(int64, error) {})
	c.propose(false)
	c.commit()
	c.leader.apply()
	f := c.nodes[1]
	snap, r := c.stage(1, 0)
	c.fetched(r)
	f.mark(snap)
	name := path.Join(f.p.store.Path(snap.Metadata.Index), "00000000000000000001.log")
	f.down(1, true)
	if err := f.fs.Remove(name); err != nil {
		t.Fatal(err)
	}
	f.open()
	c.drop, f.holdCP = nothing, true
	write()
	f.apply()
	f.flush()
	f.crash(0, true)
	if d := f.p.Damage(); len(d) == 0 || f.p.LogStart() != 1 {
		t.Errorf("the log starts at %d, damage %+v", f.p.LogStart(), d)
	}
}

// The log start moves while the lost first files are fetched again. The deleted records must stay
// deleted, and their files must go.
func TestRecordsDeletedDuringARepairStayDeleted(t *testing.T) {
	c, _ := oldThenYoung(t, 0)
	nd := c.nodes[0]
	c.loseFile(0)
	c.loseFile(1)
	c.advance(10 * time.Second)
	c.drop = func(env transport.Envelope) int { // only the first batch arrives
		if chunk, err := catchup.DecodeChunk(env.Body); env.Kind == transport.KindDeltaChunk && err == nil && chunk.From > 0 {
			return 0
		}
		return 1
	}
	c.advance(time.Minute)
	nd.p.DeleteRecords(1, func(_ int64, err error) {
		if err != nil {
			t.Error(err)
		}
	})
	c.flow()
	c.advance(time.Minute)
	c.drop = nil
	c.advance(3 * time.Minute)
	if d := nd.p.Damage(); len(d) > 0 {
		t.Fatalf("still damaged: %+v", d)
	}
	if offset, _, _, err := nd.p.findTime(context.Background(), 0, false); offset != 1 || err != nil {
		t.Errorf("the oldest record is at %d, the log starts at %d: %v", offset, nd.p.LogStart(), err)
	}
	if bases := nd.p.current().Bases(0, 2); len(bases) != 1 {
		t.Errorf("files begin at %v", bases)
	}
}
