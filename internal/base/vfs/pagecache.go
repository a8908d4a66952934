package vfs

import "errors"

// DropCache asks the operating system to drop f's bytes [off, off+n) from the page cache, as far as
// they are on disk. A reader that checks a whole disk calls it, so that it reads from the disk and
// not from memory, and does not displace files that others use. It guarantees nothing.
func DropCache(f File, off, n int64) {
	if d, ok := f.(interface{ dropCache(off, n int64) }); ok && n > 0 {
		d.dropCache(off, n)
	}
}

// PageBytes is the unit of WriteDirect.
const PageBytes = 4096

// WriteDirect is f.WriteVecAt for whole pages that will not be read soon. Where the system supports
// it, the write bypasses the page cache and waits for the disk, which takes much less CPU time. The
// bytes still need a sync.
func WriteDirect(f File, bufs [][]byte, off int64) (int, error) {
	if d, ok := f.(interface {
		writeDirect(bufs [][]byte, off int64) (int, error)
	}); ok {
		return d.writeDirect(bufs, off)
	}
	return f.WriteVecAt(bufs, off)
}

// CheckPageCache tests, with a scratch file in dir, how the operating system reports the pages that it has cached. A way
// that gives wrong results there is not used again by this process. It reports whether a truthful way is left. After an
// error, as on a full disk, nothing has changed.
func CheckPageCache(dir string) (visible bool, err error) { return checkPageCache(dir) }

// Cached reports whether all of f's bytes [off, off+n) are in the page cache. It returns false if the system can't
// report that.
func Cached(f File, off, n int64) bool {
	c, ok := f.(interface{ cached(off, n int64) bool })
	return ok && n > 0 && c.cached(off, n)
}

// Resident is like Cached, for a caller that will not send the bytes. It returns true if CheckPageCache has found that the
// system can't tell, so that reads from memory do not queue for the disk. On Mem, only Cached records that the kernel is
// sending the bytes.
func Resident(f File, off, n int64) bool {
	if r, ok := f.(interface{ resident(off, n int64) bool }); ok {
		return r.resident(off, n)
	}
	return Cached(f, off, n)
}

// Evict drops f, which has size bytes, from the page cache, and reports whether all of it is gone.
// Bytes that the kernel is still sending (Send) stay, however slow the client is. So do bytes that
// are not on the disk yet.
func Evict(f File, size int64) bool {
	e, ok := f.(interface{ evict(size int64) bool })
	return !ok || e.evict(size) // a file without evict does not support Send either
}

// TruncateSent is f.Truncate for a file of which the kernel may still be sending bytes after size,
// perhaps for an earlier process. The client gets the old bytes, whatever is written afterwards.
// Truncate alone fills the rest of the new last page with zeros, and later writes go to that page.
// Nothing else may use f meanwhile.
func TruncateSent(f File, size int64) error {
	if d, ok := f.(interface{ detach(off int64) error }); ok && size > 0 { // else no page stays
		if err := d.detach(size); err != nil {
			return err
		}
	}
	return f.Truncate(size)
}

// ErrWouldBlock says that a socket takes no more bytes at the moment.
var ErrWouldBlock = errors.New("vfs: the socket is full")

// Send sends up to n of f's bytes from off on to a socket that does not block, without copying them
// to the process. It returns how many bytes the socket has taken; 0 without an error means that the
// file ends at off. Errors are ErrWouldBlock, errors.ErrUnsupported if f or the system can't do
// this, and *fs.PathError.
func Send(socket uintptr, f File, off, n int64) (int64, error) {
	if s, ok := f.(interface {
		send(socket int, off, n int64) (int64, error)
	}); ok {
		return s.send(int(socket), off, n)
	}
	return 0, errors.ErrUnsupported
}

// Pager is a File whose bytes [off, off+n) can be moved between the page cache and the disk on request. The methods are
// safe for concurrent use, and guarantee nothing: the next read or sync reports any error.
type Pager interface {
	// ReadPages reads the bytes into the page cache. It turns the kernel's read-ahead off for this File.
	ReadPages(off, n int64)
	// AllowReadAhead turns it on again.
	AllowReadAhead()
	// WritePages writes those of the bytes that are dirty, and waits for the disk.
	WritePages(off, n int64)
}
