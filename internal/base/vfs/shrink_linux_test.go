package vfs

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// diskWith is a disk of which a percentage is free. It calls looked whenever it is asked for that.
type diskWith struct {
	OS
	free   uint64
	looked func()
}

func (d *diskWith) TotalSpace(string) (uint64, error) { return 100, nil }

func (d *diskWith) FreeSpace(string) (uint64, error) {
	if d.looked != nil {
		d.looked()
	}
	return d.free, nil
}

func sparseFile(t *testing.T, size int64) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "segment")
	if err := errors.Join(os.WriteFile(name, nil, 0o600), os.Truncate(name, size)); err != nil {
		t.Fatal(err)
	}
	return name
}

func TestWhichFilesAShrinkerTakes(t *testing.T) {
	large := 2 * shrinkStep()
	for name, c := range map[string]struct {
		size, waiting int64
		free          uint64
		running, want bool
	}{
		"a large file":      {large, 0, 50, true, true},
		"a small file":      {shrinkStep(), 0, 50, true, false},
		"too much waits":    {large, shrinkBytes, 50, true, false},
		"a crowded disk":    {large, 0, 24, true, false},
		"it is not running": {large, 0, 50, false, false},
	} {
		file := sparseFile(t, c.size)
		s := NewShrinker(&diskWith{free: c.free}, "")
		s.setRunning(c.running)
		s.bytes.Store(c.waiting)
		taken := s.Remove(file)
		if _, err := os.Stat(file); taken != c.want || errors.Is(err, fs.ErrNotExist) != c.want {
			t.Errorf("%s: taken is %v, and the file's state is %v", name, taken, err)
		}
		ended, end := context.WithCancel(t.Context())
		end()
		s.Run(ended)
		if left := s.bytes.Load() - c.waiting; left != 0 {
			t.Errorf("%s: %d bytes wait after the end", name, left)
		}
	}
}

func TestAShrinkerChangesOnlyAbandonedFiles(t *testing.T) {
	for name, c := range map[string]struct {
		use   func(file string) error
		steps int
	}{
		"nothing uses it":     {func(string) error { return nil }, 4},
		"it has another name": {func(file string) error { return os.Link(file, file+".copy") }, 0},
		"it is being read": {func(file string) error {
			f, err := os.Open(file)
			t.Cleanup(func() { f.Close() })
			return err
		}, 0},
	} {
		file := sparseFile(t, 3*shrinkStep()+1)
		disk := &diskWith{free: 50}
		s := NewShrinker(disk, "")
		s.setRunning(true)
		if err := c.use(file); err != nil || !s.Remove(file) {
			t.Fatalf("%s: the file was not taken: %v", name, err)
		}
		f := <-s.queue
		if err := f.lease(syscall.F_WRLCK); errors.Is(err, syscall.EINVAL) {
			f.Close()
			t.Skip("the file system has no leases")
		}
		sizes := map[int64]bool{}
		disk.looked = func() {
			size, _ := f.Size()
			sizes[size] = true
		}
		s.free(t.Context(), f)
		if len(sizes) != c.steps {
			t.Errorf("%s: the file had the sizes %v, want %d of them", name, sizes, c.steps)
		}
	}
}
