package segment

import (
	"errors"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/storage/segment/files"
	"github.com/chronik-go/chronik/internal/storage/segment/index"
)

const (
	// MinSpan is the size below which it is cheaper to copy batches than to have the kernel send them.
	MinSpan = 32 << 10
	// windowBytes is how much of a span is verified at a time, unless a block is larger.
	windowBytes = 1 << 20
	// sendBytes bounds one call of Span.Send, and so the time between a look at the page cache and the use of its pages.
	sendBytes = 2 << 20
)

// Span is a run of whole batches that stay in their segment's file until a client is ready for them. It holds no
// records, and keeps the file open until Release, also if the segment is deleted meanwhile. One goroutine uses it.
//
// A Span never yields a byte that was not verified. Bytes that this process has verified, and that are still in the
// page cache or in the segment's tail, need nothing more. Others are verified in windows, which are read through the I/O scheduler. A window may
// be evicted before a slow client has read it, so the Span keeps a checksum for each of its pieces.
//
// An error means that the rest of the batches can't be delivered. If the cause is corruption, the segment is flagged,
// so the next read returns ErrNoSpan.
type Span struct {
	// Verifying, if it is not nil, runs every function that may read from the disk, and returns its error or another.
	Verifying func(read func() error) error

	reader reader   // its position is the start of the present window
	file   vfs.File // pinned; nil until the span has bytes in it
	pos    int64    // the next byte to deliver
	small  bool     // it had less than MinSpan bytes, which are always verified

	windows []index.Mark // the ends of the present window and the later ones
	sums    []uint32     // the CRCs of the present window's pieces, once it has been verified
}

// newSpan returns the span from the reader's position to the last of ends, which are the ends of its blocks.
func newSpan(r *reader, ends []index.Mark) (*Span, error) {
	if r.flagged {
		return nil, ErrNoSpan // Only a read can stop before the corrupt block.
	}

	err := r.seg.log.Pin(r.log.env.Clock.Now())
	if errors.Is(err, files.ErrPins) {
		return nil, ErrNoSpan
	}
	if err != nil {
		return nil, r.classifyError(err)
	}

	s := &Span{reader: *r, pos: r.at.Pos, windows: windowEnds(r.at.Pos, ends)}
	if r.seg.hasFile() {
		if err := s.open(); err != nil {
			s.Release()
			return nil, r.classifyError(err)
		}
	}

	s.small = s.Len() < MinSpan
	s.reader.index = index.Index{State: index.State{End: r.index.End}} // The index's pages need not stay in memory.
	return s, nil
}

// open opens the file, unless the span has it already. The pin keeps it open.
func (s *Span) open() (err error) {
	if s.file != nil {
		return nil
	}

	slot := &s.reader.seg.log
	s.file, err = slot.Acquire(false)
	if err == nil {
		slot.Release()
	}
	return err
}

// windowEnds divides the blocks from the position start on into windows, and returns the ends of these.
func windowEnds(start int64, blockEnds []index.Mark) (ends []index.Mark) {
	last := len(blockEnds) - 1
	for i, end := range blockEnds[:last] {
		nextExceeds := blockEnds[i+1].Pos-start > windowBytes
		if nextExceeds && end.Pos > start {
			ends = append(ends, end)
			start = end.Pos
		}
	}
	return append(ends, blockEnds[last])
}

// Len returns the number of bytes that are left.
func (s *Span) Len() int { return int(s.windows[len(s.windows)-1].Pos - s.pos) }

// Release must be called once.
func (s *Span) Release() { s.reader.seg.log.Unpin(s.reader.log.env.Clock.Now()) }

// Send has the kernel send the next bytes to a socket that does not block, and returns their number. It reads nothing
// from the disk. Errors are those of vfs.Send. After errors.ErrUnsupported the next bytes must be taken with AppendNext,
// which may make later ones fit for Send.
func (s *Span) Send(socket uintptr) (int64, error) {
	n := s.trusted(min(int64(s.Len()), sendBytes))
	if n == 0 {
		return 0, errors.ErrUnsupported
	}

	sent, err := vfs.Send(socket, s.file, s.pos, n)
	s.pos += max(sent, 0)
	return sent, err
}

