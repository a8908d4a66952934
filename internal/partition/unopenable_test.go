package partition

import (
	"errors"
	"fmt"
	"path"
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

// withUnopenable returns a leader that has noticed that its first file does not open. whileDown is
// given the partition's directory before the leader starts.
func withUnopenable(t *testing.T, replicas int, whileDown func(nd *node, dir string)) (*node, *vfs.Injected) {
	c := newCluster(t, replicas, nil)
	c.elect(0, false)
	for range 60 {
		c.send(batchSpec{records: 4, value: fmt.Sprintf("%050d", 1)})
		c.flow()
	}
	c.advance(20 * time.Second)
	nd := c.leader
	name, _ := nd.position(0)
	if nd.down(1, true); whileDown != nil {
		whileDown(nd, path.Dir(name))
	}
	nd.open()
	fault := nd.fs.Inject(vfs.Fault{Ops: vfs.OpOpen, Match: name, Count: -1})
	c.elect(0, false)
	c.flow()
	if nd.serves(0) {
		t.Fatal("the first file was read")
	}
	return nd, fault
}

func (nd *node) serves(offset int64) bool {
	_, err := nd.p.Fetch(FetchRequest{Offset: offset, MaxBytes: 1, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1})
	return err == nil
}

// Reads of a later file fail for a while. Its damage stays rough, or an inspection confirms it.
func TestAFileThatDoesNotOpenHoldsUpNoOtherInspection(t *testing.T) {
	for _, full := range []bool{false, true} {
		nd, unopenable := withUnopenable(t, 1, nil)
		later, _ := nd.position(100)
		passing := nd.fs.Inject(vfs.Fault{Ops: vfs.OpRead, Match: later, Count: -1})
		if nd.serves(100) {
			t.Fatal("no read has failed")
		}
		if full {
			nd.fs.SetCapacity(nd.fs.Used())
		} else {
			nd.c.advance(20 * time.Second)
		}
		passing.Remove()
		if nd.c.advance(5 * time.Minute); !nd.serves(100) {
			t.Errorf("full disk %v: sound records stay unreadable: %+v", full, nd.p.Damage())
		}
		unopenable.Remove()
		if nd.c.advance(2 * time.Minute); nd.readAll() > 0 {
			t.Errorf("full disk %v: all files open, and %+v is left", full, nd.p.Damage())
		}
	}
}

// A damaged mark puts the whole log in doubt.
func TestAnInspectionReadsOnBehindAFileThatDoesNotOpen(t *testing.T) {
	nd, _ := withUnopenable(t, 1, func(nd *node, dir string) {
		f, err := nd.fs.Create(path.Join(dir, "damage.mark"))
		if err != nil || f.Close() != nil {
			t.Fatal(err)
		}
	})
	if nd.c.advance(time.Minute); !nd.serves(100) || !nd.unfit {
		t.Errorf("damage %+v, want only the first file's", nd.p.Damage())
	}
}

func TestFetchesInAFileThatDoesNotOpenDelayNoRepair(t *testing.T) {
	nd, _ := withUnopenable(t, 3, nil)
	later, at := nd.position(100)
	nd.flip(later, at+90, 1)
	nd.readAll()
	if nd.c.advance(20 * time.Second); !nd.serves(100) || len(nd.p.Damage()) != 1 {
		t.Errorf("%d ranges are damaged, want 1", len(nd.p.Damage()))
	}
}
