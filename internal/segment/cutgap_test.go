package segment

import (
	"bytes"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/long"
	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

// A follower fetches missing batches from a compacted log, and stops before they are installed. Its
// last checkpoint ends in front of a gap, and the next segment begins behind the gap. After the
// restart the follower gets from the Raft log the batches that the other log no longer had, and
// later ones.
func TestWhatFollowsATailThatBeganBehindAGapSurvives(t *testing.T) {
	for _, clean := range []bool{false, true} {
		disk := vfs.NewMem(1)
		reopen := func(durable int64) *Log {
			t.Helper()
			l, err := Open(NewFiles(disk, 64), clock.System{}, "/log", Config{SegmentBytes: 1 << 20, IndexIntervalBytes: 4096}, 0, durable, quiet)
			if err != nil {
				t.Fatal(err)
			}
			return l
		}
		l := reopen(0)
		want := bytes.Clone(fill(t, l, 10, 1))
		flush(t, l)
		end := l.EndOffset() // of the last checkpoint
		if err := l.AllowHoles(end+100, 0); err != nil {
			t.Fatal(err)
		}
		if err := l.Advance(end + 100); err != nil {
			t.Fatal(err)
		}
		if err := l.Append(batchAt(t, end+100, 1, 2, 400, record.None)); err != nil {
			t.Fatal(err)
		}
		flush(t, l)
		if clean {
			closeLog(t, l)
		}
		disk.Crash(1)

		l = reopen(end)
		if err := l.CutTail(end); err != nil {
			t.Fatal(err)
		}
		if l.EndOffset() != end {
			t.Fatalf("the log ends at %d, not at %d", l.EndOffset(), end)
		}
		for i := range int64(60) {
			b := batchAt(t, end+2*i, 1, 2, 400, record.None)
			if err := l.Append(b); err != nil {
				t.Fatal(err)
			}
			want = append(want, b...)
		}
		from := end + 100
		if b, err := l.ReadChecked(from, l.EndOffset(), 1<<20, nil); err != nil || len(b) == 0 {
			t.Errorf("clean %v: the records from %d on can't be read: %d bytes, %v", clean, from, len(b), err)
		}
		flush(t, l)
		end = l.EndOffset()
		closeLog(t, l)
		disk.Crash(1)
		l = reopen(end)
		if l.EndOffset() != end || l.Damage() != nil {
			t.Errorf("clean %v: after another restart the log ends at %d, want %d; damage: %v", clean, l.EndOffset(), end, l.Damage())
		} else if got := readAll(t, l, 0, end, 1<<20); !bytes.Equal(got, want) {
			t.Errorf("clean %v: after another restart %d bytes are read back, want %d", clean, len(got), len(want))
		}
		closeLog(t, l)
	}
}

// A follower has fetched records from a compacted log, and stopped before they were installed. They
// begin a segment, and the disk has damaged the first one. The next start cuts off all of them.
// Records that are written there later must stay when the older records are deleted.
func TestWhatReplacesADamagedTailIsNotDeletedWithOlderRecords(t *testing.T) {
	disk := vfs.NewMem(1)
	reopen := func(durable int64) *Log {
		t.Helper()
		l, err := Open(NewFiles(disk, 64), clock.System{}, "/log", small, 0, durable, quiet)
		if err != nil {
			t.Fatal(err)
		}
		return l
	}
	l := reopen(0)
	fill(t, l, 5, 1)
	if _, err := l.roll(); err != nil {
		t.Fatal(err)
	}
	end := l.EndOffset() // of the last checkpoint
	start := end
	if err := l.AllowHoles(end+100, 0); err != nil {
		t.Fatal(err)
	}
	fill(t, l, 3, 1)
	flush(t, l)
	closeLog(t, l)
	f, err := disk.OpenReadWrite("/log/" + fileName(end, logExt))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt([]byte{0xFF}, 16); err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}

	l = reopen(end)
	if err := l.CutTail(end); err != nil {
		t.Fatal(err)
	}
	want := fill(t, l, 6, 2)
	end = l.EndOffset()
	flush(t, l)
	l.SetStartOffset(start)
	if err := l.RemoveOld(); err != nil {
		t.Fatal(err)
	}
	closeLog(t, l)
	l = reopen(end)
	defer closeLog(t, l)
	if l.EndOffset() != end || l.Damage() != nil {
		t.Fatalf("after a restart the log ends at %d, want %d; damage: %v", l.EndOffset(), end, l.Damage())
	}
	if got := readAll(t, l, start, end, 1<<20); !bytes.Equal(got, want) {
		t.Errorf("after a restart %d bytes are read back, want %d", len(got), len(want))
	}
}

