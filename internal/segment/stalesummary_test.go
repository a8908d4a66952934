package segment

import (
	"errors"
	"math"
	"slices"
	"testing"

	"github.com/chronik-go/chronik/internal/vfs"
)

// A start cuts stray bytes off a sealed file, and drops the empty file behind it. The recovery
// point is an older one, so the file takes appends again. Its summary must not refute them.
func TestAFileThatIsActiveAgainLosesItsSummary(t *testing.T) {
	for _, then := range []string{"roll", "damage"} {
		t.Run(then, func(t *testing.T) {
			mem := vfs.NewMem(1)
			o := opener{t: t, fs: mem, dir: "/data/t-0", cfg: Config{SegmentAge: math.MaxInt64}}
			l := o.open()
			name, content := l.file(fileName(0, logExt)), fill(t, l, 3, 1)
			checkpoint := flush(t, l)
			seal(t, l)
			mem.CrashWith(vfs.LoseUnsynced())
			if err := vfs.WriteFileAtomic(mem, name, slices.Concat(content, make([]byte, 100))); err != nil {
				t.Fatal(err)
			}
			l = o.reopen(mem, checkpoint)
			if err := l.CutTail(checkpoint); err != nil {
				t.Fatal(err)
			}
			fill(t, l, 3, 1)
			sound := l.EndOffset()
			fill(t, l, 1, 1)
			checkpoint = flush(t, l)
			var err error
			if s := l.activeLocked(); then == "damage" {
				err = mem.FlipBit(s.log.path(), s.size-1, 0)
				err = errors.Join(err, mem.Remove(l.file(pointFile)))
			} else {
				sound = checkpoint
				_, err = l.roll()
			}
			if err != nil {
				t.Fatal(err)
			}
			mem.Kill()
			l = o.reopen(mem, checkpoint)
			defer closeLog(t, l)
			if lost := joinLost(append(scrub(t, l).Lost, l.Lost()...)); len(lost) > 0 && lost[0].From < sound {
				t.Errorf("offsets below %d are sound, lost %+v", sound, lost)
			}
		})
	}
}
