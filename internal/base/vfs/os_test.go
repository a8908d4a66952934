package vfs

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
)

// WriteVecAt writes more buffers than the kernel takes in one call completely and in order, also if
// some are empty.
func TestOSWriteVecAtLongerThanIovMax(t *testing.T) {
	f, err := OS{}.Create(filepath.Join(t.TempDir(), "f"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	var bufs [][]byte
	var want []byte
	for i := range 2600 {
		b := bytes.Repeat([]byte{byte(i), byte(i >> 8)}, i%4)
		bufs = append(bufs, b)
		want = append(want, b...)
	}
	n, err := f.WriteVecAt(bufs, 100)
	if err != nil || n != len(want) {
		t.Fatalf("WriteVecAt = %d, %v; want %d, nil", n, err, len(want))
	}
	got := make([]byte, len(want))
	if _, err := f.ReadAt(got, 100); err != nil || !bytes.Equal(got, want) {
		t.Fatalf("read back differs (err %v)", err)
	}
}

// A write beside Close writes to the right file or returns fs.ErrClosed. It never writes to another
// file that has got the same descriptor.
func TestOSCloseDuringVectoredWrite(t *testing.T) {
	dir := t.TempDir()
	for range 50 {
		f, err := OS{}.Create(filepath.Join(dir, "a"))
		if err != nil {
			t.Fatal(err)
		}
		var wg sync.WaitGroup
		wg.Go(func() {
			for {
				if _, err := f.WriteVecAt([][]byte{[]byte("stray")}, 0); err != nil {
					if !errors.Is(err, fs.ErrClosed) {
						t.Errorf("write after close: %v", err)
					}
					return
				}
			}
		})
		if err := f.Close(); err != nil {
			t.Error(err)
		}
		g, err := OS{}.Create(filepath.Join(dir, "b"))
		if err != nil {
			t.Fatal(err)
		}
		wg.Wait()
		if n, err := g.Size(); n != 0 || err != nil {
			t.Fatalf("the other file has %d bytes (%v)", n, err)
		}
		g.Close()
	}
}

// Errors of the device are returned. /dev/full is a device of Linux that behaves like a full disk.
func TestOSWriteErrorsSurface(t *testing.T) {
	if _, err := os.Stat("/dev/full"); err != nil {
		t.Skip("no /dev/full here")
	}
	f, err := OS{}.OpenReadWrite("/dev/full")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if n, err := f.WriteVecAt([][]byte{[]byte("x")}, 0); err == nil || n != 0 {
		t.Fatalf("WriteVecAt = %d, %v; want an error", n, err)
	}
	if err := f.SyncData(); err == nil {
		t.Fatal("SyncData of a device that cannot sync returned nil")
	}
}

// Records are for the server's user, and for its group at most.
func TestOthersCannotReadTheFiles(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data", "topic")
	if err := (OS{}).MkdirAll(dir); err != nil {
		t.Fatal(err)
	}
	f, err := (OS{}).Create(filepath.Join(dir, "log"))
	if err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	lock, err := (OS{}).Lock(filepath.Join(dir, "lock"))
	if err != nil {
		t.Fatal(err)
	}
	if err := lock.Close(); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"..", ".", "log", "lock"} {
		if info, err := os.Stat(filepath.Join(dir, name)); err != nil || info.Mode().Perm()&0o027 != 0 {
			t.Errorf("%s: %v, %v", name, info.Mode(), err)
		}
	}
}

func TestLockedSeesALockButNoOtherCaller(t *testing.T) {
	name := filepath.Join(t.TempDir(), "LOCK")
	l := must(OS{}.Lock(name))
	if !(OS{}).Locked(name) {
		t.Error("the lock is not seen")
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			for range 5000 {
				if (OS{}).Locked(name) {
					t.Error("another caller is taken for a lock")
					return
				}
			}
		})
	}
	wg.Wait()
}

// A program that embeds a node may start processes while it restarts the node.
func TestALockEndsWhileProcessesStart(t *testing.T) {
	name := filepath.Join(t.TempDir(), "LOCK")
	var done atomic.Bool
	var starter sync.WaitGroup
	defer starter.Wait()
	starter.Go(func() {
		defer done.Store(true)
		for range 300 {
			if err := exec.Command("true").Run(); err != nil {
				t.Error(err)
				return
			}
		}
	})
	for !done.Load() {
		lock, err := OS{}.Lock(name)
		if err != nil {
			t.Fatal(err)
		}
		if err := lock.Close(); err != nil {
			t.Fatal(err)
		}
		if (OS{}).Locked(name) {
			t.Fatal("the file is still locked")
		}
	}
}
