package segment

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/chronik-go/chronik/internal/record"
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
			sealActive(t, l)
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
				err = mem.FlipBit(s.log.Path(), s.size-1, 0)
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

// A producer has sent one batch twice, and a repair has left out the first copy, which lay below
// the log start. A backup has both. The first is not the second one with a changed offset.
func TestASummaryDoesNotMoveAnEqualBatchOfABackup(t *testing.T) {
	for _, lost := range []string{"", pointFile, fileName(6, logExt)} {
		t.Run(fmt.Sprint("without ", lost), func(t *testing.T) {
			h := &startHistory{gapped: gapped{t: t, disk: vfs.NewMem(1)}}
			h.startOnce()
			first, second := batchesAt(t, 5)[0], batchesAt(t, 5)[0]
			header, _ := record.ParseHeader(first)
			header.BaseOffset = 4
			record.SetHeader(first, header)
			name, backup := h.file(fileName(0, logExt)), slices.Concat(first, second)
			h.must(errors.Join(h.AllowHoles(6, 0), h.Append(backup)))
			sealActive(t, h.Log)
			h.first, h.saved = 5, 6
			h.SetStartOffset(h.first)
			r, err := h.Rebuild(5, 6)
			h.must(err)
			h.must(errors.Join(r.Append(second), r.Commit()))
			closeLog(t, h.Log)
			h.must(vfs.WriteFileAtomic(h.disk, name, backup))
			if lost != "" {
				h.must(h.disk.Remove(h.file(lost)))
			}
			h.startOnce()
			defer closeLog(t, h.Log)
			if damage := scrub(t, h.Log).Lost; len(damage) > 0 || !bytes.Equal(mustRead(t, h.disk, name), backup) {
				t.Errorf("the file has changed, or has damage: %+v", damage)
			}
		})
	}
}
