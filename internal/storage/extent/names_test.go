package extent

import (
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
)

// The names of two old files are not durable yet. The sync for the first file fails, and the file
// is given up. The second file must not be used before its name is durable: after a power cut the
// log would not find the entries in it.
func TestAFailedSyncOfNamesIsRepeatedForTheNextOldFile(t *testing.T) {
	x := newFixture(t)
	x.take()
	for _, name := range []string{"/topic/1.log", "/topic/2.log"} {
		x.old(name, 2000)
		if !x.pool.Reuse(name, time.Time{}) {
			t.Fatal("the old file is not wanted")
		}
	}
	x.disk.Inject(vfs.Fault{Ops: vfs.OpSyncDir})
	if _, err := x.pool.Take(); err == nil {
		t.Fatal("the sync has not failed")
	}
	f := x.take()
	x.write(f, "acknowledged")
	if err := f.Unsynced().SyncData(); err != nil {
		t.Fatal(err)
	}
	x.disk.CrashWith(vfs.LoseUnsynced())
	if _, err := x.disk.Stat(f.Name()); err != nil {
		t.Errorf("after a power cut: %v", err)
	}
}

// An extent is being read when it is released. It must be removed once the read ends, even if
// nothing else happens on the node.
func TestAReleasedExtentThatWasBeingReadGoesOnceThatEnds(t *testing.T) {
	x := newFixture(t)
	f := x.take()
	f.BeginRead()
	x.tidy = -1
	x.pool.Release([]*File{f})
	for x.tidy >= 0 { // the background runs when it is asked to
		x.clk.Advance(x.tidy)
		x.tidy = -1
		x.drain()
		if x.tidy == 0 {
			t.Fatal("the background is busy")
		}
		if x.tidy > 0 {
			f.EndRead()
			f = nil
		}
	}
	if f != nil {
		f.EndRead()
	}
	for x.tidy >= 0 {
		x.tidy = -1
		x.drain()
	}
	if n := x.names(); n != 0 {
		t.Errorf("%d files stay, and nobody looks for them again", n)
	}
}
