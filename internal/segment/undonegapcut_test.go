package segment

import (
	"testing"

	"github.com/chronik-go/chronik/internal/vfs"
)

// A start cuts the log at a checkpoint behind a gap, and a power cut undoes the truncation.
// The next start repeats it, so the batches behind the checkpoint are no damage.
func TestVerifyAcceptsAnUndoneCutBehindAGap(t *testing.T) {
	const checkpoint = 5
	g := &gapped{t: t, disk: vfs.NewMem(1)}
	g.open(0)
	g.must(g.AllowHoles(20, 0))
	g.add(0)
	g.add(10)
	flush(t, g.Log)
	g.disk.Kill()
	for start := range 2 {
		g.open(checkpoint)
		g.must(g.CutTail(checkpoint))
		if lost := append(scrub(t, g.Log).Lost, g.Lost()...); len(lost) > 0 {
			t.Errorf("start %d: lost %+v", start, lost)
		}
		g.disk.CrashWith(vfs.LoseUnsynced())
		if report, err := VerifyDir(g.disk, g.dir, 0, checkpoint); err != nil || !report.Sound() {
			t.Errorf("after start %d: %+v, %v", start, report, err)
		}
	}
}
