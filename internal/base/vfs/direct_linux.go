package vfs

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"strconv"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	directBytes = 2 << 20 // the maximum size of one direct write: a huge page
	directCount = 8       // the maximum number of concurrent direct writes in a process
)

// directBuffers returns the idle buffers, or nil if the system has no huge pages. Direct writes
// from scattered pages are slower than writes through the page cache. The buffers stay until the
// process ends.
var directBuffers = sync.OnceValue(func() chan []byte {
	mode, err := os.ReadFile("/sys/kernel/mm/transparent_hugepage/enabled")
	if err != nil || bytes.Contains(mode, []byte("[never]")) {
		return nil
	}
	all, err := unix.Mmap(-1, 0, (directCount+1)*directBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err != nil {
		return nil
	}
	_ = unix.Madvise(all, unix.MADV_HUGEPAGE) // a hint
	all = all[-uintptr(unsafe.Pointer(&all[0]))%directBytes:]
	idle := make(chan []byte, directCount)
	for i := range directCount {
		idle <- all[i*directBytes:][:directBytes]
	}
	return idle
})

// openDirect opens the file again with O_DIRECT, which its readers must not share. It does so only on ext4 and XFS.
// These file systems invalidate the cached pages both before and after the write, so a concurrent reader can't leave
// stale pages in the page cache.
func (f *osFile) openDirect() (direct int, err error) {
	err = f.control("open", func(fd int) (err error) {
		var st unix.Statfs_t
		if unix.Fstatfs(fd, &st) != nil || st.Type != unix.EXT4_SUPER_MAGIC && st.Type != unix.XFS_SUPER_MAGIC || directBuffers() == nil {
			return errors.ErrUnsupported
		}
		direct, err = unix.Open("/proc/self/fd/"+strconv.Itoa(fd), unix.O_WRONLY|unix.O_DIRECT|unix.O_CLOEXEC, 0)
		return err
	})
	return direct, err
}

// writeDirect implements WriteDirect.
func (f *osFile) writeDirect(bufs [][]byte, off int64) (total int, err error) {
	fd, err := f.openDirect()
	if err != nil {
		return f.WriteVecAt(bufs, off)
	}
	defer func() { _ = unix.Close(fd) }() // nothing is buffered
	buf := <-directBuffers()
	defer func() { directBuffers() <- buf }()
	for bufs = consume(bufs, 0); len(bufs) > 0; {
		filled := 0
		for i := 0; i < len(bufs) && filled < directBytes; i++ {
			filled += copy(buf[filled:], bufs[i])
		}
		n, err := unix.Pwrite(fd, buf[:filled], off+int64(total))
		switch {
		case err == unix.EINTR:
		case err == unix.EINVAL || n == 0: // the disk has larger blocks
			n, err = f.WriteVecAt(bufs, off+int64(total))
			return total + n, err
		case err != nil:
			return total, &fs.PathError{Op: "pwrite", Path: f.Name(), Err: err}
		default:
			total, bufs = total+n, consume(bufs, n)
		}
	}
	return total, nil
}
