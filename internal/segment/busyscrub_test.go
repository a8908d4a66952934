package segment

import (
	"bytes"
	"testing"
)

// An offset moves into a gap of the active file. A busy log always has an unflushed tail, which
// must not keep the scrubber from comparing the file with its sum.
func TestTheScrubberMendsAnOffsetBeforeAnUnflushedTail(t *testing.T) {
	g := newGapped(t)
	defer closeLog(t, g.Log)
	g.must(g.AllowHoles(20, 0))
	pos := g.Size()
	g.add(10)
	g.add(20)
	flush(t, g.Log)
	g.add(22)
	name := g.file(fileName(0, logExt))
	want := mustRead(t, g.disk, name)
	g.must(g.disk.FlipBit(name, pos+7, 2))
	if out := scrub(t, g.Log); len(out.Lost) > 0 || !bytes.Equal(mustRead(t, g.disk, name), want) {
		t.Errorf("not mended: %+v", out)
	}
}
