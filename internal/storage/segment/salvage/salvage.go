// Package salvage recovers the readable batches of a segment file, for the chronik log commands. It
// needs no segment index, and scans past corruption for the next batch. A batch's CRC covers
// neither its offset nor its partition, so an operator must review the result. A node never uses
// this package.
//
// A checkpoint is a replica's durable state, and has a row for each segment (package manifest). An extent is a segment
// file that the write-ahead log has written, possibly over the file of a deleted segment (package extent).
package salvage

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"syscall"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment/files"
)

// Found is either a batch with a valid CRC or a corrupt range.
type Found struct {
	Pos    int64 // byte position in the file
	Header record.Header
	Batch  []byte // valid until the visit returns
	Damage *files.DamageError
}

// Scan visits the file's batches and corrupt ranges in their order. Errors are those of visit and
// of the file system. Sectors that the disk can't read count as zeros.
//
// A reused file has another partition's batches after its own. So Scan searches neither after the
// bytes that a checkpoint covers, nor after the zeros that end an extent in the last file.
func (f File) Scan(fsys vfs.FS, visit func(Found) error) error {
	file, err := fsys.Open(f.Path)
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }() // The file was only read.

	size, err := file.Size()
	if err != nil {
		return err
	}

	s := scanner{File: f, file: file, visit: visit, size: size, next: f.Base}
	if f.Row == nil {
		s.run(searchPastDamage)
		return s.err
	}

	// Scan the bytes that the checkpoint covers, and compare them with its row.
	end := f.Row.End
	s.size = min(size, end.Pos)
	s.run(searchPastDamage)

	hasSum := f.Row.Unindexed == nil || f.Row.Unindexed.Summed
	switch {
	case size < end.Pos:
		s.damage(fmt.Sprintf("offsets %d to %d: file must have %d bytes", s.next, end.Offset-1, end.Pos))
	case !s.damaged && hasSum && s.sum != end.Sum:
		s.damage("the batches before this byte do not match the checkpoint's checksum, so their offsets or records may be wrong")
	}

	// Scan the batches that were appended after the checkpoint.
	if f.Row.MayContinue() && !f.Covered {
		s.size = size
		s.run(stopAtDamage)
	}
	return s.err
}

// scanner is the state of one Scan.
type scanner struct {
	File
	file  io.ReaderAt
	visit func(Found) error
	err   error // ends the scan

	pos, size int64  // the bytes [pos, size) remain to be scanned
	next      int64  // the offset after the last batch
	sum       uint64 // total of record.Sum
	damaged   bool   // corruption has been reported

	window []byte // the file's bytes from start on
	start  int64
}

// These are the values of run's parameter.
const (
	searchPastDamage = true
	stopAtDamage     = false
)

// run scans up to s.size. If search is false, it stops at the first corruption instead of searching for the next batch.
func (s *scanner) run(search bool) {
	for s.err == nil && s.pos < s.size {
		h, b, err := s.batch(s.pos)
		if err == nil {
			s.accept(h, b)
			continue
		}

		// The zeros that fill an extent's last page may be fewer than a header.
		b = s.read(s.pos, record.BatchOverhead)
		h, _ = record.ParseHeader(b)
		zeros := slices.Max(b) == 0
		if zeros && !search {
			return
		}
		if zeros && s.pos > 0 && s.End == Unknown {
			s.damage(fmt.Sprintf("zeros, as after the last write before a crash: the last %d bytes are left out", s.size-s.pos))
			return
		}

		s.damage(err.Error())
		if !search {
			return
		}
		s.pos = s.search(h)
	}
}

// accept visits the intact batch at s.pos, and moves past it.
func (s *scanner) accept(h record.Header, batch []byte) {
	if h.BaseOffset < s.next {
		s.damage(fmt.Sprintf("batch begins at offset %d, expected %d: its offset or the one before is wrong", h.BaseOffset, s.next))
	}
	s.emit(Found{Pos: s.pos, Header: h, Batch: batch})

	s.pos += int64(len(batch))
	s.next = h.LastOffset() + 1
	s.sum += record.Sum(h)
}

func (s *scanner) emit(x Found) {
	if s.err == nil {
		s.err = s.visit(x)
	}
}

// damage reports corruption at s.pos.
func (s *scanner) damage(reason string) {
	s.damaged = true
	s.emit(Found{Pos: s.pos, Damage: &files.DamageError{File: s.Path, Offset: s.pos, Reason: reason}})
}

// search returns the position of the next batch after a corrupt one, or size. It first tries the
// end that the corrupt header states, because a record's value may itself be a batch.
func (s *scanner) search(bad record.Header) int64 {
	statedEnd := s.pos + int64(bad.Size())
	statedNext := bad.LastOffset() + 1
	if statedEnd > s.pos && s.begins(statedEnd, statedNext+1) {
		return statedEnd
	}

	pos := s.pos + 1
	for s.err == nil && pos < s.size && !s.begins(pos, s.End) {
		pos++
	}
	return pos
}

// begins reports whether an intact batch is at pos, whose base offset lies in [next, below).
func (s *scanner) begins(pos, below int64) bool {
	const (
		magicAt = 16 // the position of a batch's magic byte
		magic   = 2
	)

	// The cheap checks come first, because a search calls this for every byte.
	b := s.read(pos, record.BatchOverhead)
	if len(b) < record.BatchOverhead || b[magicAt] != magic {
		return false
	}
	if h, _ := record.ParseHeader(b); h.BaseOffset < s.next || h.BaseOffset >= below {
		return false
	}

	_, _, err := s.batch(pos)
	return err == nil
}

// batch reads and verifies the batch at pos.
func (s *scanner) batch(pos int64) (record.Header, []byte, error) {
	h, err := record.CheckHeader(s.read(pos, record.BatchOverhead))
	if err != nil {
		return h, nil, err
	}
	if limit := min(s.size-pos, maxBatch); int64(h.Size()) > limit {
		return h, nil, fmt.Errorf("batch claims %d bytes, and can have %d at most", h.Size(), limit)
	}

	b := s.read(pos, int64(h.Size()))
	h, err = record.Check(b)
	return h, b, err
}

const (
	maxBatch    = 128 << 20 // bounds the memory that a wrong length takes; no node accepts as much
	windowBytes = 256 << 10
	pageBytes   = 4 << 10
)

// read returns n bytes at pos, or those up to size. They are valid until the next call.
func (s *scanner) read(pos, n int64) []byte {
	n = min(n, s.size-pos)
	if n <= 0 {
		return nil
	}

	inWindow := pos >= s.start && pos+n <= s.start+int64(len(s.window))
	if !inWindow {
		s.start = pos - pos%pageBytes
		end := min(pos+max(n, windowBytes), s.size)
		length := int(end - s.start)
		s.window = slices.Grow(s.window[:0], length)[:length]
		if got, _ := s.file.ReadAt(s.window, s.start); got < length {
			s.readPages()
		}
	}
	return s.window[pos-s.start:][:n]
}

// readPages fills the window page by page, so that a bad sector loses only the page that contains it.
func (s *scanner) readPages() {
	for at := 0; at < len(s.window) && s.err == nil; at += pageBytes {
		page := s.window[at:min(at+pageBytes, len(s.window))]
		n, err := s.file.ReadAt(page, s.start+int64(at))
		clear(page[n:])
		if !errors.Is(err, syscall.EIO) && !errors.Is(err, io.EOF) {
			s.err = err
		}
	}
}
