package segment

import (
	"fmt"
	"slices"
	"testing"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

// A flushed batch is missing from an active file with gaps, and the later bytes have moved up.
// The unflushed tail keeps the file long enough, and no batch ends at the recovery point.
func TestAnUnflushedTailHidesNoMissingBatch(t *testing.T) {
	for _, tail := range []int{60, 100, 140} {
		for missing := range 3 {
			t.Run(fmt.Sprint(tail, "-", missing), func(t *testing.T) {
				g := newGapped(t)
				size := int(g.Size() / 3)
				g.must(g.AllowHoles(20, 0))
				g.must(g.Append(batchAt(t, 10, 1, 2, tail, record.None)))
				g.must(g.Append(batchAt(t, 12, 1, 2, tail, record.None)))
				g.disk.Kill()
				name := g.file(fileName(0, logExt))
				b := slices.Delete(mustRead(t, g.disk, name), missing*size, (missing+1)*size)
				g.must(vfs.WriteFileAtomic(g.disk, name, b))
				if rep, err := VerifyDir(g.disk, "/log", 0, 6); err != nil || rep.Sound() {
					t.Errorf("verify finds no damage: %v", err)
				}
				g.open(6)
				defer closeLog(t, g.Log)
				g.must(g.CutTail(6))
				lost, offset := append(scrub(t, g.Log).Lost, g.Lost()...), int64(2*missing)
				if !slices.ContainsFunc(lost, func(x Lost) bool { return x.From <= offset && offset < x.To }) {
					t.Errorf("lost %+v, want offset %d among them", lost, offset)
				}
			})
		}
	}
}
