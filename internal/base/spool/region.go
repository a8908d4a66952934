package spool

import (
	"errors"
	"hash/crc32"
	"io"
	"os"
	"slices"
)

// ErrCorrupt says that the file has returned other bytes than were written.
var ErrCorrupt = errors.New("the temporary file for slow clients is corrupt: check the disk")

// blockBytes is how many bytes of a region one checksum covers.
const blockBytes = 4 << 10

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Region holds one request or response. It is written completely and then read once, by one goroutine at a time. A read
// returns only bytes that were written to this region, and never those of an earlier one in its place.
type Region struct {
	spool *Spool
	file  *os.File

	// These are offsets in the file: start <= read <= written <= end.
	place
	read, written int64

	sums []uint32 // of the blocks from start to written; the last may be incomplete
}

// A client that only announces a large request must not take its size from the spool. So a region for it begins with
// firstBytes, and grows to growthFactor times the bytes that have arrived.
const (
	firstBytes   = 128 << 10
	growthFactor = 4
)

// ReserveArriving is Reserve for a request of size bytes, of which so many have arrived. Receive gets the others.
func (s *Spool) ReserveArriving(size, arrived int) (*Region, error) {
	return s.Reserve(min(size, max(firstBytes, growthFactor*arrived)))
}

// Receive appends bytes from a client through buffer, until the region has size bytes or the spool has no room for more.
// The caller then reads the region, and the rest from the client. Errors are those of from and of the file.
func (r *Region) Receive(from io.Reader, size int, buffer []byte) error {
	for r.Len() < size {
		if r.written == r.end {
			err := r.grow(size, buffer)
			if errors.Is(err, ErrFull) {
				return nil
			}
			if err != nil {
				return err
			}
		}

		piece := buffer[:min(int64(len(buffer)), r.end-r.written)]
		if _, err := io.ReadFull(from, piece); err != nil {
			return err
		}
		if _, err := r.Write(piece); err != nil {
			return err
		}
	}
	return nil
}

// grow moves the unread region's bytes to a larger place, for a request of size bytes.
func (r *Region) grow(size int, buffer []byte) error {
	larger, err := r.spool.ReserveArriving(size, r.Len())
	if err != nil {
		return err
	}
	if _, err := io.CopyBuffer(larger, r, buffer); err != nil {
		larger.Close()
		return err
	}

	r.Close()
	*r = *larger
	return nil
}

// Write appends p. It fails if that exceeds the region's size.
func (r *Region) Write(p []byte) (int, error) {
	if int64(len(p)) > r.end-r.written {
		return 0, io.ErrShortWrite
	}

	n, err := r.file.WriteAt(p, r.written)
	for rest := p[:n]; len(rest) > 0; {
		inBlock := int((r.written - r.start) % blockBytes)
		if inBlock == 0 {
			r.sums = append(r.sums, 0)
		}

		part := rest[:min(len(rest), blockBytes-inBlock)]
		sum := &r.sums[len(r.sums)-1]
		*sum = crc32.Update(*sum, castagnoli, part)

		r.written += int64(len(part))
		rest = rest[len(part):]
	}
	return n, err
}

// Read returns the next bytes that were written, or io.EOF. Other errors are ErrCorrupt and those of the file.
func (r *Region) Read(p []byte) (int, error) {
	if r.Len() == 0 {
		return 0, io.EOF
	}

	size := r.Len()
	if len(p) < size {
		size = len(p) / blockBytes * blockBytes
	}
	inBlock := int((r.read - r.start) % blockBytes)
	if size == 0 || inBlock > 0 {
		return r.readPartOfBlock(p, inBlock)
	}

	if err := r.readBlocks(p[:size], r.read); err != nil {
		return 0, err
	}
	r.read += int64(size)
	return size, nil
}

// readPartOfBlock is Read for the rest of a block of which skip bytes have been read.
func (r *Region) readPartOfBlock(p []byte, skip int) (int, error) {
	block := make([]byte, min(skip+r.Len(), blockBytes))
	if err := r.readBlocks(block, r.read-int64(skip)); err != nil {
		return 0, err
	}

	n := copy(p, block[skip:])
	r.read += int64(n)
	return n, nil
}

// readBlocks fills b with whole blocks from an offset of the file, and verifies them.
func (r *Region) readBlocks(b []byte, offset int64) error {
	if _, err := r.file.ReadAt(b, offset); errors.Is(err, io.EOF) {
		return ErrCorrupt
	} else if err != nil {
		return err
	}

	number := (offset - r.start) / blockBytes
	for block := range slices.Chunk(b, blockBytes) {
		if crc32.Checksum(block, castagnoli) != r.sums[number] {
			return ErrCorrupt
		}
		number++
	}
	return nil
}

// Len returns the number of bytes that were written and not read.
func (r *Region) Len() int { return int(r.written - r.read) }

// Close frees the region. It must be called once.
func (r *Region) Close() {
	last := r.spool.remove(r)
	if last {
		r.file.Close() // Nothing in the file is needed any more, so an error does not matter.
	}
}
