package index

import (
	"bufio"
	"fmt"
	"io"
	"slices"

	"github.com/chronik-go/chronik/internal/storage/record"
)

// Rebuild makes the finished pages of the segment index s again from the segment's file. It reads
// the file twice:
//
//  1. The headers must add up to the size and the checksum in s. That proves the position, length,
//     base offset and leader epoch of every batch, and so the boundaries and checksums of all
//     blocks.
//  2. The batches give the timestamps and the aborted transactions. A batch with a wrong CRC gets
//     the widest offsets and times that it can have had, and its block will fail Check. So it
//     affects no other block, unless it was an abort marker.
//
// The error matches ErrDamaged, or is that of the file. A short file gives io.EOF or
// io.ErrUnexpectedEOF.
func Rebuild(g Geometry, s State, file io.ReaderAt) ([]*Page, error) {
	const bufferBytes = 256 << 10
	r := bufio.NewReaderSize(io.NewSectionReader(file, 0, s.End.Pos), int(min(s.End.Pos, bufferBytes)))
	if err := checkHeaders(r, s.End); err != nil {
		return nil, err
	}

	r.Reset(io.NewSectionReader(file, 0, s.End.Pos))
	b := Builder{Geometry: g, State: Empty(s.ID, s.Base)}
	if err := addBatches(&b, r, &s); err != nil {
		return nil, err
	}
	b.Close()

	if b.End.Sum != s.End.Sum {
		return nil, errSum // The second read has returned different bytes.
	}
	if b.Aborts != s.Aborts || int64(len(b.Finished)) < s.Tail.Number {
		return nil, fmt.Errorf("%w: %d of %d abort markers can be read", ErrDamaged, b.Aborts, s.Aborts)
	}
	return b.Finished[:s.Tail.Number], nil
}

// addBatches is step 2 of Rebuild.
func addBatches(b *Builder, r *bufio.Reader, s *State) error {
	var batch []byte
	for b.End.Pos < s.End.Pos {
		h, err := peek(r, b.End, s.End)
		if err != nil {
			return err
		}
		batch = slices.Grow(batch[:0], h.Size())[:h.Size()]
		if _, err := io.ReadFull(r, batch); err != nil {
			return err
		}

		if _, err := record.Check(batch); err == nil {
			b.Add(h, batch, s.Newest(h, batch))
			continue
		}

		// The batch is corrupt. It gets the segment's largest timestamp, and all offsets up to the next batch.
		end := b.End.After(h, s.End.Time)
		end.Offset = s.End.Offset
		if end.Pos < s.End.Pos {
			next, err := peek(r, end, s.End)
			if err != nil {
				return err
			}
			end.Offset = next.BaseOffset
		}
		b.reach(end)
	}
	return nil
}

// checkHeaders is step 1 of Rebuild. It comes first, so that a corrupt length allocates no memory.
func checkHeaders(r *bufio.Reader, end Mark) error {
	var at Mark
	for at.Pos < end.Pos {
		h, err := peek(r, at, end)
		if err != nil {
			return err
		}
		if _, err := r.Discard(h.Size()); err != nil {
			return err
		}
		at = at.After(h, end.Time)
	}
	if at.Sum != end.Sum {
		return errSum
	}
	return nil
}

// peek returns the next header of r, without consuming it. It checks only that the batch fits between two marks.
func peek(r *bufio.Reader, at, end Mark) (record.Header, error) {
	b, err := r.Peek(int(min(record.BatchOverhead, end.Pos-at.Pos)))
	if err != nil {
		return record.Header{}, err
	}
	h, err := record.ParseHeader(b)
	if err != nil || h.Size() < record.BatchOverhead || int64(h.Size()) > end.Pos-at.Pos {
		return h, fmt.Errorf("%w: no batch begins at byte %d", ErrDamaged, at.Pos)
	}
	return h, nil
}
