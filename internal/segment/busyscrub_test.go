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

// The file is flushed when the scrubber begins it, and grows between two steps.
func TestTheScrubberMendsAnOffsetInAFileThatGrowsMeanwhile(t *testing.T) {
	for _, roll := range []bool{false, true} {
		g := newGapped(t)
		g.must(g.AllowHoles(20, 0))
		pos := g.Size()
		g.add(10)
		g.add(20)
		flush(t, g.Log)
		g.must(g.disk.FlipBit(g.file(fileName(0, logExt)), pos+7, 2))
		c := g.Scrub()
		_, err := c.Step(1)
		g.must(err)
		if g.add(22); roll {
			g.rollNow()
		}
		if lost := scrubRest(t, c); len(lost) > 0 {
			t.Errorf("lost %+v", lost)
		}
		wantOffsets(t, g.Log, 0, 1, 2, 3, 4, 5, 10, 11, 20, 21, 22, 23)
		closeLog(t, g.Log)
	}
}
