package segment

import (
	"errors"
	"io"
	"syscall"
)

// A disk reports most damage itself: the read of a sector fails with EIO, while the rest of the
// file can be read and written. That is damage like a wrong checksum.

const (
	// pageBytes is the unit in which reads from the page cache fail.
	pageBytes = 4 << 10
	// noData stands for a byte that can't be read. It makes an offset or a length negative.
	noData = 0xa5
	// unreadablePage is the reason of such damage.
	unreadablePage = "the disk can't read it"
)

// badPage reports whether err is that of a read which the disk has refused.
func badPage(err error) bool {
	var e *IOError
	return errors.As(err, &e) && e.Op == "read" && errors.Is(err, syscall.EIO)
}

// aroundBadPages reads a file, and fills the pages that can't be read with noData. So the batches
// beside such a page stay readable. The caller must check the CRCs. It must not remove the only
// copy of a batch by the result, because the next read may succeed.
type aroundBadPages struct{ r io.ReaderAt }

// ReadAt implements io.ReaderAt.
func (a aroundBadPages) ReadAt(b []byte, off int64) (int, error) {
	n, err := a.r.ReadAt(b, off)
	if !refused(err) {
		return n, err
	}
	for n < len(b) {
		at := off + int64(n)
		page := b[n:min(len(b), n+int(pageBytes-at%pageBytes))]
		got, err := a.r.ReadAt(page, at)
		if got < len(page) && !refused(err) {
			return n + got, err
		}
		for i := got; i < len(page); i++ {
			page[i] = noData
		}
		n += len(page)
	}
	return n, nil
}

// refusals reads a file, and notes whether the disk has refused a read.
type refusals struct {
	r    io.ReaderAt
	seen bool
}

// ReadAt implements io.ReaderAt.
func (x *refusals) ReadAt(b []byte, off int64) (int, error) {
	n, err := x.r.ReadAt(b, off)
	x.seen = x.seen || refused(err)
	return n, err
}

// readAround is Slot.ReadFull with aroundBadPages. Bytes that a cut file lacks are noData too.
func readAround(s *slot, b []byte, off int64) error {
	n, err := aroundBadPages{s}.ReadAt(b, off)
	if n < len(b) && !fileEnded(err) {
		return ioErr("read", s.Path(), err)
	}
	for ; n < len(b); n++ {
		b[n] = noData
	}
	return nil
}

// refused is badPage for the error of a ReadAt.
func refused(err error) bool { return errors.Is(err, syscall.EIO) && badPage(ioErr("read", "", err)) }
