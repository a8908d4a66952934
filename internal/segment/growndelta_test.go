package segment

import (
	"testing"

	"github.com/chronik-go/chronik/internal/vfs"
)

// A compacted file has stray bytes at its end, and its last batch has a negative number of offsets.
// The sum does not cover that field. The damage must not include earlier files.
func TestDamageInAGrownFileStaysInThatFile(t *testing.T) {
	const lastOffsetDelta = 23 // its position in a batch
	g := newGapped(t)
	g.must(g.AllowHoles(8, 0))
	g.rollNow()
	g.add(6)
	g.rollNow()
	flush(t, g.Log)
	closeLog(t, g.Log)
	name := g.file(fileName(6, logExt))
	b, err := vfs.ReadFile(g.disk, name, 1<<20)
	g.must(err)
	b[lastOffsetDelta] ^= 0x80
	g.must(vfs.WriteFileAtomic(g.disk, name, append(b, make([]byte, 100)...)))
	g.open(8)
	defer closeLog(t, g.Log)
	if lost := g.Lost(); len(lost) != 1 || lost[0].From != 6 || lost[0].To != 8 {
		t.Errorf("lost %+v, want [6, 8)", lost)
	}
}
