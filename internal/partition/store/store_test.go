package store

import (
	"errors"
	"log/slog"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/segment"
)

func open(t *testing.T, s *Store, number uint64) *Generation {
	t.Helper()
	if err := s.cfg.FS.MkdirAll(s.Path(number)); err != nil {
		t.Fatal(err)
	}
	g, err := s.OpenLog(s.Empty(number, 0), segment.Config{SegmentBytes: 1 << 10, RetentionBytes: -1, RetentionAge: -1})
	if err != nil {
		t.Fatal(err)
	}
	return g
}

// A staged generation is installed under its own index only. The one that it replaces is removed
// after that.
func TestInstallReplacesTheGenerationInUse(t *testing.T) {
	fs, clk := vfs.NewMem(1), clock.NewSim(time.UnixMilli(1_700_000_000_000))
	env := segment.Env{Files: segment.NewFiles(fs, 16), Clock: clk, Logger: slog.New(slog.DiscardHandler), NewID: rand.Uint64, Changed: func() {}}
	s := New(Config{FS: fs, Env: env, Dir: "/data/t/0.1", Doubtful: func() bool { return false }})
	s.Use(open(t, s, 0))
	s.Stage(open(t, s, 7), clk.Now())
	told := 0
	if g := s.Install(5, func(*Generation) { told++ }); g.Number != 0 || told != 0 {
		t.Fatalf("the snapshot at index 5 installed generation %d", g.Number)
	}
	if g := s.Install(7, func(*Generation) { told++ }); g.Number != 7 || told != 1 {
		t.Fatalf("the snapshot at index 7 installed generation %d, told %d times", g.Number, told)
	}
	if err := s.RemoveRetired(); err != nil {
		t.Fatal(err)
	}
	if numbers, err := s.Numbers(); err != nil || !slices.Equal(numbers, []uint64{7}) {
		t.Fatalf("generations %v on disk, %v", numbers, err)
	}
	s.Close(func() {})
	if err := s.With(func(*segment.Log) error { return nil }); !errors.Is(err, multiraft.ErrStopped) {
		t.Fatalf("after Close: %v", err)
	}
}

// A generation that can't be removed does not keep the other retired ones on the disk.
func TestAllRetiredGenerationsAreTried(t *testing.T) {
	fs, clk := vfs.NewMem(1), clock.NewSim(time.UnixMilli(1_700_000_000_000))
	env := segment.Env{Files: segment.NewFiles(fs, 16), Clock: clk, Logger: slog.New(slog.DiscardHandler), NewID: rand.Uint64, Changed: func() {}}
	s := New(Config{FS: fs, Env: env, Dir: "/data/t/0.1", Doubtful: func() bool { return false }})
	s.Retire(open(t, s, 3))
	s.Retire(open(t, s, 7))
	fs.Inject(vfs.Fault{Ops: vfs.OpRemove, Count: 1, Err: syscall.EIO})
	if err := s.RemoveRetired(); !errors.Is(err, syscall.EIO) {
		t.Fatalf("the removal returned %v", err)
	}
	if numbers, err := s.Numbers(); err != nil || !slices.Equal(numbers, []uint64{3}) {
		t.Fatalf("generations %v on disk, %v", numbers, err)
	}
}
