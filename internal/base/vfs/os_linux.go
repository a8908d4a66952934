package vfs

import (
	"cmp"
	"errors"
	"io"
	"io/fs"

	"golang.org/x/sys/unix"
)

// maxIovecs is how many buffers pwritev takes: Linux's UIO_MAXIOV.
const maxIovecs = 1024

// FreeSpace implements FS. It returns the space that an unprivileged process may still use.
func (OS) FreeSpace(dir string) (uint64, error) {
	st, err := statfs(dir)
	return st.Bavail * blockSize(&st), err
}

// TotalSpace implements FS.
func (OS) TotalSpace(dir string) (uint64, error) {
	st, err := statfs(dir)
	return (st.Blocks - st.Bfree + st.Bavail) * blockSize(&st), err
}

// blockSize returns the unit in which a file system counts its space. It is Frsize: Bsize is the
// size for fast transfers, which is 256 times as large in the folders that Docker Desktop shares.
// Some old file systems leave Frsize out.
func blockSize(st *unix.Statfs_t) uint64 { return uint64(cmp.Or(st.Frsize, st.Bsize)) }

func statfs(dir string) (st unix.Statfs_t, err error) {
	for {
		err := unix.Statfs(dir, &st)
		if err == nil {
			return st, nil
		}
		if !errors.Is(err, unix.EINTR) {
			return unix.Statfs_t{}, &fs.PathError{Op: "statfs", Path: dir, Err: err}
		}
	}
}

// WriteVecAt implements File with pwritev, and repeats it for the rest after a short write.
func (f *osFile) WriteVecAt(bufs [][]byte, off int64) (int, error) {
	if off < 0 {
		return 0, &fs.PathError{Op: "pwritev", Path: f.Name(), Err: unix.EINVAL}
	}
	var total int
	for bufs = consume(bufs, 0); len(bufs) > 0; {
		var n int
		err := f.control("pwritev", func(fd int) (err error) {
			n, err = unix.Pwritev(fd, bufs[:min(len(bufs), maxIovecs)], off)
			return err
		})
		if n > 0 {
			total += n
			off += int64(n)
			bufs = consume(bufs, n)
		}
		if err != nil {
			return total, err
		}
		if n <= 0 {
			// Nothing was written, and there is not an error: do not try forever.
			return total, &fs.PathError{Op: "pwritev", Path: f.Name(), Err: io.ErrShortWrite}
		}
	}
	return total, nil
}

// SyncData implements File with fdatasync.
func (f *osFile) SyncData() error { return f.control("fdatasync", unix.Fdatasync) }

// StartWriteback implements File with sync_file_range(SYNC_FILE_RANGE_WRITE). That queues dirty
// pages and does not wait until they are written, although it may wait for space in the device's
// queue.
func (f *osFile) StartWriteback(off, n int64) error {
	if n <= 0 {
		return nil // the kernel takes 0 for everything up to the end of the file
	}
	err := f.control("sync_file_range", func(fd int) error {
		return unix.SyncFileRange(fd, off, n, unix.SYNC_FILE_RANGE_WRITE)
	})
	if errors.Is(err, unix.ENOSYS) || errors.Is(err, unix.ESPIPE) {
		return nil // the file system or a sandbox does not have the call, which is only a hint
	}
	return err
}

// Allocate implements Allocator.
func (f *osFile) Allocate(size int64) error {
	return f.control("fallocate", func(fd int) error { return unix.Fallocate(fd, 0, 0, size) })
}

// abandoned says whether the file has no name, and no process has it open elsewhere. The kernel
// grants a write lease only to a file's one user (fcntl(2)).
func (f *osFile) abandoned() bool {
	var st unix.Stat_t
	if f.control("fstat", func(fd int) error { return unix.Fstat(fd, &st) }) != nil || st.Nlink > 0 {
		return false
	}
	return f.lease(unix.F_WRLCK) == nil && f.lease(unix.F_UNLCK) == nil
}

func (f *osFile) lease(kind int) error {
	return f.control("lease", func(fd int) error {
		_, err := unix.FcntlInt(uintptr(fd), unix.F_SETLEASE, kind)
		return err
	})
}