// After an interrupted catch-up from a compacted log, a start removes the segments behind the
// checkpoint. A power cut undoes a part of that: the last segment, which is empty, is back, and the
// one before it is not. The next start must not take the empty segment for the end of the log.
// Otherwise the partition takes the records in between for compacted away, and skips them when the
// Raft log brings them (partition.compare).
func TestAnEmptySegmentThatComesBackHidesNoRecords(t *testing.T) {
	disk := vfs.NewMem(1)
	reopen := func(durable int64) *Log {
		t.Helper()
		l, err := Open(NewFiles(disk, 64), clock.System{}, "/log", small, 0, durable, quiet)
		if err != nil {
			t.Fatal(err)
		}
		if err := l.CutTail(durable); err != nil {
			t.Fatal(err)
		}
		return l
	}
	l := reopen(0)
	fill(t, l, 5, 1)
	flush(t, l)
	end := l.EndOffset()
	if err := l.AllowHoles(end+40, 0); err != nil {
		t.Fatal(err)
	}
	for _, to := range []int64{end + 20, end + 40} {
		if err := l.Append(batchAt(t, to-10, 1, 2, 400, record.None)); err != nil {
			t.Fatal(err)
		}
		if err := l.Advance(to); err != nil {
			t.Fatal(err)
		}
	}
	flush(t, l)
	disk.CrashWith(vfs.LoseUnsynced())

	end += 4 // the next checkpoint: the partition has applied two batches that the other replica had compacted away
	reopen(end)
	for seed := range uint64(100) {
		before := disk
		disk = disk.CrashClone(seed)
		names, err := disk.List("/log")
		if err != nil {
			t.Fatal(err)
		}
		l = reopen(end)
		if l.EndOffset() != end {
			t.Fatalf("power cut %d: the log ends at %d, the checkpoint at %d, and these files were there: %v", seed, l.EndOffset(), end, names)
		}
		closeLog(t, l)
		disk = before
	}
}

// A compacted log, or one that was filled from a compacted one, is cut at the last checkpoint. Then
// the power fails again before a flush. The removed batches must not come back: nothing would
// remove them later, and compaction would take them for damage.
func TestWhatWasCutOffACompactedLogDoesNotComeBack(t *testing.T) {
	for seed := range uint64(50) {
		d := newFilled(t, 0, 0)
		if err := d.l.AllowHoles(100, 0); err != nil {
			t.Fatal(err)
		}
		var all [][]byte
		for i := range int64(10) {
			all = append(all, batchAt(t, 2*i, 1, 2, 400, record.None))
			if err := d.l.Append(all[i]); err != nil {
				t.Fatal(err)
			}
		}
		flush(t, d.l)
		d.disk.CrashWith(vfs.KeepUnsynced())
		d.durable = 12 // the checkpoint is older than the last flush
		for cut := range uint64(2) {
			d.open()
			if err := d.l.CutTail(12); err != nil {
				t.Fatal(err)
			}
			d.disk.CrashWith(vfs.RandomCut(2*seed + cut))
		}
		d.open()
		if err := d.l.CutTail(12); err != nil {
			t.Fatal(err)
		}
		want := bytes.Join(all[:6], nil)
		if d.holds(want); d.l.Size() != int64(len(want)) {
			t.Errorf("seed %d: the files have %d bytes, want %d", seed, d.l.Size(), len(want))
		}
		closeLog(t, d.l)
	}
}

// A replica fetches missing batches from a log that is compacted at its beginning only. Its
// checkpoint ends in a gap, and segments without gaps follow. A start cuts off these segments, and
// the power fails at any moment of that. The next start must not take the gap for lost records.
func TestAPowerCutWhileATailIsCutOffBehindAGapIsNoDamage(t *testing.T) {
	long.OneThread(t)
	for name, first := range map[string]vfs.PowerCut{"old recovery point": vfs.LoseUnsynced(), "new recovery point": vfs.KeepUnsynced()} {
		t.Run(name, func(t *testing.T) {
			d := newFilled(t, 0, 0)
			want := fill(t, d.l, 5, 1)
			flush(t, d.l)
			end := d.l.EndOffset()
			if err := d.l.AllowHoles(end+10, 0); err != nil {
				t.Fatal(err)
			}
			for at := end + 10; d.l.Segments() < 3; at += 2 {
				if err := d.l.Append(batchAt(t, at, 1, 2, 400, record.None)); err != nil {
					t.Fatal(err)
				}
			}
			flush(t, d.l)
			d.disk.CrashWith(first)
			d.durable = end + 4 // the partition has applied two batches that the other replica had compacted away
			d.open()
			var cuts []*vfs.Mem
			d.disk.SetHook(func(vfs.Op, string, time.Duration) {
				for range 10 {
					cuts = append(cuts, d.disk.CrashClone(uint64(len(cuts))))
				}
			})
			if err := d.l.CutTail(d.durable); err != nil {
				t.Fatal(err)
			}
			for i, cut := range cuts {
				d.disk = cut
				d.open()
				if err := d.l.CutTail(d.durable); err != nil || d.l.Damage() != nil || d.l.EndOffset() != d.durable {
					t.Fatalf("power cut %d: the log ends at %d, want %d; damage: %v, %v", i, d.l.EndOffset(), d.durable, d.l.Damage(), err)
				}
				d.holds(want)
				closeLog(t, d.l)
			}
		})
	}
}
