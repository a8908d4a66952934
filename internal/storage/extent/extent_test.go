package extent

import (
	"bytes"
	"errors"
	"syscall"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/vfs"
)

type fixture struct {
	t    *testing.T
	disk *vfs.Mem
	clk  *clock.Sim
	pool *Pool
	tidy time.Duration // asked for last
}

func newFixture(t *testing.T) *fixture {
	x := &fixture{t: t, disk: vfs.NewMem(1), clk: clock.NewSim(time.Unix(1e9, 0))}
	for _, dir := range []string{"/wal", "/topic"} {
		if err := vfs.MkdirAllSync(x.disk, dir); err != nil {
			t.Fatal(err)
		}
	}
	number := uint32(0)
	x.pool = NewPool(Config{
		FS: x.disk, Dir: "/wal", Clock: x.clk, Number: func() uint32 { number++; return number }, TidyAfter: func(d time.Duration) { x.tidy = d },
		LeastReuse: 1000, MostReuse: 100_000, FreeSpace: 1 << 20,
	})
	return x
}

func (x *fixture) take() *File {
	x.t.Helper()
	f, err := x.pool.Take()
	if err != nil {
		x.t.Fatal(err)
	}
	return f
}

func (x *fixture) write(f *File, data ...string) {
	x.t.Helper()
	for _, d := range data {
		f.Stage([]byte(d))
	}
	if _, err := f.Write(Buffered); err != nil {
		x.t.Fatal(err)
	}
}

// old makes the file of a deleted segment.
func (x *fixture) old(name string, size int) {
	x.t.Helper()
	f, err := x.disk.Create(name)
	if err != nil {
		x.t.Fatal(err)
	}
	if _, err := f.WriteAt(bytes.Repeat([]byte{0xAB}, size), 0); err != nil {
		x.t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		x.t.Fatal(err)
	}
}

func (x *fixture) drain() {
	x.t.Helper()
	for {
		if done, err := x.pool.Tidy(); err != nil {
			x.t.Fatal(err)
		} else if !done {
			return
		}
	}
}

func (x *fixture) content(name string) string {
	x.t.Helper()
	f, err := x.disk.Open(name)
	if err != nil {
		x.t.Fatal(err)
	}
	defer f.Close()
	n, _ := f.Size()
	b := make([]byte, n)
	if _, err := f.ReadAt(b, 0); n > 0 && err != nil {
		x.t.Fatal(err)
	}
	return string(b)
}

func (x *fixture) names() int {
	x.t.Helper()
	names, err := x.disk.List("/wal")
	if err != nil {
		x.t.Fatal(err)
	}
	return len(names)
}

// A call that the extent's state does not allow is refused, and changes nothing.
func TestEachStateRefusesWhatBreaksARule(t *testing.T) {
	x := newFixture(t)
	f := x.take()
	x.write(f, "one", "two")
	if f.TakeOver(6) {
		t.Error("a segment takes over an extent that is being written")
	}
	if err := f.Cut(3); !errors.Is(err, ErrState) {
		t.Errorf("cut while it is being written: %v", err)
	}
	f.Stage([]byte("three"))
	if err := f.End(); !errors.Is(err, ErrState) {
		t.Errorf("ended before what is staged was written: %v", err)
	}
	x.write(f)
	if err := f.End(); err != nil {
		t.Fatal(err)
	}
	f.Stage([]byte("four"))
	if _, err := f.Write(Buffered); !errors.Is(err, ErrState) {
		t.Errorf("written to after its end: %v", err)
	}
	if f.TakeOver(6) {
		t.Error("a segment takes over an extent of which it has a part")
	}
	if err := f.Cut(6); err != nil || x.content(f.Name()) != "onetwo" {
		t.Fatalf("%v, %q", err, x.content(f.Name()))
	}
	if !f.TakeOver(6) {
		t.Error("a segment that has all of an extent can't take it over")
	}
	if err := f.Cut(3); !errors.Is(err, ErrState) {
		t.Errorf("cut after a segment has taken it over: %v", err)
	}
}

