package segment

import (
	"errors"
	"slices"
	"syscall"
	"testing"

	"github.com/chronik-go/chronik/internal/long"
	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

// A start cuts a sealed file, and is killed. Its summary or the recovery point must have the sum at
// every moment, because nothing else mends a changed offset, or shows one among gaps.
func TestAKilledCutKeepsTheSum(t *testing.T) {
	t.Run("gaps", func(t *testing.T) { killCuts(t, 100, []int64{0, 5, 6}) })
	t.Run("no gaps", func(t *testing.T) { killCuts(t, 0, []int64{0, 1, 2}) })
}

// killCuts writes three batches at the offsets bases, and kills the cut of the last at every step.
func killCuts(t *testing.T, holes int64, bases []int64) {
	for ops, dead := 0, true; dead; ops++ {
		o, mem := inMemory(t)
		l := o.open()
		err := l.AllowHoles(holes, 0)
		for _, offset := range bases {
			err = errors.Join(err, l.Append(batchAt(t, offset, 1, 1, 80, record.None)))
		}
		sealActive(t, l)
		closeLog(t, l)
		name := l.segs[0].log.Path()
		start := func() {
			l = o.reopen(mem, bases[2])
			err = errors.Join(err, l.CutTail(bases[2]))
			flush(t, l)
		}
		dead = killAfter(mem, ops, start)
		if holes == 0 { // without gaps, a cut does not mend
			start()
			closeLog(t, l)
		}
		err = errors.Join(err, mem.FlipBit(name, 7, 1))
		if start(); err != nil {
			t.Fatal(err)
		}
		scrub(t, l)
		if got := offsets(t, l); !slices.Equal(got, bases[:2]) {
			t.Errorf("killed after %d operations: offsets %v", ops, got)
		}
		closeLog(t, l)
	}
}

// A start cuts and seals a file with gaps. Compaction writes its summary before any flush, and a
// power cut brings the tail back.
func TestARepeatedCutKeepsTheSum(t *testing.T) {
	t.Run("last summary", func(t *testing.T) { repeatCut(t, 6) })
	t.Run("a later summary", func(t *testing.T) { repeatCut(t, 50) })
}

// repeatCut lets the log advance to the offset end between the two cuts.
func repeatCut(t *testing.T, end int64) {
	o, mem := inMemory(t)
	l := o.open()
	err := l.AllowHoles(100, 0)
	for _, offset := range []int64{0, 5, 6} {
		err = errors.Join(err, l.Append(batchAt(t, offset, 1, 1, 80, record.None)))
	}
	closeLog(t, l)
	l = o.reopen(mem, 6)
	err = errors.Join(err, l.CutTail(6), l.Advance(end), l.writeSummaries())
	mem.CrashWith(vfs.LoseUnsynced())
	l = o.reopen(mem, 6)
	err = errors.Join(err, l.CutTail(6))
	flush(t, l)
	if err := errors.Join(err, mem.FlipBit(l.segs[0].log.Path(), 7, 1)); err != nil {
		t.Fatal(err)
	}
	scrub(t, l)
	if got := offsets(t, l); !slices.Equal(got, []int64{0, 5}) {
		t.Errorf("offsets %v", got)
	}
	closeLog(t, l)
}

// cuttable opens a log with one sealed file of the offsets 0, 5 and 6, and a checkpoint at durable.
func cuttable(t *testing.T, durable int64) (opener, *vfs.Mem, *Log) {
	o, mem := inMemory(t)
	l := o.open()
	err := l.AllowHoles(100, 0)
	for _, offset := range []int64{0, 5, 6} {
		err = errors.Join(err, l.Append(batchAt(t, offset, 1, 1, 80, record.None)))
	}
	if err != nil {
		t.Fatal(err)
	}
	sealActive(t, l)
	fill(t, l, 1, 1) // gives the next Close something to flush
	mem.Kill()
	return o, mem, o.reopen(mem, durable)
}

// A full disk interrupts a cut, and the partition closes the log. That must not flush half a cut.
func TestAFailedCutKeepsTheSum(t *testing.T) {
	for skip, failed := 0, true; failed; skip++ {
		o, mem, l := cuttable(t, 6)
		full := mem.Inject(vfs.Fault{Ops: vfs.OpCreate | vfs.OpWrite, Skip: skip, Count: -1, Err: syscall.ENOSPC})
		failed = l.CutTail(6) != nil
		full.Remove()
		_ = l.Close()
		l = o.reopen(mem, 6)
		if err := errors.Join(l.CutTail(6), mem.FlipBit(l.segs[0].log.Path(), 7, 1)); err != nil {
			t.Fatal(err)
		}
		scrub(t, l)
		if got := offsets(t, l); !slices.Equal(got, []int64{0, 5}) {
			t.Errorf("full after %d operations: offsets %v", skip, got)
		}
		closeLog(t, l)
	}
}

// On a full disk a cut only appends to the summaries. The entry of the removed batches must leave
// the file later, or it refutes their successors once the file has lost its end.
func TestACutOnAFullDiskLeavesNoStaleSum(t *testing.T) {
	o, mem, l := cuttable(t, 0)
	name := l.file(summaryFile)
	before, err := vfs.ReadFile(mem, name, 1<<20)
	full := mem.Inject(vfs.Fault{Ops: vfs.OpCreate, Match: summaryFile + tmpExt, Count: -1, Err: syscall.ENOSPC})
	err = errors.Join(err, l.CutTail(0))
	full.Remove()
	for _, offset := range []int64{0, 5, 6} {
		err = errors.Join(err, l.Append(batchAt(t, offset, 2, 1, 80, record.None)))
	}
	sealActive(t, l)
	closeLog(t, l)
	after, readErr := vfs.ReadFile(mem, name, 1<<20)
	if err := errors.Join(err, readErr, vfs.WriteFileAtomic(mem, name, after[:len(before)])); err != nil {
		t.Fatal(err)
	}
	l = o.reopen(mem, 7)
	if lost := scrub(t, l).Lost; len(lost) > 0 {
		t.Errorf("lost %+v", lost)
	}
	closeLog(t, l)
}

// A start is killed before it has synced the recovery point with the new sum. The next one must not
// drop the summary while a power cut can still bring the old point back.
func TestACutKilledTwiceKeepsTheSum(t *testing.T) {
	long.OneThread(t)
	for first, dead := 0, true; dead; first++ {
		for second, again := 0, true; again; second++ {
			o, mem, l := cuttable(t, 6)
			var err error
			start := func() {
				l = o.reopen(mem, 6)
				err = errors.Join(err, l.CutTail(6))
			}
			dead, again = killAfter(mem, first, start), killAfter(mem, second, start)
			mem.CrashWith(vfs.LoseUnsynced())
			start()
			if err := errors.Join(err, mem.FlipBit(l.segs[0].log.Path(), 7, 1)); err != nil {
				t.Fatal(err)
			}
			scrub(t, l)
			if got := offsets(t, l); !slices.Equal(got, []int64{0, 5}) {
				t.Errorf("killed after %d and %d operations: offsets %v", first, second, got)
			}
			closeLog(t, l)
		}
	}
}
