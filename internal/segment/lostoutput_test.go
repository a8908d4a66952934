package segment

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/segment/compact"
	"github.com/chronik-go/chronik/internal/vfs"
)

// The old segments stay if the new file is removed just before its rename. Among gaps only their
// summaries show later damage, so these must stay too.
func TestSummariesOutliveALostOutput(t *testing.T) {
	for _, name := range []string{"compaction, offset", "compaction, file", "repair, offset", "repair, file"} {
		t.Run(name, func(t *testing.T) {
			g := &gapped{t: t, disk: vfs.NewMem(1)}
			g.open(0)
			g.must(g.AllowHoles(9, 0))
			batches := batchesAt(t, 0, 2, 3, 5, 6, 8)
			for i := 0; i < len(batches); i += 2 {
				g.must(errors.Join(g.Append(batches[i]), g.Append(batches[i+1])))
				sealActive(t, g.Log)
			}
			closeLog(t, g.Log)
			g.open(9)
			g.disk.SetHook(func(op vfs.Op, file string, _ time.Duration) {
				if op == vfs.OpSync && strings.Contains(file, logExt+".") {
					g.disk.SetHook(nil)
					g.must(g.disk.Remove(file))
				}
			})
			var err error
			if strings.HasPrefix(name, "compaction") {
				err = tryClean(g.Log, compact.Options{Limit: 9, Now: time.Now(), Map: compact.NewOffsetMap(1 << 16)})
			} else {
				r, failed := g.Rebuild(0, 9)
				g.must(failed)
				for _, b := range batches {
					g.must(r.Append(b))
				}
				err = r.Commit()
			}
			if !errors.Is(err, ErrReplaced) {
				t.Fatalf("the replacement returns %v", err)
			}
			if strings.HasSuffix(name, "offset") {
				flush(t, g.Log)
				closeLog(t, g.Log)
				g.must(g.disk.FlipBit(g.file(fileName(0, logExt)), 7, 0))
			} else {
				g.disk = g.disk.CrashClone(1)
				closeLog(t, g.Log)
				g.must(g.disk.Remove(g.file(fileName(3, logExt))))
			}
			g.open(9)
			defer closeLog(t, g.Log)
			if found := scrub(t, g.Log); !found.Mended && len(found.Lost)+len(g.Lost()) == 0 {
				t.Errorf("the damage stays unnoticed: offsets %v", offsets(t, g.Log))
			}
		})
	}
}
