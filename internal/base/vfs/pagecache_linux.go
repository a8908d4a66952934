package vfs

import (
	"cmp"
	"errors"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// dropCache implements DropCache with posix_fadvise(POSIX_FADV_DONTNEED).
func (f *osFile) dropCache(off, n int64) {
	_ = f.control("fadvise", func(fd int) error { return unix.Fadvise(fd, off, n, unix.FADV_DONTNEED) })
}

// cached implements Cached.
func (f *osFile) cached(off, n int64) bool {
	page := int64(os.Getpagesize())
	count, err := f.pages(off, n)
	return err == nil && count == (off+n-1)/page-off/page+1
}

// resident implements Resident.
func (f *osFile) resident(off, n int64) bool {
	unknown := int(rejectedProbes.Load()) == len(pageProbes)
	return unknown || Cached(f, off, n)
}

// evict implements Evict.
func (f *osFile) evict(size int64) bool {
	f.dropCache(0, size)
	count, err := f.pages(0, size)
	return err == nil && count == 0
}

// detach takes the page with the byte at off out of the page cache, even while a socket has it.
// Only a direct write does that, so detach writes the page's bytes again with O_DIRECT. The file
// may grow to the end of the page. Truncate takes the later pages out without changing them.
//
// The page stays if it can't be read, if the file system has no direct writes, or if the write
// needs space that the disk lacks.
func (f *osFile) detach(off int64) error {
	size := os.Getpagesize()
	page, err := unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE) // aligned, as O_DIRECT requires
	if err != nil {
		return os.NewSyscallError("mmap", err)
	}
	defer func() { _ = unix.Munmap(page) }() // fails only for a wrong address
	off -= off % int64(size)
	if n, err := f.ReadAt(page, off); n == 0 || err != nil && err != io.EOF {
		return nil
	}
	err = f.control("direct write", func(fd int) error {
		flags, err := unix.FcntlInt(uintptr(fd), unix.F_GETFL, 0)
		if err == nil {
			_, err = unix.FcntlInt(uintptr(fd), unix.F_SETFL, flags|unix.O_DIRECT)
		}
		if err != nil {
			return err
		}
		_, err = unix.Pwrite(fd, page, off)
		_, restored := unix.FcntlInt(uintptr(fd), unix.F_SETFL, flags)
		return cmp.Or(restored, err)
	})
	if errors.Is(err, unix.EINVAL) || errors.Is(err, errors.ErrUnsupported) || errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) {
		return nil
	}
	return err
}

// send implements Send with sendfile. It passes an explicit offset, so the file's shared position does not change.
func (f *osFile) send(socket int, off, n int64) (int64, error) {
	var sent int
	var full bool
	err := f.control("sendfile", func(fd int) (err error) {
		sent, err = unix.Sendfile(socket, fd, &off, int(min(n, 1<<30)))
		if full = err == unix.EAGAIN; full {
			return nil
		}
		return err
	})
	switch {
	case full:
		return 0, ErrWouldBlock
	case errors.Is(err, unix.EINVAL), errors.Is(err, unix.ENOSYS):
		return 0, errors.ErrUnsupported
	case err != nil:
		return 0, err
	}
	return int64(sent), nil
}
