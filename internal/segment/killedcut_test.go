package segment

import (
	"errors"
	"slices"
	"testing"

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
		seal(t, l)
		closeLog(t, l)
		name := l.segs[0].log.path()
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
	o, mem := inMemory(t)
	l := o.open()
	err := l.AllowHoles(100, 0)
	for _, offset := range []int64{0, 5, 6} {
		err = errors.Join(err, l.Append(batchAt(t, offset, 1, 1, 80, record.None)))
	}
	closeLog(t, l)
	l = o.reopen(mem, 6)
	err = errors.Join(err, l.CutTail(6), l.writeSummaries())
	mem.CrashWith(vfs.LoseUnsynced())
	l = o.reopen(mem, 6)
	err = errors.Join(err, l.CutTail(6))
	flush(t, l)
	if err := errors.Join(err, mem.FlipBit(l.segs[0].log.path(), 7, 1)); err != nil {
		t.Fatal(err)
	}
	scrub(t, l)
	if got := offsets(t, l); !slices.Equal(got, []int64{0, 5}) {
		t.Errorf("offsets %v", got)
	}
	closeLog(t, l)
}
