package segment

import (
	"testing"

	"github.com/chronik-go/chronik/internal/vfs"
)

// The file in front of a lost one keeps its summary. If it took appends after the cut, that summary
// would call them lost.
func TestACutAtALostFileDoesNotReopenTheFileBefore(t *testing.T) {
	mem := vfs.NewMem(1)
	o := opener{t: t, fs: mem, dir: "/data/t-0", cfg: small}
	l := o.open()
	for range 3 {
		fill(t, l, 2, 1)
		sealActive(t, l)
	}
	flush(t, l)
	checkpoint := l.segs[1].base
	closeLog(t, l)
	if err := mem.Remove(o.dir + "/" + fileName(checkpoint, logExt)); err != nil {
		t.Fatal(err)
	}
	l = o.reopen(mem, checkpoint)
	if err := l.CutTail(checkpoint); err != nil {
		t.Fatal(err)
	}
	fill(t, l, 2, 1)
	sealActive(t, l)
	flush(t, l)
	closeLog(t, l)
	if lost := o.lost(); len(lost) > 0 {
		t.Fatalf("sound records count as lost: %+v", lost)
	}
}
