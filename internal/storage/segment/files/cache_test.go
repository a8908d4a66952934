package files

import (
	"errors"
	"io/fs"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
)

func must[T any](v T, err error) T {
	check(err)
	return v
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// node has a cache for 16 clean files, or 20 dirty ones.
type node struct {
	*Cache
	disk  *vfs.Mem
	slots []*Slot
}

func newNode() *node {
	disk := vfs.NewMem(1)
	return &node{Cache: NewCache(disk, 16), disk: disk}
}

// write makes more files, which hold their names and are dirty.
func (n *node) write(files int) *node {
	for range files {
		s := new(n.Slot(new("/"), int64(len(n.slots)), ".log"))
		n.slots = append(n.slots, s)
		check(s.Write(true, []byte(s.Name()), 0))
	}
	return n
}

func (n *node) want(t *testing.T, open int, syncs uint64) {
	t.Helper()
	if got := n.disk.Stats().Syncs; n.Open() != open || got != syncs {
		t.Fatalf("%d open files after %d syncs, want %d after %d", n.Open(), got, open, syncs)
	}
}

// before runs f once, before the next operation of a kind.
func (n *node) before(kind vfs.Op, f func()) {
	n.disk.SetHook(func(op vfs.Op, _ string, _ time.Duration) {
		if op == kind {
			n.disk.SetHook(nil)
			f()
		}
	})
}

func TestOpenFilesAreBounded(t *testing.T) {
	n := newNode().write(60)
	n.want(t, 20, 40)
	for _, s := range n.slots[40:] {
		check(s.Sync())
	}
	for _, s := range n.slots {
		b := make([]byte, len(s.Name()))
		if err := s.ReadFull(b, 0); err != nil || string(b) != s.Name() {
			t.Fatalf("%s has %q: %v", s.Name(), b, err)
		}
		n.want(t, 16, 60)
	}
	for _, s := range n.slots {
		s.Forget()
	}
	n.want(t, 0, 60)
}

func TestOpeningAFileWaitsForNoSyncWhileACleanOneCanGo(t *testing.T) {
	n := newNode().write(20)
	n.want(t, 20, 0)
	check(n.slots[19].Sync())
	n.write(1).want(t, 20, 1)
	n.write(1).want(t, 20, 2)
}

// A sync through a new descriptor need not report that earlier bytes were lost.
func TestASyncWaitsForThatOfAnEvictedFile(t *testing.T) {
	for _, want := range []error{nil, syscall.EIO} {
		synctest.Test(t, func(t *testing.T) {
			n, synced := newNode().write(20), make(chan error, 1)
			if want != nil {
				n.disk.Inject(vfs.Fault{Ops: vfs.OpSync})
			}
			n.before(vfs.OpSync, func() {
				go func() { synced <- n.slots[0].Sync() }()
				if synctest.Wait(); len(synced) > 0 {
					t.Error("it has not waited")
				}
			})
			n.write(1)
			if synctest.Wait(); len(synced) == 0 {
				t.Fatal("the evicted file was not synced")
			}
			for _, err := range []error{<-synced, n.slots[5].Sync(), n.Err()} {
				if !errors.Is(err, want) {
					t.Errorf("%v, want %v", err, want)
				}
			}
		})
	}
}

// A sync that begins before a write has ended does not cover it.
func TestAWriteBesideASyncIsSyncedBeforeItsFileIsClosed(t *testing.T) {
	n := newNode()
	n.before(vfs.OpWrite, func() { check(n.slots[0].Sync()) })
	n.write(1).slots[0].CloseIdle()
	n.want(t, 0, 2)
}

func TestAFileInUseIsNotClosed(t *testing.T) {
	n := newNode().write(1)
	s := n.slots[0]
	f := must(s.Acquire(false))
	must(s.Size()) // another user comes and goes
	n.write(40)
	if s.CloseIdle(); s.Forget() {
		t.Error("it counts as unused")
	}
	if _, err := f.Size(); err != nil {
		t.Fatal(err)
	}
	s.Release()
	if _, err := f.Size(); !errors.Is(err, fs.ErrClosed) {
		t.Errorf("after its last use: %v", err)
	}
}

func TestAMissingFileIsDamageUnlessItWasForgotten(t *testing.T) {
	n := newNode().write(2)
	n.slots[0].CloseIdle()
	n.slots[1].Forget()
	for i, s := range n.slots {
		check(n.disk.Remove(s.Path()))
		if _, err := s.Size(); !errors.Is(err, fs.ErrNotExist) || (DamageOf(err) != nil) != (i == 0) {
			t.Errorf("file %d: %v", i, err)
		}
	}
	n.want(t, 0, 1)
}

// Slow clients must not hold all files that may be open. Any number of them may read the same files.
func TestPinsHoldHalfOfTheFiles(t *testing.T) {
	n := newNode().write(10)
	for range 2 {
		var held []*Slot
		for _, s := range slices.Repeat(n.slots, 100) {
			err := s.Pin(time.Now())
			if err == nil {
				held = append(held, s)
			} else if !errors.Is(err, ErrPins) {
				t.Fatal(err)
			}
		}
		if len(held) != 8*100 {
			t.Fatalf("%d pins, want 100 of each of 8 files", len(held))
		}

		for _, s := range held {
			s.Unpin(time.Now())
		}
	}
}

func TestAJumpOfTheWallClockDoesNotFreeAFileThatIsBeingSent(t *testing.T) {
	s := newNode().write(1).slots[0]
	err := s.Pin(time.Now())
	check(err)
	s.Unpin(time.Now())
	if sent := s.Old().Sent; !strings.Contains(sent.String(), " m=") {
		t.Errorf("%v has no monotonic reading", sent)
	}
}
