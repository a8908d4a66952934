//go:build darwin || freebsd

package vfs

import (
	"io/fs"
	"syscall"

	"golang.org/x/sys/unix"
)

// FreeSpace implements FS.
func (OS) FreeSpace(dir string) (uint64, error) {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return 0, &fs.PathError{Op: "statfs", Path: dir, Err: err}
	}
	return uint64(max(st.Bavail, 0)) * uint64(st.Bsize), nil
}

// TotalSpace implements FS.
func (OS) TotalSpace(dir string) (uint64, error) {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return 0, &fs.PathError{Op: "statfs", Path: dir, Err: err}
	}
	return (st.Blocks - uint64(st.Bfree) + uint64(st.Bavail)) * uint64(st.Bsize), nil
}

// WriteVecAt implements File, one buffer at a time.
func (f *osFile) WriteVecAt(bufs [][]byte, off int64) (int, error) {
	if off < 0 {
		return 0, &fs.PathError{Op: "pwritev", Path: f.Name(), Err: syscall.EINVAL}
	}
	var total int
	for _, b := range bufs {
		n, err := f.WriteAt(b, off+int64(total))
		total += n
		if err != nil {
			return total, err
		}
	}
	consume(bufs, total)
	return total, nil
}

// SyncData implements File with Sync, because no cheaper call makes data durable. On darwin
// os.File.Sync uses F_FULLFSYNC.
func (f *osFile) SyncData() error { return f.Sync() }

// StartWriteback implements File. The system has no call for it.
func (f *osFile) StartWriteback(int64, int64) error { return nil }

// abandoned is false, because the system does not tell whether others have the file open.
func (f *osFile) abandoned() bool { return false }

// syncInKernel syncs no file, so that SyncAll gives each a goroutine.
func syncInKernel([]File, []error) (n int) { return 0 }
