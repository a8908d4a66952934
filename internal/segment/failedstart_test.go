package segment

import (
	"syscall"
	"testing"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/vfs"
)

// A full disk interrupts a start at every step. A file that stayed open would keep its space after
// its removal.
func TestAFailedStartLeavesNoFileOpen(t *testing.T) {
	t.Run("cut", func(t *testing.T) { failStarts(t, (*Log).CutTail) })
	t.Run("reset", func(t *testing.T) { failStarts(t, (*Log).Reset) })
}

func failStarts(t *testing.T, cut func(*Log, int64) error) {
	for skip, failed := 0, true; failed; skip++ {
		o, mem := inMemory(t)
		l := o.open()
		fill(t, l, 1, 1)
		checkpoint := flush(t, l)
		for len(l.segs) < 3 {
			fill(t, l, 1, 1)
		}
		mem.Kill()
		mem.Inject(vfs.Fault{Ops: vfs.OpCreate | vfs.OpWrite | vfs.OpRemove, Skip: skip, Count: -1, Err: syscall.ENOSPC})
		files := NewFiles(mem, 64)
		l, err := Open(files, clock.System{}, o.dir, o.cfg, 0, checkpoint, quiet)
		if err == nil {
			err = cut(l, checkpoint)
			_ = l.Close()
		}
		if failed = err != nil; files.Open() > 0 {
			t.Errorf("full after %d operations: %d files stay open: %v", skip, files.Open(), err)
		}
	}
}
