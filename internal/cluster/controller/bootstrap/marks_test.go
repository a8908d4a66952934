package bootstrap

import (
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"syscall"
	"testing"
	"uuid"

	"github.com/chronik-go/chronik/internal/base/vfs"
)

// markedDir is a data directory of which copies can be put back.
type markedDir struct {
	t    *testing.T
	disk *vfs.Mem
	id   uuid.UUID
	rand *rand.ChaCha8
}

func newMarkedDir(t *testing.T) *markedDir {
	d := &markedDir{t: t, disk: vfs.NewMem(1), id: uuid.New(), rand: rand.NewChaCha8([32]byte{1})}
	if err := vfs.MkdirAllSync(d.disk, "/d"); err != nil {
		t.Fatal(err)
	}
	return d
}

func (d *markedDir) start() *Marks {
	return OpenMarks(d.disk, "/d", d.id, d.rand, slog.New(slog.DiscardHandler))
}

func (d *markedDir) copied() (restore func()) {
	d.t.Helper()
	b, err := vfs.ReadFile(d.disk, "/d/"+marksName, maxMarksBytes)
	if err != nil {
		d.t.Fatal(err)
	}
	return func() {
		d.t.Helper()
		if err := vfs.WriteFileAtomic(d.disk, "/d/"+marksName, b); err != nil {
			d.t.Fatal(err)
		}
	}
}

// Another node has seen the directory's latest state. A copy from before that is refused, whether
// the node was stopped or running when it was made, and stays refused however often it is started.
func TestAnOldCopyIsNoticed(t *testing.T) {
	d := newMarkedDir(t)
	d.start()
	putBack := d.copied()
	m := d.start()
	if err := m.Check(2, m.Latest()); err != nil {
		t.Errorf("its own latest mark: %v", err)
	}
	m.Add()
	known := m.Latest()
	if err := d.start().Check(2, known); err != nil {
		t.Errorf("the directory itself is refused: %v", err)
	}
	putBack()
	for i := range maxMarks + 5 { // A service manager starts a node again that has stopped.
		m := d.start()
		if err := m.Check(2, known); !errors.Is(err, ErrOldCopy) {
			t.Fatalf("the copy is not refused at start %d: %v", i, err)
		}
		m.Save()
	}
}

func TestMarksOfOthersProveNothing(t *testing.T) {
	d := newMarkedDir(t)
	m := d.start()
	for _, known := range []string{"", "x", newMarkedDir(t).start().Latest(), fmt.Sprintf("%s/other/7/abc", d.id),
		fmt.Sprintf("%s/%s/x/abc", d.id, m.state.Line),
		fmt.Sprintf("%s/%s/-5/abc", d.id, m.state.Line)} {
		if err := m.Check(2, known); err != nil {
			t.Errorf("%q: %v", known, err)
		}
	}
}

// What a node has learnt of others is there after a restart. Its own marks are kept up to a limit,
// and those that are forgotten prove nothing.
func TestMarksAreKept(t *testing.T) {
	d := newMarkedDir(t)
	m := d.start()
	first := m.Latest()
	m.Learn(3, "a/b/1/c", false)
	m.Save()
	if m = d.start(); m.Of(3) != "a/b/1/c" {
		t.Errorf("remembers %q of node 3", m.Of(3))
	}
	m.state.Marks += m.random(markBytes * maxMarks)
	m.Add()
	if n := m.state.count(); n != maxMarks {
		t.Errorf("%d marks are kept", n)
	}
	m = d.start()
	for _, known := range []string{first, m.Latest()} {
		if err := m.Check(2, known); err != nil {
			t.Error(err)
		}
	}
}

// The id of a removed node may be used again. Only the registered directory takes the id over.
func TestOnlyARegisteredDirectoryReplacesTheMarkOfAnother(t *testing.T) {
	m := newMarkedDir(t).start()
	for _, step := range []struct {
		mark       string
		registered bool
		want       string
	}{
		{"a/l/1/x", false, "a/l/1/x"},
		{"a/l/2/x", false, "a/l/2/x"},
		{"b/l/1/x", false, "a/l/2/x"},
		{"b/l/1/x", true, "b/l/1/x"},
	} {
		if m.Learn(3, step.mark, step.registered); m.Of(3) != step.want {
			t.Errorf("after %+v the mark is %q", step, m.Of(3))
		}
	}
}

// A node starts even if its disk is full and takes no new mark, or if its marks are damaged. The
// other nodes accept it.
func TestANodeWithoutMarksStarts(t *testing.T) {
	d := newMarkedDir(t)
	m := d.start()
	latest := m.Latest()
	full := d.disk.Inject(vfs.Fault{Ops: vfs.OpCreate, Count: -1, Err: syscall.ENOSPC})
	if m.Add(); m.Latest() != latest {
		t.Error("tells others a mark that is not durable")
	}
	full.Remove()
	if err := d.disk.FlipBit("/d/"+marksName, 30, 1); err != nil {
		t.Fatal(err)
	}
	if err := d.start().Check(2, latest); err != nil {
		t.Error(err)
	}
}

// The disk is full for a while. What could not be written meanwhile is written once there is space,
// although nothing new has happened.
func TestMarksThatCouldNotBeWrittenAreWrittenLater(t *testing.T) {
	d := newMarkedDir(t)
	m := d.start()
	before := m.Latest()
	full := d.disk.Inject(vfs.Fault{Ops: vfs.OpCreate, Count: -1, Err: syscall.ENOSPC})
	m.Learn(3, "a/b/1/c", false)
	m.Save()
	m.Add()
	m.Save()
	full.Remove()
	m.Save()
	if m.Latest() == before {
		t.Error("the mark is missing")
	}
	if m = d.start(); m.Of(3) != "a/b/1/c" {
		t.Errorf("after a restart it remembers %q of node 3", m.Of(3))
	}
}
