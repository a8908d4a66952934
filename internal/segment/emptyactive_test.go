package segment

import (
	"testing"

	"github.com/chronik-go/chronik/internal/vfs"
)

// A compacted file ends in a gap, and the empty file behind it is lost. No record is lost. No
// restore could end a report of the gap, because it has no batch to show that a file is back.
func TestALostEmptyFileBehindAGapIsNoLoss(t *testing.T) {
	for _, unflushed := range []bool{false, true} {
		g := newGapped(t)
		g.must(g.AllowHoles(10, 0))
		g.must(g.Advance(10))
		closeLog(t, g.Log)
		g.must(g.disk.Remove(g.file(fileName(10, logExt))))
		if unflushed { // a later file follows the lost one
			g.must(vfs.WriteFileAtomic(g.disk, g.file(fileName(12, logExt)), nil))
		}
		for start := range 2 {
			g.open(10)
			for _, x := range g.Lost() {
				if x.From < 10 {
					t.Errorf("unflushed file: %v, start %d: lost: %+v", unflushed, start, x)
				}
			}
			g.must(g.CutTail(10))
			flush(t, g.Log)
			if x := g.segs[0].summary; x.batches != 3 || x.end != 10 || g.EndOffset() != 10 {
				t.Errorf("unflushed file: %v, start %d: summary %+v, the log ends at %d", unflushed, start, x, g.EndOffset())
			}
			closeLog(t, g.Log)
		}
	}
}
