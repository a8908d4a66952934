package segment

import (
	"errors"
	"math"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/segment/compact"
	"github.com/chronik-go/chronik/internal/vfs"
)

// The process is killed while a file with gaps is replaced. Later the file loses batches at its
// end. That must not pass for the work of compaction.
func TestAFileLosesItsEndAfterAnInterruptedReplacement(t *testing.T) {
	pass := func(l *Log, m *compactModel) {
		clean(t, l, m.options(time.UnixMilli(t0), compact.NewOffsetMap(1<<12)))
	}
	for name, replace := range map[string]func(*gapped, *compactModel){
		"compaction": func(g *gapped, m *compactModel) { pass(g.Log, m) },
		"merge": func(g *gapped, m *compactModel) {
			g.SetConfig(small)
			pass(g.Log, m)
		},
		"repair": func(g *gapped, _ *compactModel) {
			g.must(g.AllowHoles(4, 0))
			b, err := g.ReadRetained(0, 4, math.MaxInt32, nil)
			g.must(err)
			r, err := g.Rebuild(0, 4)
			g.must(err)
			g.must(errors.Join(r.Append(b), r.Commit()))
		},
	} {
		t.Run(name+", before the start", func(t *testing.T) { cutAfterReplacement(t, replace, false) })
		t.Run(name+", after a flush", func(t *testing.T) { cutAfterReplacement(t, replace, true) })
	}
}

// cutAfterReplacement kills replace at each operation. If a start and a flush follow, the first
// file then loses its last batch. Otherwise it keeps only its first one.
func cutAfterReplacement(t *testing.T, replace func(*gapped, *compactModel), flushed bool) {
	const end = 6
	for ops, dead := 0, true; dead; ops++ {
		g := &gapped{t: t, disk: vfs.NewMem(1)}
		o := opener{t: t, fs: g.disk, dir: "/data/t-0", cfg: Config{SegmentBytes: 320}}
		var m *compactModel
		g.Log, m = compacted(t, o, "a", "b", "a", "c", "d", "e")
		if g.segs[0].end != 4 {
			t.Fatalf("the first file ends at %d", g.segs[0].end)
		}
		size := g.segs[0].size / 4
		start := func() {
			g.Log = o.reopen(g.disk, end)
			g.must(AdoptRestored(g.Log, func(int64, int64) bool { return false }))
			flush(t, g.Log)
		}
		dead = killAfter(g.disk, ops, func() { replace(g, m) })
		if report, err := VerifyDir(g.disk, o.dir, 0, end); err != nil || !report.Sound() {
			t.Fatalf("killed after %d operations: %+v, %v", ops, report, err)
		}
		if flushed {
			if start(); len(g.Lost()) > 0 {
				t.Fatalf("killed after %d operations: lost %+v", ops, g.Lost())
			}
			g.disk.Kill()
		}
		plan, err := ReadPlan(g.disk, o.dir, 0)
		g.must(err)
		if x, err := readSummaries(g.disk, g.file(summaryFile)); err == nil && x.list[0].end > plan.Segments[1].Base {
			continue // the files that were to be merged have no summaries before the next flush
		}
		name := plan.Segments[0].File
		if flushed {
			size = g.segs[0].size - size
		}
		truncate(t, g.disk, name, size)
		if start(); len(append(scrub(t, g.Log).Lost, g.Lost()...)) == 0 {
			t.Errorf("killed after %d operations: no damage is known, and %v are left", ops, offsets(t, g.Log))
		}
		closeLog(t, g.Log)
	}
}
