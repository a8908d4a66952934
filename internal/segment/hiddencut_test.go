package segment

import (
	"fmt"
	"slices"
	"testing"

	"github.com/chronik-go/chronik/internal/vfs"
)

// A compacted file is cut, the offset of its last batch rises to the segment's end or beyond, and
// the next file is lost. The cut must be reported until the file is restored.
func TestALostNextFileDoesNotHideACut(t *testing.T) {
	const checkpoint = 101
	for _, raised := range []int64{100, 105} {
		for _, third := range []bool{false, true} { // another file follows the lost one
			t.Run(fmt.Sprint(raised, third), func(t *testing.T) {
				g := &gapped{t: t, disk: vfs.NewMem(1)}
				o, l := compactedRebuild(t, g.disk, 0, 10, 20, 100)
				if third {
					fill(t, l, 2, 1)
					g.Log = l
					g.rollNow()
				}
				g.disk.Kill()
				name := l.file(fileName(0, logExt))
				backup := mustRead(t, g.disk, name)
				g.must(g.disk.Remove(l.file(fileName(checkpoint, logExt))))
				g.must(vfs.WriteFileAtomic(g.disk, name, slices.Concat(batchesAt(t, 0, raised)...)))
				for start, damaged := range []bool{true, true, false} {
					if !damaged {
						g.must(vfs.WriteFileAtomic(g.disk, name, backup))
					}
					report, err := VerifyDir(g.disk, o.dir, 0, checkpoint)
					if err != nil || report.Sound() == damaged {
						t.Errorf("before start %d: sound: %v, %v", start, report.Sound(), err)
					}
					l = o.reopen(g.disk, checkpoint)
					g.must(l.CutTail(checkpoint))
					lost := append(scrub(t, l).Lost, l.Lost()...)
					found := slices.ContainsFunc(lost, func(x Lost) bool { return x.From <= 10 && x.To > 100 })
					if damaged && !found || !damaged && len(lost) > 0 {
						t.Errorf("start %d: lost %+v", start, lost)
					}
					closeLog(t, l)
				}
			})
		}
	}
}
