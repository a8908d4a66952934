package diskspace

import (
	"errors"
	"log/slog"
	"syscall"
	"testing"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/vfs"
)

// The ballast is written if there is enough space, deleted once when it is needed, and found again
// after a restart.
func TestBallastIsWrittenAndReleased(t *testing.T) {
	disk := vfs.NewMem(1)
	if err := disk.MkdirAll("/d"); err != nil {
		t.Fatal(err)
	}
	quiet := slog.New(slog.DiscardHandler)
	b := newBallast(disk, clock.System{}, "/d", defaultBallast, quiet)
	if b.release() {
		t.Fatal("released a ballast that was never written")
	}
	b.refill(t.Context(), Reserve, Reserve)
	if disk.Used() != 0 {
		t.Fatal("wrote the ballast to a disk without enough space")
	}
	b.refill(t.Context(), 1<<40, Reserve)
	if used := disk.Used(); used < defaultBallast {
		t.Fatalf("the ballast has %d bytes", used)
	}
	if b = newBallast(disk, clock.System{}, "/d", defaultBallast, quiet); !b.release() {
		t.Fatal("a restarted node does not find its ballast")
	}
	if b.release() || disk.Used() >= defaultBallast {
		t.Fatalf("after the release: %d bytes used", disk.Used())
	}
}

// A copy of a data directory may have holes in place of the ballast's blocks. Such a file holds
// back no space, and the node writes it again.
func TestABallastWithHolesIsNone(t *testing.T) {
	disk := vfs.NewMem(1)
	if err := disk.MkdirAll("/d"); err != nil {
		t.Fatal(err)
	}
	f, err := disk.Create("/d/reserve")
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(f.Truncate(1<<20), f.Close()); err != nil {
		t.Fatal(err)
	}
	quiet := slog.New(slog.DiscardHandler)
	b := newBallast(disk, clock.System{}, "/d", 1<<20, quiet)
	if b.release() {
		t.Error("released a file that took no space")
	}
	b.refill(t.Context(), 1<<40, Reserve)
	if used := disk.Used(); used != 1<<20 {
		t.Errorf("the new ballast takes %d bytes", used)
	}
}

// Only on a full disk does a start use the ballast.
func TestAStartUsesTheBallastOnAFullDisk(t *testing.T) {
	disk := vfs.NewMem(1)
	if err := disk.MkdirAll("/d"); err != nil {
		t.Fatal(err)
	}
	quiet := slog.New(slog.DiscardHandler)
	newBallast(disk, clock.System{}, "/d", 1<<20, quiet).refill(t.Context(), 1<<40, Reserve)
	for _, c := range []struct{ free, used int64 }{{2 << 20, 1 << 20}, {4096, 0}} {
		disk.SetCapacity(disk.Used() + c.free)
		if FreeBallastIfLow(disk, "/d", quiet); disk.Used() != c.used {
			t.Errorf("with %d bytes free the ballast takes %d, want %d", c.free, disk.Used(), c.used)
		}
	}
}

// Copies and compactions leave the reserve to committed records. Compaction also leaves space for
// the next writes of clients.
func TestCopiesLeaveTheReserve(t *testing.T) {
	disk := vfs.NewMem(1)
	disk.SetCapacity(100 << 20)
	g := New(Config{FS: disk, Dir: "/", Clock: clock.System{}, Logger: slog.New(slog.DiscardHandler), Reserve: 40 << 20,
		LogError: func() error { return nil }, OnFull: func(bool) {}})
	for _, x := range []struct {
		mib     int64
		canWait bool
		fits    bool
	}{{60, false, true}, {61, false, false}, {50, true, true}, {51, true, false}} {
		if err := g.CheckCapacity(x.mib<<20, x.canWait); (err == nil) != x.fits || err != nil && !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("%+v: %v", x, err)
		}
	}
}

func TestBufferedRecordsCountAsUsedSpace(t *testing.T) {
	disk := vfs.NewMem(1)
	disk.SetCapacity(100 << 20)
	var buffered int64
	g := New(Config{FS: disk, Dir: "/", Clock: clock.System{}, Logger: slog.New(slog.DiscardHandler), Reserve: 40 << 20,
		LogError: func() error { return nil }, OnFull: func(bool) {}, Buffered: func() int64 { return buffered }})

	for _, x := range []struct {
		mib                int64
		writable, copyFits bool
	}{{0, true, true}, {55, true, false}, {61, false, false}, {200, false, false}, {0, true, true}} {
		buffered = x.mib << 20
		g.check()
		writable := g.Writable() == nil
		copyFits := g.CheckCapacity(10<<20, false) == nil
		if writable != x.writable || copyFits != x.copyFits {
			t.Errorf("%+v: writable %v, a copy fits %v", x, writable, copyFits)
		}
	}
}
