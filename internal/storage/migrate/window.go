package migrate

import (
	"cmp"
	"errors"
	"hash/crc32"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment/files"
)

const (
	windowBytes = 256 << 10
	pageBytes   = 4 << 10
	// largeBatch is the size above which a batch's CRC is verified before memory is allocated for it.
	largeBatch = 4 << 20

	magic   = 2  // the version of the batch format
	magicAt = 16 // the position of a batch's magic byte
	crcFrom = 21 // the first byte that its CRC covers
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// window reads a file through a buffer. Bytes that the disk has lost read as zeros, so that they
// fail their checks like any other corruption.
type window struct {
	file io.ReaderAt
	size int64
	pos  int64 // of buf
	buf  []byte
	read int64 // bytes that a survey has yet to report
	err  error // the first error other than corruption; results are invalid after it
}

// isLoss reports whether err means that bytes of a file are unreadable or missing.
func isLoss(err error) bool {
	return errors.Is(err, syscall.EIO) || errors.Is(err, io.EOF) || files.DamageOf(err) != nil
}

// at returns n bytes, which are valid until the next call, or nil if they lie outside the file.
func (w *window) at(pos, n int64) []byte {
	if pos < 0 || pos+n > w.size {
		return nil
	}

	buffered := pos >= w.pos && pos+n <= w.pos+int64(len(w.buf))
	if !buffered {
		size := min(max(n, windowBytes), w.size-pos)
		w.pos = pos
		w.buf = slices.Grow(w.buf[:0], int(size))[:size]
		w.read += size
		if got, _ := w.file.ReadAt(w.buf, pos); got < len(w.buf) {
			w.fillByPages()
		}
	}
	return w.buf[pos-w.pos:][:n]
}

// fillByPages fills the buffer page by page, so that a bad sector loses only the page that contains it.
func (w *window) fillByPages() {
	rest := w.buf
	pos := w.pos
	for len(rest) > 0 && w.err == nil {
		page := rest[:min(int64(len(rest)), pageBytes-pos%pageBytes)]
		n, err := w.file.ReadAt(page, pos)
		clear(page[n:])
		if !isLoss(err) {
			w.err = err
		}

		rest = rest[len(page):]
		pos += int64(len(page))
	}
}

// header returns the header at pos. ok says that it has the right version, and that its batch fits
// into the file.
func (w *window) header(pos int64) (h record.Header, ok bool) {
	b := w.at(pos, record.BatchOverhead)
	if b == nil || b[magicAt] != magic {
		return h, false
	}
	h, err := record.ParseHeader(b)
	return h, err == nil && h.Size() >= record.BatchOverhead && pos+int64(h.Size()) <= w.size
}

// batch returns the batch whose header is at pos, or nil if it fails record.Check.
func (w *window) batch(pos int64, h record.Header) []byte {
	end := pos + int64(h.Size())
	if h.Size() > largeBatch {
		var crc uint32
		for at := pos + crcFrom; at < end; at += windowBytes {
			crc = crc32.Update(crc, castagnoli, w.at(at, min(windowBytes, end-at)))
		}
		if crc != h.CRC {
			return nil
		}
	}

	b := w.at(pos, end-pos)
	if _, err := record.Check(b); err != nil {
		return nil
	}
	return b
}

// noteError keeps the first error in d.err. A missing or unreadable file does not count.
func (d *directory) noteError(op, name string, err error) {
	if err != nil && !isLoss(err) && !errors.Is(err, fs.ErrNotExist) {
		d.err = cmp.Or(d.err, files.WrapIO(op, d.file(name), err))
	}
}

// file returns the current path of the file with a final name.
func (d *directory) file(name string) string {
	return filepath.Join(d.path, cmp.Or(d.present[name], name))
}

func (d *directory) stat(name string) (info vfs.FileInfo, ok bool) {
	if !d.has(name) {
		return info, false
	}
	info, err := d.fsys.Stat(d.file(name))
	d.noteError("stat", name, err)
	return info, err == nil
}

// withFile opens the named file and calls use with a window on it. It does nothing if the file can't be opened.
func (d *directory) withFile(name string, use func(w *window)) {
	if !d.has(name) {
		return
	}

	f, err := d.fsys.Open(d.file(name))
	if err != nil {
		d.noteError("open", name, err)
		return
	}
	defer f.Close()

	w := window{file: f}
	w.size, w.err = f.Size()
	if w.err == nil {
		use(&w)
	}
	d.noteError("read", name, w.err)
}

// maxSideFile bounds the bytes that are read of a side file.
const maxSideFile = 256 << 20

// content returns the bytes of a side file, or nil.
func (d *directory) content(name string) (b []byte) {
	d.withFile(name, func(w *window) { b = w.at(0, min(w.size, maxSideFile)) })
	return b
}
