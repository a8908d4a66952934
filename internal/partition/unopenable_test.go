package partition

import (
	"errors"
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/vfs"
)

// Each pass meets the same error. It must not hide the damage in later files for ever.
func TestTheScrubberReadsOnBehindAFileThatDoesNotOpen(t *testing.T) {
	const damaged = 12
	for _, ext := range []string{".log", ".timeindex"} {
		nd, _ := withYoungRecords(t, 0, 25)
		name, at := nd.position(damaged)
		nd.down(1, true)
		nd.open()
		nd.flip(name, at+90, 1)
		nd.fs.Inject(vfs.Fault{Ops: vfs.OpOpen, Match: fmt.Sprintf("%020d%s", 0, ext), Count: -1})
		s := nd.p.Scrub()
		out, err := s.Step(64 << 10)
		for !out.Done && err == nil {
			out, err = s.Step(64 << 10)
		}
		if d := nd.p.Damage(); len(d) != 2 || d[0].From != 0 || d[1].From != damaged || !errors.Is(err, syscall.EIO) {
			t.Errorf("%s: the pass finds %v, and ends with %v", ext, d, err)
		}
	}
}

// A replica whose disk refuses to open a file must not lead while it lasts. It still repairs its
// other files.
func TestALeaderWhoseFileDoesNotOpenIsUnfit(t *testing.T) {
	c := withSecondTerm(t)
	nd, want := c.leader, c.leader.values()
	c.advance(20 * time.Second)
	name, _ := nd.position(0)
	later, at := nd.position(100)
	nd.down(1, true)
	nd.open()
	c.elect(0, false)
	c.flow()
	fault := nd.fs.Inject(vfs.Fault{Ops: vfs.OpOpen, Match: name, Count: -1})
	_, err := nd.p.Fetch(FetchRequest{MaxBytes: 1, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1})
	if c.advance(time.Minute); err == nil || !nd.unfit {
		t.Fatalf("the fetch ends with %v; unfit: %v", err, nd.unfit)
	}
	nd.flip(later, at+90, 1)
	if _, err := nd.p.Fetch(FetchRequest{Offset: 100, MaxBytes: 1, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1}); err == nil {
		t.Fatal("the damaged batch was served")
	}
	c.advance(time.Minute)
	if d := nd.p.Damage(); len(d) != 1 || d[0].From != 0 {
		t.Errorf("damage %+v, want only the first file's", d)
	}
	fault.Remove()
	nd.wantRepaired(want)
}

// The first file's damage is known exactly, so its rebuild fails, and not an inspection.
func TestADamagedFileThatDoesNotOpenHoldsUpNoOtherRepair(t *testing.T) {
	c := withSecondTerm(t)
	nd, want := c.nodes[1], c.leader.values()
	c.advance(20 * time.Second)
	name, _ := nd.position(8)
	c.drop = nothing
	nd.damageAt(100)
	nd.damageAt(8)
	c.settle()
	nd.down(1, true)
	nd.open()
	fault := nd.fs.Inject(vfs.Fault{Ops: vfs.OpOpen, Match: name, Count: -1})
	c.drop = nil
	c.advance(time.Minute)
	if d := nd.p.Damage(); len(d) != 1 || d[0].From != 8 {
		t.Errorf("damage %+v, want only the first file's", d)
	}
	fault.Remove()
	nd.wantRepaired(want)
}