// A failed write may leave any part of its data in the file. End removes it.
func TestNothingOfAFailedWriteIsLeft(t *testing.T) {
	x := newFixture(t)
	f := x.take()
	x.write(f, "sound")
	x.disk.Inject(vfs.Fault{Ops: vfs.OpWrite, Err: syscall.ENOSPC})
	f.Stage(bytes.Repeat([]byte("x"), 20_000))
	if _, err := f.Write(Buffered); !errors.Is(err, syscall.ENOSPC) || f.Staged() {
		t.Fatal(err)
	}
	if err := f.End(); err != nil || x.content(f.Name()) != "sound" {
		t.Fatalf("%v, %q", err, x.content(f.Name()))
	}
}

func TestAReleasedExtentStaysWhileItIsRead(t *testing.T) {
	x := newFixture(t)
	f := x.take()
	x.write(f, "data")
	f.BeginRead()
	x.pool.Release([]*File{f})
	if x.drain(); x.names() != 1 {
		t.Fatal("removed under its reader")
	}
	f.EndRead()
	if x.drain(); x.names() != 0 {
		t.Fatal("still there")
	}
}

func TestOnlyAFileOfNobodyIsWrittenOver(t *testing.T) {
	for _, c := range []struct {
		name string
		do   func(x *fixture) (sent time.Time)
		want bool
	}{
		{"it was never sent", func(*fixture) time.Time { return time.Time{} }, true},
		{"it was sent a moment ago", func(x *fixture) time.Time { return x.clk.Now().Add(-SentFor) }, false},
		{"it was sent long ago", func(x *fixture) time.Time { return x.clk.Now().Add(-SentFor - 1) }, true},
		{"it has another name", func(x *fixture) time.Time {
			if err := x.disk.Link("/topic/old", "/topic/copy"); err != nil {
				x.t.Fatal(err)
			}
			return time.Time{}
		}, false},
		{"it is small", func(x *fixture) time.Time { x.old("/topic/old", 999); return time.Time{} }, false},
		{"it is larger than all may be", func(x *fixture) time.Time { x.old("/topic/old", 100_001); return time.Time{} }, false},
		{"the disk is full", func(x *fixture) time.Time { x.disk.SetCapacity(x.disk.Used() + 1000); return time.Time{} }, false},
		{"no partition is busy", func(x *fixture) time.Time { x.clk.Advance(reuseFor); return time.Time{} }, false},
	} {
		x := newFixture(t)
		x.take()
		x.old("/topic/old", 30_000)
		sent := c.do(x)
		got := x.pool.Reuse("/topic/old", sent)
		_, err := x.disk.Stat("/topic/old")
		if got != c.want || got != (err != nil) {
			t.Errorf("%s: taken %v, its name: %v", c.name, got, err)
		}
		if !got {
			continue
		}
		f := x.take()
		x.write(f, "new")
		if s := x.content(f.Name()); len(s) != 30_000 || s[:3+minZeroGap] != "new"+string(make([]byte, minZeroGap)) || s[29_999] != 0xAB {
			t.Errorf("%s: not written over the old file, with zeros behind", c.name)
		}
		if err := f.End(); err != nil || x.content(f.Name()) != "new" {
			t.Errorf("%s: old data is left behind the end (%v)", c.name, err)
		}
	}
}

func TestOldFilesWaitOnlyWhileTheyAreOfUse(t *testing.T) {
	for _, c := range []struct {
		name string
		do   func(x *fixture)
		left bool
	}{
		{"shortly after", func(x *fixture) { x.clk.Advance(reuseFor / 2) }, true},
		{"when no partition was busy for long", func(x *fixture) { x.clk.Advance(reuseFor) }, false},
		{"when the disk fills", func(x *fixture) { x.disk.SetCapacity(x.disk.Used() + 1000) }, false},
	} {
		x := newFixture(t)
		x.take()
		x.old("/topic/old", 30_000)
		if !x.pool.Reuse("/topic/old", time.Time{}) || x.tidy != reuseCheck {
			t.Fatalf("not taken, or not looked at again (%v)", x.tidy)
		}
		before := x.names()
		c.do(x)
		x.drain()
		if left := x.names() == before; left != c.left {
			t.Errorf("%s: the file waits: %v", c.name, left)
		}
	}
}
