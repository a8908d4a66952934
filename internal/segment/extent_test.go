package segment

import (
	"bytes"
	"errors"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/extent"
	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

// filled is a log with extents that the test fills, in place of the write-ahead log.
type filled struct {
	t       *testing.T
	disk    *vfs.Mem
	pool    *extent.Pool
	number  uint32 // of the latest extent
	l       *Log
	place   extent.Place // of the next batch
	batches [][]byte     // in the extent, and not yet appended to the log
	durable int64        // for Open
}

// newFilled begins with an extent that holds n batches of two records.
func newFilled(t *testing.T, first int64, n int) *filled {
	d := &filled{t: t, disk: vfs.NewMem(1)}
	if err := vfs.MkdirAllSync(d.disk, "/wal"); err != nil {
		t.Fatal(err)
	}
	d.start()
	d.begin(first, n, 1)
	d.open()
	return d
}

// start makes the pool of a new process.
func (d *filled) start() {
	d.pool = extent.NewPool(extent.Config{
		FS: d.disk, Dir: "/wal", Clock: clock.System{}, Number: func() uint32 { d.number++; return d.number }, TidyAfter: func(time.Duration) {},
		MostReuse: 1 << 30,
	})
}

// begin fills another extent, and syncs it.
func (d *filled) begin(first int64, n int, epoch int32) {
	d.t.Helper()
	f, err := d.pool.Take()
	if err != nil {
		d.t.Fatal(err)
	}
	d.place, d.batches = extent.Place{File: f}, nil
	d.add(first, n, epoch)
}

// reuse has the next extent written over a file with this content.
func (d *filled) reuse(content []byte) {
	d.t.Helper()
	old, err := d.disk.Create("/old")
	if err != nil {
		d.t.Fatal(err)
	}
	if _, err := old.WriteAt(content, 0); err != nil {
		d.t.Fatal(err)
	}
	if err := errors.Join(old.Sync(), old.Close()); err != nil {
		d.t.Fatal(err)
	}
	if !d.pool.Reuse("/old", time.Time{}) {
		d.t.Fatal("the old file is not taken")
	}
}

func (d *filled) add(first int64, n int, epoch int32) {
	d.t.Helper()
	for i := range int64(n) {
		b := batchAt(d.t, first+2*i, epoch, 2, 400, record.None)
		d.place.File.Stage(b)
		d.batches = append(d.batches, b)
	}
	if _, err := d.place.File.Write(false); err != nil {
		d.t.Fatal(err)
	}
	if err := d.place.File.Unsynced().Sync(); err != nil {
		d.t.Fatal(err)
	}
}

func (d *filled) open() {
	d.t.Helper()
	l, err := Open(NewFiles(d.disk, 64), clock.System{}, "/log", small, -1, d.durable, quiet)
	if err != nil {
		d.t.Fatal(err)
	}
	d.l = l
}

// commit appends the next n batches of the extent.
func (d *filled) commit(n int) {
	d.t.Helper()
	for range n {
		b := d.batches[0]
		if err := d.l.AppendPlaced(b, d.place, false); err != nil {
			d.t.Fatal(err)
		}
		d.batches, d.place.Off = d.batches[1:], d.place.Off+int64(len(b))
	}
}

func (d *filled) bytesOf(name string) []byte {
	d.t.Helper()
	b, err := readFile(d.disk, name, 1<<30)
	if err != nil {
		d.t.Fatal(err)
	}
	return b
}

func (d *filled) holds(want []byte) {
	d.t.Helper()
	if got := readAll(d.t, d.l, 0, d.l.EndOffset(), 1<<20); !bytes.Equal(got, want) {
		d.t.Fatalf("the log ends at %d with %d other bytes, want %d", d.l.EndOffset(), len(got), len(want))
	}
}

func TestAnExtentBecomesTheNextSegmentWithoutBeingWrittenAgain(t *testing.T) {
	d := newFilled(t, 0, 10)
	want := bytes.Join(d.batches, nil)
	written := d.disk.Stats().BytesWritten
	d.commit(10)
	if n := d.disk.Stats().BytesWritten - written; n != 0 {
		t.Errorf("%d bytes written", n)
	}
	d.holds(want)
	if err := d.place.File.End(); err != nil {
		t.Fatal(err)
	}
	// What follows goes into the same segment, and then into the next ones.
	more := fill(t, d.l, 100, 1)
	if err := d.disk.Remove(d.place.File.Name()); err != nil {
		t.Fatal(err)
	}
	flush(t, d.l)
	closeLog(t, d.l)
	d.disk.Crash(1)
	d.open()
	defer closeLog(t, d.l)
	if d.holds(append(want, more...)); d.l.Segments() < 3 {
		t.Fatalf("%d segments after a restart", d.l.Segments())
	}
}

// The extent holds batches that are not committed yet, and a follower that catches up appends the
// batches that it fetches. A power cut may keep or lose any of them. A restart must remove
// everything behind the last checkpoint.
func TestNothingBehindTheCheckpointComesBack(t *testing.T) {
	for _, flushed := range []bool{false, true} {
		for seed := range uint64(200) {
			d := newFilled(t, 0, 10)
			want := bytes.Join(d.batches[:6], nil)
			d.commit(6)
			flush(t, d.l)
			if flushed { // the recovery point may be ahead of the partition's checkpoint
				d.commit(2)
				flush(t, d.l)
			}
			d.disk.CrashWith(vfs.KeepUnsynced())
			d.durable = 12
			for cut := range uint64(3) {
				d.open()
				if err := d.l.CutTail(12); err != nil {
					t.Fatal(err)
				}
				if d.holds(want); d.l.Damage() != nil {
					t.Fatalf("seed %d, power cut %d: %v", seed, cut, d.l.Damage())
				}
				if err := d.l.AppendDoubtful(batchAt(t, 12, 3, 2, 300, record.None)); err != nil {
					t.Fatal(err)
				}
				if cut == 1 {
					flush(t, d.l)
				}
				d.disk.CrashWith(vfs.RandomCut(3*seed + cut))
			}
		}
	}
}

// The write-ahead log may still need what is in the extent behind the segment's end.
func TestNoSegmentWritesToAnExtentThatHasNotEnded(t *testing.T) {
	for name, other := range map[string]func(l *Log) error{
		"append":  func(l *Log) error { return l.AppendDoubtful(batchAt(t, 12, 2, 3, 100, record.None)) },
		"rebuild": func(l *Log) error { r, err := l.Rebuild(3, 4); r.Abort(); return err },
		"roll":    func(l *Log) error { _, err := l.RollOld(time.Now().Add(time.Hour), Config{SegmentAge: 1}); return err },
	} {
		t.Run(name, func(t *testing.T) {
			d := newFilled(t, 0, 10)
			all := d.bytesOf(d.place.File.Name())
			want := bytes.Join(d.batches[:6], nil)
			d.commit(6)
			if err := other(d.l); err != nil {
				t.Fatal(err)
			}
			if name != "append" {
				d.commit(4) // if the segment has a file of its own, they are written there again
				want = all
			}
			if !bytes.Equal(d.bytesOf(d.place.File.Name()), all) {
				t.Error("the extent has changed")
			}
			if got := readAll(t, d.l, 0, d.l.EndOffset(), 1<<20); !bytes.HasPrefix(got, want) {
				t.Error("other bytes")
			}
			flush(t, d.l)
			closeLog(t, d.l)
		})
	}
}

// A new leader has replaced the last entries of an extent. The new entries are in another extent,
// or in none.
func TestReplacedBatchesLeaveNothingBehind(t *testing.T) {
	d := newFilled(t, 0, 10)
	want := bytes.Join(d.batches[:4], nil)
	d.commit(4)
	if err := errors.Join(d.place.File.End(), d.place.File.Cut(d.place.Off)); err != nil {
		t.Fatal(err)
	}
	d.begin(8, 3, 2)
	want = append(want, bytes.Join(d.batches, nil)...)
	d.commit(3)
	if err := errors.Join(d.place.File.End()); err != nil {
		t.Fatal(err)
	}
	own := batchAt(t, 14, 3, 1, 200, record.None)
	if err := d.l.AppendPlaced(own, extent.Place{}, false); err != nil {
		t.Fatal(err)
	}
	var files []byte
	for _, s := range d.l.segs {
		files = append(files, d.bytesOf(s.log.Path())...)
	}
	if want = append(want, own...); !bytes.Equal(files, want) {
		t.Errorf("the files have %d bytes, want %d", len(files), len(want))
	}
	closeLog(t, d.l)
}

func TestWithoutLinksEverythingIsWritten(t *testing.T) {
	d := newFilled(t, 0, 10)
	d.disk.Inject(vfs.Fault{Ops: vfs.OpLink, Count: -1, Err: syscall.EXDEV})
	want := bytes.Join(d.batches, nil)
	d.commit(10)
	if err := d.disk.Remove(d.place.File.Name()); err != nil {
		t.Fatal(err)
	}
	d.holds(want)
	closeLog(t, d.l)
}

// The extent was written over an old file, and is truncated when it ends. A flush that covers later
// segments must make the new length durable, too: recovery takes the file's length for the
// segment's.
func TestTheEndOfAnExtentIsDurableBeforeWhatFollows(t *testing.T) {
	for seed := range uint64(50) {
		testEndIsDurable(t, seed, false)
		testEndIsDurable(t, seed, true)
	}
}

// testEndIsDurable: killed says that the process is killed after the extent was truncated, before
// the segment is synced again.
func testEndIsDurable(t *testing.T, seed uint64, killed bool) {
	d := newFilled(t, 0, 0)
	d.reuse(bytes.Repeat([]byte{0xAB}, 50_000))
	d.begin(0, 5, 1)
	want := bytes.Join(d.batches, nil)
	d.commit(5)
	flush(t, d.l)
	if err := d.place.File.End(); err != nil {
		t.Fatal(err)
	}
	if d.durable = 10; killed {
		d.disk.Kill()
		d.open()
	}
	d.begin(10, 5, 1)
	want = append(want, bytes.Join(d.batches, nil)...)
	d.commit(5)
	flush(t, d.l)
	d.disk.CrashWith(vfs.RandomCut(seed))
	d.durable = 20
	d.open()
	defer closeLog(t, d.l)
	if d.holds(want); d.l.Damage() != nil || d.l.Size() != int64(len(want)) {
		t.Fatalf("%d bytes, want %d; damage %v", d.l.Size(), len(want), d.l.Damage())
	}
}

// An extent was written over an old file, and was truncated when it ended. The process was killed
// after the next segment had begun. Once a flush covers that segment, the length of the first file
// must be on the disk: recovery does not read the file again.
func TestTheEndOfAnExtentIsDurableAfterAKill(t *testing.T) {
	for seed := range uint64(50) {
		d := newFilled(t, 0, 0)
		d.reuse(bytes.Repeat([]byte{0xAB}, 50_000))
		d.begin(0, 5, 1)
		want := bytes.Join(d.batches, nil)
		d.commit(5)
		flush(t, d.l)
		if err := d.place.File.End(); err != nil {
			t.Fatal(err)
		}
		d.begin(10, 5, 1)
		d.commit(2)
		d.disk.Kill()
		d.start()
		d.durable = 10
		d.open()
		if err := d.l.CutTail(10); err != nil {
			t.Fatal(err)
		}
		d.begin(10, 5, 1)
		want = append(want, bytes.Join(d.batches, nil)...)
		d.commit(5)
		flush(t, d.l)
		d.disk.CrashWith(vfs.RandomCut(seed))
		d.durable = 20
		d.open()
		if d.holds(want); d.l.Damage() != nil || d.l.Size() != int64(len(want)) {
			t.Errorf("seed %d: %d bytes, want %d; damage %v", seed, d.l.Size(), len(want), d.l.Damage())
		}
		closeLog(t, d.l)
	}
}

// An idle log has begun an empty segment before the extent began.
func TestAnExtentTakesThePlaceOfAnEmptySegment(t *testing.T) {
	d := newFilled(t, 2, 5)
	if err := d.l.AppendPlaced(batchAt(t, 0, 1, 2, 400, record.None), extent.Place{}, false); err != nil {
		t.Fatal(err)
	}
	if rolled, err := d.l.RollOld(time.Now().Add(time.Hour), Config{SegmentAge: 1}); err != nil || !rolled {
		t.Fatal(rolled, err)
	}
	flush(t, d.l)
	written := d.disk.Stats().BytesWritten
	d.commit(5)
	if n := d.disk.Stats().BytesWritten - written; n != 0 {
		t.Errorf("%d bytes written", n)
	}
	if err := d.place.File.End(); err != nil {
		t.Fatal(err)
	}
	fill(t, d.l, 3, 1)
	if d.l.Segments() != 2 {
		t.Errorf("%d segments", d.l.Segments())
	}
	closeLog(t, d.l)
}

func TestAnExtentEndsWhereASegmentWould(t *testing.T) {
	first := batchAt(t, 100, 1, 2, 400, record.None)
	s, err := BeginFilling(first)
	if err != nil {
		t.Fatal(err)
	}
	next := batchAt(t, 102, 1, 2, 400, record.None)
	week := Config{SegmentBytes: 8 << 10, SegmentAge: time.Hour, IndexIntervalBytes: 300}
	for _, c := range []struct {
		what  string
		batch []byte
		size  int64
		cfg   Config
		takes bool
	}{
		{"the next batch", next, int64(len(first)), week, true},
		{"too many bytes", next, 8<<10 - int64(len(next)) + 1, week, false},
		{"exactly full", next, 8<<10 - int64(len(next)), week, true},
		{"too late", batchAt(t, 102+3600*100+10, 1, 1, 100, record.None), 500, week, false},
		{"too many index entries", next, 5000, Config{SegmentBytes: 8 << 10, IndexIntervalBytes: 300, IndexBytes: 120}, false},
		{"half a batch", next[:100], 500, week, false},
	} {
		if got := s.Takes(c.batch, c.size, c.cfg); got != c.takes {
			t.Errorf("%s: %v", c.what, got)
		}
	}
}

// Damage in front of the cut or behind it must not keep the log from being opened. Damage that
// stays is found when it is read.
func TestATailIsCutBehindDamage(t *testing.T) {
	const size, committed = 10, 6 // batches of two records
	for damaged := range size {
		for _, at := range []int{3, record.BatchOverhead + 1} { // the header's offset, or the records
			d := newFilled(t, 0, size)
			want := slices.Clone(d.batches)
			d.commit(size)
			flush(t, d.l)
			closeLog(t, d.l)
			pos := int64(len(bytes.Join(want[:damaged], nil)) + at)
			overwrite(t, d.disk, "/log/"+fileName(0, logExt), pos, []byte{0xa5})
			d.durable = 2 * committed
			d.open()
			if err := d.l.CutTail(2 * committed); err != nil {
				t.Fatalf("batch %d, byte %d: %v", damaged, at, err)
			}
			if end := d.l.EndOffset(); end != 2*committed {
				t.Fatalf("batch %d, byte %d: the end is %d", damaged, at, end)
			}
			more := fill(t, d.l, 3, 2)
			flush(t, d.l)
			closeLog(t, d.l)
			d.open()
			if got := readAll(t, d.l, 2*committed, d.l.EndOffset(), 1<<20); !bytes.Equal(got, more) {
				t.Errorf("batch %d, byte %d: other bytes behind the cut", damaged, at)
			}
			_, err := d.l.ReadChecked(int64(2*damaged), d.l.EndOffset(), 1, nil)
			if hurt := damageOf(err) != nil; hurt != (damaged < committed) {
				t.Errorf("batch %d, byte %d: reading it: %v", damaged, at, err)
			}
			closeLog(t, d.l)
		}
	}
}

// A full disk may refuse both to rename and to remove the extent's temporary name. A later repair
// of that segment must not write to the extent, which the write-ahead log still uses.
func TestARepairDoesNotWriteToAnExtentThatKeptItsTemporaryName(t *testing.T) {
	d := newFilled(t, 0, 5)
	if err := d.l.Reset(0); err != nil { // begins an empty segment
		t.Fatal(err)
	}
	first, want := d.batches[0], d.bytesOf(d.place.File.Name())
	d.disk.Inject(vfs.Fault{Ops: vfs.OpRename | vfs.OpRemove, Match: "*" + tmpExt, Count: 2, Err: syscall.ENOSPC})
	if err := d.l.AppendPlaced(first, d.place, false); !DiskFull(err) {
		t.Fatal(err)
	}
	d.commit(1)
	r, err := d.l.Rebuild(0, 2)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(r.Append(first), r.Commit()); err != nil {
		t.Fatal(err)
	}
	if got := d.bytesOf(d.place.File.Name()); !bytes.Equal(got, want) {
		t.Fatalf("the extent has %d other bytes, want %d", len(got), len(want))
	}
	d.commit(4)
	closeLog(t, d.l)
	d.open()
	d.holds(want)
	if info, err := d.disk.Stat(d.place.File.Name()); err != nil || info.Links != 1 {
		t.Errorf("after a start the extent has %d names: %v", info.Links, err)
	}
}

// The disk fails after the copy of an extent has got the segment's name. Later batches in the
// extent are not in the file of that name, so no flush may call them durable.
func TestAFailedCopyOfAnExtentLosesNoFlushedBatch(t *testing.T) {
	d := newFilled(t, 0, 10)
	d.commit(6)
	d.durable = flush(t, d.l)
	d.disk.Inject(vfs.Fault{Ops: vfs.OpSyncDir})
	if _, err := d.l.Rebuild(3, 4); !errors.Is(err, syscall.EIO) {
		t.Fatal(err)
	}
	if d.l.AppendPlaced(d.batches[0], d.place, false) == nil {
		d.durable = flush(t, d.l)
	}
	d.disk.CrashWith(vfs.KeepUnsynced())
	d.open()
	defer closeLog(t, d.l)
	if lost := d.l.Lost(); len(lost) > 0 {
		t.Errorf("%+v", lost)
	}
}
