package segment

import (
	"errors"
	"slices"
	"testing"

	"github.com/chronik-go/chronik/internal/record"
)

// A start cuts a sealed file with gaps, and is killed. Its summary or the recovery point must have
// the sum at every moment, because nothing else shows a changed offset.
func TestAKilledCutKeepsTheSumOfAFileWithGaps(t *testing.T) {
	for ops, dead := 0, true; dead; ops++ {
		o, mem := inMemory(t)
		l := o.open()
		err := l.AllowHoles(100, 0)
		for _, offset := range []int64{0, 5, 6} {
			err = errors.Join(err, l.Append(batchAt(t, offset, 1, 1, 80, record.None)))
		}
		seal(t, l)
		closeLog(t, l)
		name := l.segs[0].log.path()
		start := func() {
			l = o.reopen(mem, 6)
			err = errors.Join(err, l.CutTail(6))
			flush(t, l)
		}
		dead = killAfter(mem, ops, start)
		err = errors.Join(err, mem.FlipBit(name, 7, 1))
		if start(); err != nil {
			t.Fatal(err)
		}
		scrub(t, l)
		if got := offsets(t, l); !slices.Equal(got, []int64{0, 5}) {
			t.Errorf("killed after %d operations: offsets %v", ops, got)
		}
		closeLog(t, l)
	}
}