// trusted returns how many of the next n bytes of the file are verified and have stayed in the page cache since.
func (s *Span) trusted(n int64) int64 {
	if s.small {
		return 0 // A file's last pages may have come back from the disk unnoticed.
	}

	checked := &s.reader.seg.checked
	n = min(n, checked.from(s.pos), s.reader.fileEnd()-s.pos)
	if n <= 0 || s.open() != nil { // After an error the bytes are read, and that read reports it.
		return 0
	}
	if !vfs.Cached(s.file, s.pos, n) {
		checked.forget()
		return 0
	}
	return n
}

// AppendNext appends the next bytes to b, and may wait for the disk. Len must not be 0. It uses up to PieceBytes of b's
// spare capacity, and no more than Len if the span has not been begun.
func (s *Span) AppendNext(b []byte) ([]byte, error) {
	for s.windows[0].Pos <= s.pos {
		s.reader.at = s.windows[0]
		s.windows = s.windows[1:]
		s.sums = s.sums[:0]
	}

	// Pieces are counted from the window's start. Send may have stopped within one.
	windowStart := s.reader.at.Pos
	number := (s.pos - windowStart) / PieceBytes
	from := windowStart + number*PieceBytes
	to := min(from+PieceBytes, s.windows[0].Pos)

	b = slices.Grow(b, int(to-from))
	piece := b[len(b) : len(b)+int(to-from)]
	unsent := piece[s.pos-from:]

	read := s.readTrusted(unsent)
	if !read {
		if err := s.verifying(func() error { return s.readPiece(piece, from) }); err != nil {
			return b, err
		}
	}

	if len(unsent) < len(piece) {
		copy(piece, unsent)
	}
	s.pos = to
	return b[:len(b)+len(unsent)], nil
}

// readTrusted fills b with the next bytes if they need no verification, and reports whether it has done so.
func (s *Span) readTrusted(b []byte) bool {
	inFile := s.reader.seg.tail.Read(b, s.pos)
	if inFile == 0 {
		return true
	}
	if s.trusted(int64(inFile)) < int64(inFile) {
		return false
	}

	n, _ := s.file.ReadAt(b[:inFile], s.pos) // After an error the bytes are read again, and that read reports it.
	return n == inFile
}

func (s *Span) verifying(read func() error) error {
	if s.Verifying == nil {
		return read()
	}
	return s.Verifying(read)
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// readPiece fills piece from a position in the present window, and verifies it.
func (s *Span) readPiece(piece []byte, from int64) error {
	r := &s.reader
	wholeWindow := int64(len(piece)) == s.windows[0].Pos-r.at.Pos
	if wholeWindow {
		window := *r // The span's reader stays at the window's start.
		_, err := window.readTo(piece[:0], s.windows[:1])
		return err
	}

	if len(s.sums) == 0 {
		if err := s.verifyWindow(); err != nil {
			return err
		}
	}

	if err := r.readFull(piece, from); err != nil {
		return r.classifyError(err)
	}
	if crc32.Checksum(piece, castagnoli) != s.sums[(from-r.at.Pos)/PieceBytes] {
		return r.classifyError(fmt.Errorf("%w: the bytes from %d on have changed since they were verified", index.ErrDamaged, from))
	}
	return nil
}

// Verify reads and checks the batches of a span that has not been begun, for a caller that will copy them at once. They
// then come from the page cache.
func (s *Span) Verify() error {
	inFile := min(int64(s.Len()), s.reader.fileEnd()-s.pos)
	if s.trusted(inFile) >= inFile {
		return nil
	}

	return s.verifying(func() (err error) {
		from := s.reader.at
		for i := 0; i < len(s.windows) && err == nil; i++ {
			err = s.reader.verify(&index.Checker{At: from, To: s.windows[i]}, nil)
			from = s.windows[i]
		}
		return err
	})
}

func (s *Span) verifyWindow() error {
	sums := s.sums[:0]
	err := s.reader.verify(&index.Checker{At: s.reader.at, To: s.windows[0]}, func(piece []byte) {
		sums = append(sums, crc32.Checksum(piece, castagnoli))
	})
	if err != nil {
		return err
	}

	s.sums = sums
	return nil
}
