package segment

import (
	"errors"
	"testing"

	"github.com/chronik-go/chronik/internal/record"
)

// The recovery point names an empty file, which is lost. If the file before it grew again, no sum
// would describe it, and a raised offset would be cut off with the tail.
func TestASealedFileKeepsItsSumAfterTheEmptyLastOneIsLost(t *testing.T) {
	o, mem := inMemory(t)
	l := o.open()
	err := errors.Join(l.AllowHoles(100, 0), l.Append(batchAt(t, 0, 1, 1, 80, record.None)))
	sealActive(t, l)
	err = errors.Join(err, l.Close(), mem.Remove(l.segs[1].log.Path()))
	l = o.reopen(mem, 1)
	err = errors.Join(err, l.CutTail(1), l.Append(batchAt(t, 1, 1, 1, 80, record.None)))
	mem.Kill()
	err = errors.Join(err, mem.FlipBit(l.segs[0].log.Path(), 7, 2))
	l = o.reopen(mem, 1)
	defer closeLog(t, l)
	if err = errors.Join(err, l.CutTail(1)); err != nil {
		t.Fatal(err)
	}
	if lost := append(scrub(t, l).Lost, l.Lost()...); len(lost) > 0 {
		t.Errorf("lost %+v", lost)
	}
	wantOffsets(t, l, 0)
}
