package partition

import (
	"syscall"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/vfs"
)

// The mark can't be written, but an inspection needs no space.
func TestAPassingReadErrorOnAFullDiskHidesNoRecords(t *testing.T) {
	nd, _ := withYoungRecords(t, 0, 25)
	nd.fs.SetCapacity(nd.fs.Used())
	fault := nd.fs.Inject(vfs.Fault{Ops: vfs.OpRead, Match: "*.log", Count: -1})
	if nd.readAll() == 0 {
		t.Fatal("no read has failed")
	}
	fault.Remove()
	nd.c.advance(time.Minute)
	if n := nd.readAll(); n > 0 || nd.unfit {
		t.Errorf("%d sound records are unreadable; unfit: %v", n, nd.unfit)
	}
}

func TestADivergedLeaderStepsDownOnAFullDisk(t *testing.T) {
	c := withSecondTerm(t)
	nd := c.leader
	nd.forge(30)
	nd.fs.Inject(vfs.Fault{Ops: vfs.OpWrite, Match: "damage.mark*", Count: -1, Err: syscall.ENOSPC})
	nd.scrub()
	if c.advance(time.Minute); !nd.stepsDown {
		t.Errorf("the leader stays with %+v", nd.p.Damage())
	}
}
