package segment

import (
	"bytes"
	"errors"
	"path/filepath"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/long"
	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

// killedWithTail returns a log of 100 large batches that was opened after kill -9. A batch has one
// record. The last batch lies behind the recovery point.
func killedWithTail(t *testing.T) (*Log, *faulty, opener) {
	mem := vfs.NewMem(1)
	mem.SetNow(func() time.Time { return time.UnixMilli(t0).Add(time.Hour) })
	disk := &faulty{FS: mem}
	cfg := Config{SegmentBytes: 1 << 30, IndexIntervalBytes: 4096}
	o := opener{t: t, fs: disk, dir: "/data/t-0", cfg: cfg, start: -1}
	l := o.open()
	for i := range int64(100) {
		if i == 99 {
			flush(t, l)
		}
		if err := l.Append(batchAt(t, i, 1, 1, 200<<10, record.None)); err != nil {
			t.Fatal(err)
		}
	}
	mem.Kill()
	l = o.open()
	t.Cleanup(func() { closeLog(t, l) })
	return l, disk, o
}

// After a crash each busy partition has a tail. The start must not read all their last segments.
func TestCutTailReadsLittle(t *testing.T) {
	long.OneThread(t)
	l, disk, _ := killedWithTail(t)
	disk.readBytes.Store(0)
	if err := l.CutTail(99); err != nil || l.EndOffset() != 99 {
		t.Fatalf("the log ends at %d, %v", l.EndOffset(), err)
	}
	if n := disk.readBytes.Load(); n > l.Size()/5 {
		t.Errorf("%d bytes read of %d", n, l.Size())
	}
}

// Retention would delete the newest batch too early by a changed time in its header.
func TestCutTailTakesNoChangedTime(t *testing.T) {
	l, _, o := killedWithTail(t)
	s := l.segs[0]
	pos, _, err := l.floorPos(s, 98)
	if err != nil {
		t.Fatal(err)
	}
	h, err := headerAt(&s.log, pos)
	if err != nil || h.BaseOffset != 98 {
		t.Fatalf("the batch at %d, %v", h.BaseOffset, err)
	}
	overwrite(t, o.fs, filepath.Join(o.dir, fileName(0, logExt)), pos+27, make([]byte, 16)) // both times
	if err := l.CutTail(99); err != nil || s.indexer.maxTs < h.MaxTimestamp {
		t.Errorf("the largest time is %d, the batch had %d, %v", s.indexer.maxTs, h.MaxTimestamp, err)
	}
}

// A file loses all batches behind the checkpoint, and other ones take their place. No later start
// may believe the old recovery point, even if the start that replaced it was killed.
func TestARecoveryPointBehindTheEndIsReplaced(t *testing.T) {
	// The point's sum would refute batches of the same size. Its position would cut larger ones.
	for size, saved := range map[int]int64{100: 5, 250: 10} {
		for ops, dead := 0, true; dead; ops++ {
			mem := vfs.NewMem(1)
			g := &gapped{t: t, disk: mem}
			o := opener{t: t, dir: "/data/t-0", cfg: Config{IndexIntervalBytes: 1}}
			run := func(from, to int64, epoch int32, size int) {
				mem.Kill()
				g.Log = o.reopen(mem, from)
				g.must(errors.Join(g.CutTail(from), g.AllowHoles(1, 0)))
				for i := from; i < to; i++ {
					g.must(g.Append(batchAt(t, i, epoch, 1, size, record.None)))
				}
			}
			run(0, 10, 1, 100)
			closeLog(t, g.Log)
			truncate(t, mem, g.file(fileName(0, logExt)), g.segs[0].size/2)
			dead = killAfter(mem, ops, func() { run(5, 5, 1, size) })
			if run(5, 10, 2, size); saved == 10 {
				closeLog(t, g.Log)
				mem.CrashWith(vfs.LoseUnsynced())
			}
			run(saved, 11, 2, size)
			flush(t, g.Log)
			if lost := append(scrub(t, g.Log).Lost, g.Lost()...); len(lost) > 0 {
				t.Fatalf("size %d, killed after %d operations: lost %+v", size, ops, lost)
			}
			closeLog(t, g.Log)
		}
	}
}

// After a restart each partition is flushed once, for the checkpoint behind its election.
func TestAnIdleLogIsNotSyncedAfterARestart(t *testing.T) {
	x := newOneSegment(t, 0, batchesAt(t, 0, 1)...)
	if err := x.l.Append(batchesAt(t, 2)[0]); err != nil {
		t.Fatal(err)
	}
	closeLog(t, x.l)
	before := x.mem.Stats()
	x.l = x.open()
	if err := x.l.CutTail(3); err != nil {
		t.Fatal(err)
	}
	flush(t, x.l)
	if now := x.mem.Stats(); now.Syncs != before.Syncs || now.DirSyncs != before.DirSyncs {
		t.Errorf("%d syncs of files, %d of directories", now.Syncs-before.Syncs, now.DirSyncs-before.DirSyncs)
	}
}

// A sealed file loses its end, and later files lie behind the checkpoint. One of the next starts is
// killed. The batches that are appended and flushed afterwards must survive a power cut.
func TestAStartThatCutsBehindAShortFileMayBeKilled(t *testing.T) {
	size := len(batchAt(t, 0, 1, 1, 100, record.None))
	t.Run("behind the checkpoint", func(t *testing.T) { killStartBehindShortFile(t, 5*size+size/2, 1, 0) })
	// Nothing may be appended to the file, although the recovery point says that it is complete.
	t.Run("below the checkpoint", func(t *testing.T) { killStartBehindShortFile(t, 3*size, 0, 5) })
}

// killStartBehindShortFile leaves size bytes of the first file. The killed start follows so many
// whole ones. No batch from the offset sound on may be lost.
func killStartBehindShortFile(t *testing.T, size, starts int, sound int64) {
	const checkpoint, end = 5, 10
	for ops, dead := 0, true; dead; ops++ {
		mem := vfs.NewMem(1)
		o := opener{t: t, dir: "/data/t-0", cfg: Config{SegmentBytes: 1200, IndexIntervalBytes: 1}}
		run := func(from, to int64) *Log {
			mem.Kill()
			l := o.reopen(mem, from)
			err := l.CutTail(from)
			for i := from; i < to && err == nil; i++ {
				err = l.Append(batchAt(t, i, 1, 1, 100, record.None))
			}
			if err != nil {
				t.Fatal(err)
			}
			return l
		}
		l := run(0, end)
		closeLog(t, l)
		truncate(t, mem, l.file(fileName(0, logExt)), int64(size))
		for range starts {
			run(checkpoint, end)
		}
		dead = killAfter(mem, ops, func() { run(checkpoint, checkpoint) })
		flush(t, run(checkpoint, end))
		mem.CrashWith(vfs.LoseUnsynced())
		l = run(end, end)
		for _, x := range append(scrub(t, l).Lost, l.Lost()...) {
			if x.To > sound {
				t.Fatalf("killed after %d operations: lost %+v", ops, x)
			}
		}
		closeLog(t, l)
	}
}

// A start finds a file short, and names its end in the recovery point. The file is restored before
// a later flush. No start may cut it at that point, and no sum of the short file may refute it.
func TestAFileIsRestoredBehindItsRecoveryPoint(t *testing.T) {
	const checkpoint = 5
	size := int64(len(batchAt(t, 0, 1, 1, 100, record.None)))
	for name, c := range map[string]struct {
		left, holes int64
		counted     bool // the scrubber reads the short file, and a flush follows
		again       bool // a second start comes before that
	}{
		"within a batch":      {left: 3*size + size/2},
		"among gaps":          {left: 3 * size, holes: checkpoint},
		"among gaps, counted": {left: 3 * size, holes: checkpoint, counted: true},
		"among gaps, again":   {left: 3 * size, holes: checkpoint, counted: true, again: true},
	} {
		t.Run(name, func(t *testing.T) {
			mem := vfs.NewMem(1)
			g := &gapped{t: t, disk: mem}
			o := opener{t: t, dir: "/data/t-0", cfg: Config{SegmentBytes: 1200, IndexIntervalBytes: 1}}
			start := func(end int64) {
				mem.Kill()
				g.Log = o.reopen(mem, end)
				g.must(g.CutTail(end))
			}
			start(0)
			g.must(g.AllowHoles(c.holes, 0))
			for i := range int64(10) {
				g.must(g.Append(batchAt(t, i, 1, 1, 100, record.None)))
			}
			closeLog(t, g.Log)
			name := g.file(fileName(0, logExt))
			backup, err := vfs.ReadFile(mem, name, 1<<20)
			g.must(err)
			truncate(t, mem, name, c.left)
			if c.again {
				start(checkpoint)
			}
			if start(checkpoint); c.counted {
				scrub(t, g.Log)
				closeLog(t, g.Log)
			}
			g.must(vfs.WriteFileAtomic(mem, name, backup))
			for range 2 {
				start(checkpoint)
				g.must(AdoptRestored(g.Log, func(int64, int64) bool { return true }))
			}
			defer closeLog(t, g.Log)
			b, err := g.ReadRetained(0, checkpoint, 1<<20, nil)
			if err != nil || int64(len(b)) != checkpoint*size || len(g.Lost()) > 0 {
				t.Errorf("%d of %d bytes, %v; lost %+v", len(b), checkpoint*size, err, g.Lost())
			}
		})
	}
}

// A power cut in the first flush leaves the epochs and no segment. Other batches get the offsets.
func TestTheEpochsOfALostTailAreForgotten(t *testing.T) {
	mem := vfs.NewMem(1)
	o := opener{t: t, dir: "/data/t-0"}
	for run, epochs := range [][]int32{{1, 2}, {3, 3}} {
		l := o.reopen(mem, 0)
		err := l.CutTail(0)
		for i, epoch := range epochs {
			err = errors.Join(err, l.Append(batchAt(t, int64(i), epoch, 1, 100, record.None)))
		}
		flush(t, l)
		if lost := scrub(t, l).Lost; err != nil || len(lost) > 0 {
			t.Errorf("run %d: %v, lost %+v", run, err, lost)
		}
		mem.Kill()
		if err := errors.Join(mem.Remove(l.file(fileName(0, logExt))), mem.Remove(l.file(pointFile))); err != nil {
			t.Fatal(err)
		}
	}
}

// The epochs are read from the batches. A restored file goes on behind the next one's base, with
// batches that were never committed.
func TestTheEpochsOfAnOverlapDoNotCount(t *testing.T) {
	for _, lost := range [][]string{{epochFile}, {epochFile, pointFile}} {
		mem := vfs.NewMem(1)
		o := opener{t: t, dir: "/data/t-0"}
		g := &gapped{t: t, disk: mem, Log: o.reopen(mem, 0)}
		for i, epoch := range []int32{1, 1, 2} {
			g.must(g.Append(batchAt(t, int64(i), epoch, 1, 100, record.None)))
		}
		closeLog(t, g.Log)
		name := g.file(fileName(0, logExt))
		backup, err := vfs.ReadFile(mem, name, 1<<20)
		g.must(errors.Join(err, mem.Remove(name)))
		g.Log = o.reopen(mem, 1)
		g.must(g.Append(batchAt(t, 1, 3, 1, 100, record.None)))
		closeLog(t, g.Log)
		g.must(vfs.WriteFileAtomic(mem, name, backup))
		for _, name := range lost {
			g.must(mem.Remove(g.file(name)))
		}
		g.Log = o.reopen(mem, 2)
		if _, err := g.ReadRetained(1, 2, 1<<20, nil); err != nil {
			t.Errorf("without %s: %v", lost, err)
		}
		closeLog(t, g.Log)
	}
}

// A start has written a lost file's batches into the file before it, from the Raft log. The
// operator restores the lost file all the same. No summary and no mark tells of the overlap.
func TestAFileIsRestoredWhoseBatchesTheActiveOneHas(t *testing.T) {
	mem := vfs.NewMem(1)
	o := opener{t: t, dir: "/data/t-0"}
	g := &gapped{t: t, disk: mem, Log: o.reopen(mem, 0)}
	var batches [][]byte
	for i := range int64(4) {
		batches = append(batches, batchAt(t, i, 1, 1, 100, record.None))
		g.must(g.Append(batches[i]))
	}
	flush(t, g.Log)
	closeLog(t, g.Log)
	g.must(vfs.WriteFileAtomic(mem, g.file(fileName(2, logExt)), bytes.Join(batches[2:], nil)))
	for start := range 2 {
		l := o.reopen(mem, 4)
		g.must(AdoptRestored(l, func(int64, int64) bool { return false }))
		flush(t, l)
		if lost := scrub(t, l).Lost; len(lost) > 0 {
			t.Errorf("start %d: lost %+v", start, lost)
		}
		if !bytes.Equal(readAll(t, l, 0, 4, 1<<20), bytes.Join(batches, nil)) {
			t.Errorf("start %d: the batches differ", start)
		}
		closeLog(t, l)
	}
}
