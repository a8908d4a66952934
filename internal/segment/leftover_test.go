package segment

import (
	"bytes"
	"errors"
	"syscall"
	"testing"

	"github.com/chronik-go/chronik/internal/vfs"
)

// The disk is full when an extent is to replace an empty segment. So the batches are written to the
// segment instead, which is repaired later. The repair must not touch the extent, because the
// write-ahead log still needs it.
func TestARepairLeavesAnExtentAloneThatCouldNotTakeAPlace(t *testing.T) {
	d := newFilled(t, 0, 10)
	defer closeLog(t, d.l)
	if err := d.l.Reset(0); err != nil {
		t.Fatal(err)
	}
	left := d.bytesOf(d.place.File.Name())
	d.disk.Inject(vfs.Fault{Ops: vfs.OpRename, Match: "*.tmp", Err: syscall.ENOSPC})
	if err := d.l.AppendPlaced(d.batches[0], d.place, false); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("%v", err)
	}
	d.commit(5) // there is space again
	flush(t, d.l)
	r, err := d.l.Rebuild(0, 1)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Abort()
	if !bytes.Equal(left, d.bytesOf(d.place.File.Name())) {
		t.Error("the repair has emptied the extent")
	}
}
