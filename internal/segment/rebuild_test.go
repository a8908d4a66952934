package segment

import (
	"math"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/long"
	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

// compactedRebuild returns a log in a directory of its own whose segments hold the batches at old,
// as after a compaction.
func compactedRebuild(t *testing.T, mem *vfs.Mem, old ...int64) (opener, *Log) {
	t.Helper()
	o := opener{t: t, fs: mem, dir: "/data/t-0", cfg: Config{SegmentBytes: 1 << 10, SegmentAge: math.MaxInt64}, start: 0}
	l := o.open()
	if err := l.AllowHoles(old[len(old)-1], 0); err != nil {
		t.Fatal(err)
	}
	for _, at := range old {
		if err := l.Append(batchAt(t, at, 1, 1, 80, record.None)); err != nil {
			t.Fatal(err)
		}
	}
	sealActive(t, l)
	flush(t, l)
	return o, l
}

// rebuildWith replaces all segments that hold offsets below 101 by these batches.
func rebuildWith(t *testing.T, l *Log, batches ...[]byte) error {
	t.Helper()
	r, err := l.Rebuild(0, 101)
	if err != nil {
		return err
	}
	defer r.Abort()
	for _, b := range batches {
		if err := r.Append(b); err != nil {
			return err
		}
	}
	return r.Commit()
}

func batchesAt(t *testing.T, offsets ...int64) (batches [][]byte) {
	for _, at := range offsets {
		batches = append(batches, batchAt(t, at, 1, 1, 80, record.None))
	}
	return batches
}

// Several segments are replaced by those of a replica that has compacted less. Whenever the power
// fails, the log holds all of the old batches or all of the new ones. A mixture could lack
// tombstones.
func TestRebuiltSegmentsReplaceTheOldOnesAtOnce(t *testing.T) {
	long.OneThread(t)
	mem := vfs.NewMem(1)
	old := []int64{0, 10, 11, 12, 13, 14, 15, 40, 41, 42, 43, 44, 45, 46, 47, 90, 100}
	o, l := compactedRebuild(t, mem, old...)
	defer closeLog(t, l)
	var all []int64
	for at := range int64(101) {
		all = append(all, at)
	}
	found := map[int]int{}
	mem.SetHook(func(op vfs.Op, name string, _ time.Duration) {
		for seed := range uint64(4) {
			after, err := Open(NewFiles(mem.CrashClone(seed), 64), clock.System{}, o.dir, o.cfg, 0, 101, quiet)
			if err != nil {
				t.Fatal(err)
			}
			got := offsetsOf(t, after)
			if !slices.Equal(got, old) && !slices.Equal(got, all) {
				t.Errorf("cut before %v %s: batches at %v", op, name, got)
			}
			found[len(got)]++
			closeLog(t, after)
		}
	})
	err := rebuildWith(t, l, batchesAt(t, all...)...)
	mem.SetHook(nil)
	if err != nil || found[len(old)] < 10 || found[len(all)] < 10 {
		t.Fatalf("%v, %v", found, err)
	}
	wantOffsets(t, l, all...)
	if l.Segments() < 10 {
		t.Errorf("%d segments: the batches have fitted into few files", l.Segments())
	}
}

// The disk fails at some moment of the replacement, and the node starts again. Then, too, the log
// holds all of the old batches or all of the new ones.
func TestADiskThatFailsDuringARebuildCostsNothing(t *testing.T) {
	old := []int64{0, 10, 11, 12, 13, 14, 15, 40, 41, 42, 43, 44, 45, 46, 47, 90, 100}
	var all []int64
	for at := range int64(101) {
		all = append(all, at)
	}
	for n := range 150 {
		mem := vfs.NewMem(1)
		o, l := compactedRebuild(t, mem, old...)
		fault := mem.Inject(vfs.Fault{Ops: vfs.OpChanges, Match: "*", Skip: n, Count: 1, Err: syscall.EIO})
		err := rebuildWith(t, l, batchesAt(t, all...)...)
		fault.Remove()
		_ = l.Close() // fails if the log has failed
		after, operr := Open(NewFiles(mem, 64), clock.System{}, o.dir, o.cfg, 0, 101, quiet)
		if operr != nil {
			t.Fatal(operr)
		}
		if got := offsetsOf(t, after); !slices.Equal(got, old) && !slices.Equal(got, all) {
			t.Errorf("operation %d fails: batches at %v, %v", n, got, err)
		}
		closeLog(t, after)
	}
}

func offsetsOf(t *testing.T, l *Log) (offsets []int64) {
	t.Helper()
	for at := l.StartOffset(); at < l.EndOffset(); {
		b, next, err := l.ReadNext(at, l.EndOffset(), 1, false, nil)
		if err != nil {
			t.Fatalf("at %d: %v", at, err)
		}
		if h, err := record.ParseHeader(b); err == nil {
			offsets = append(offsets, h.BaseOffset)
		}
		at = next
	}
	return offsets
}

// The batches of a compacted segment lie so far apart that the offsets of one file can't reach from
// the first to the last. None of them may be taken for one that compaction has removed.
func TestBatchesFarApartAreRebuilt(t *testing.T) {
	o := opener{t: t, fs: vfs.NewMem(1), dir: "/data/t-0", cfg: Config{SegmentAge: math.MaxInt64}, start: 0}
	l := o.open()
	defer closeLog(t, l)
	const far, last = math.MaxInt32 + 10, 3 * math.MaxInt32
	if err := l.AllowHoles(last+1, 0); err != nil {
		t.Fatal(err)
	}
	batches := batchesAt(t, 0, far, last)
	for _, b := range batches {
		if err := l.Append(b); err != nil {
			t.Fatal(err)
		}
	}
	sealActive(t, l)
	r, err := l.Rebuild(0, last+1)
	for _, b := range batches {
		if err == nil {
			err = r.Append(b)
		}
	}
	if err == nil {
		err = r.Commit()
	}
	if err != nil {
		t.Fatal(err)
	}
	wantOffsets(t, l, 0, far, last)
}

// A marker that aborts a transaction is in the last of several new files. Readers of committed
// records must be told of the transaction.
func TestAMarkerInARebuiltSegmentCounts(t *testing.T) {
	_, l := compactedRebuild(t, vfs.NewMem(1), 0, 40, 41, 100)
	defer closeLog(t, l)
	all := batchesAt(t, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 40)
	if err := rebuildWith(t, l, append(append(all, markerAt(t, 41, 7, 40, false)), batchesAt(t, 100)...)...); err != nil {
		t.Fatal(err)
	}
	if all, err := l.Aborted(40, 101); err != nil || len(all) != 1 || all[0].Last != 41 || l.Segments() < 3 {
		t.Errorf("aborted: %+v, %v, %d segments", all, err, l.Segments())
	}
}

// The disk is full when rebuilt segments get their names. The next attempt gets other batches,
// which fit into one file. After a restart every batch must be there once.
func TestARebuildThatAFullDiskHasStoppedLeavesNothingBehind(t *testing.T) {
	mem := vfs.NewMem(1)
	kept := []int64{0, 40, 41, 90, 100}
	o, l := compactedRebuild(t, mem, kept...)
	var all []int64
	for at := range int64(101) {
		all = append(all, at)
	}
	full := mem.Inject(vfs.Fault{Ops: vfs.OpRename, Match: fileName(0, logExt) + tmpExt, Count: -1, Err: syscall.ENOSPC})
	if err := rebuildWith(t, l, batchesAt(t, all...)...); !DiskFull(err) {
		t.Fatal(err)
	}
	full.Remove()
	if err := rebuildWith(t, l, batchesAt(t, kept...)...); err != nil {
		t.Fatal(err)
	}
	flush(t, l)
	wantOffsets(t, l, kept...)
	segments := l.Segments()
	closeLog(t, l)
	l = o.open()
	defer closeLog(t, l)
	if l.Segments() != segments {
		t.Errorf("%d segments after a restart, want %d", l.Segments(), segments)
	}
	wantOffsets(t, l, kept...)
}

// The first batch behind a rebuilt segment is damaged, its leader epoch too. That epoch must not
// count: all later batches would seem to be damaged, and would be fetched again without end.
func TestTheEpochOfADamagedBatchDoesNotCount(t *testing.T) {
	mem := vfs.NewMem(1)
	o := opener{t: t, fs: mem, dir: "/data/t-0", cfg: Config{SegmentBytes: 1 << 20, SegmentAge: math.MaxInt64}, start: 0}
	l := o.open()
	defer closeLog(t, l)
	for at := range int64(3) {
		if err := l.Append(batchAt(t, at, 1, 1, 80, record.None)); err != nil {
			t.Fatal(err)
		}
		sealActive(t, l)
	}
	flush(t, l)
	for _, at := range []int64{12, record.BatchOverhead + 3} { // the leader epoch, and a record
		if err := mem.FlipBit(l.file(fileName(1, logExt)), at, 3); err != nil {
			t.Fatal(err)
		}
	}
	r, err := l.Rebuild(0, 1)
	if err == nil {
		err = r.Append(batchAt(t, 0, 1, 1, 80, record.None))
	}
	if err == nil {
		err = r.Commit()
	}
	if last, _ := l.EpochEnd(math.MaxInt32); err != nil || last != 1 {
		t.Errorf("the last leader epoch is %d, %v", last, err)
	}
}
