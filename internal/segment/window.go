package segment

import (
	"io"
	"sync"
)

// window reads a file ahead, chunk by chunk, without filling the page cache. It drops each chunk
// from the cache twice: before reading, so that the disk is read and not the memory, and after
// reading, so that files which clients read stay in the cache.
type window struct {
	r    io.ReaderAt
	drop func(off, n int64) // drops a range of the file from the page cache
	keep bool               // leave the page cache as it is, because the segment is being written and read at its end
	buf  *[windowBytes]byte // nil until the first read
	at   int64              // the chunk in buf is bytes [at, at+n) of the file
	n    int
}

const windowBytes = 256 << 10

// windowBufs holds buffers for reuse. With many small segments, buffers would otherwise be most of
// the allocations of a pass over a log.
var windowBufs = sync.Pool{New: func() any { return new([windowBytes]byte) }}

// ReadAt implements io.ReaderAt.
func (w *window) ReadAt(b []byte, off int64) (int, error) {
	if off >= w.at && off+int64(len(b)) <= w.at+int64(w.n) {
		return copy(b, w.buf[off-w.at:]), nil
	}
	if len(b) > windowBytes {
		return w.r.ReadAt(b, off)
	}
	w.passed()
	if w.buf == nil {
		w.buf = windowBufs.Get().(*[windowBytes]byte)
	}
	if !w.keep {
		w.drop(off, windowBytes)
	}
	n, err := w.r.ReadAt(w.buf[:], off)
	w.at, w.n = off, n
	if n >= len(b) {
		return copy(b, w.buf[:]), nil
	}
	return copy(b, w.buf[:n]), err
}

// passed drops the chunk in buf from the page cache.
func (w *window) passed() {
	if w.n > 0 && !w.keep {
		w.drop(w.at, int64(w.n))
	}
	w.n = 0
}

// done gives the buffer back. The next read takes a new one.
func (w *window) done() {
	w.passed()
	if w.buf != nil {
		windowBufs.Put(w.buf)
		w.buf = nil
	}
}
