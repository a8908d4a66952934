package store

import (
	"errors"
	"fmt"

	"github.com/chronik-go/chronik/internal/storage/record"
)

// Record batches are walked and checked here before they are appended to segments.

// CheckBatch checks the first batch of b, CRC included. Committed entries and batches from other
// replicas pass through it, so that neither a buffer that was reused too early nor corruption in
// another node's memory reaches the segments (docs/internals/raft.md, rule 19).
func CheckBatch(b []byte) (record.Header, error) { return firstBatch(b, record.Check) }

// CheckHeader is CheckBatch for bytes whose CRC was checked before and that no other code has held
// since.
func CheckHeader(b []byte) (record.Header, error) { return firstBatch(b, record.CheckHeader) }

func firstBatch(b []byte, check func([]byte) (record.Header, error)) (record.Header, error) {
	h, err := record.ParseHeader(b)
	if err != nil {
		return h, err
	}
	if n := h.Size(); h.Length < record.BatchOverhead-record.LogOverhead || n > len(b) {
		return h, fmt.Errorf("%w: a batch of %d bytes in %d", record.ErrTruncated, n, len(b))
	}
	return check(b[:h.Size()])
}

// EndOffset returns the offset after the last of some complete batches, 0 if there are none.
func EndOffset(b []byte) (end int64, err error) {
	err = record.Each(b, func(h record.Header, _ []byte) error {
		end = h.LastOffset() + 1
		return nil
	})
	return end, err
}

var errInside = errors.New("partition: the offset lies inside a batch, or in a gap")

// SkipTo returns the size of the batches below offset. It fails if offset lies inside a batch. It
// also fails if the next batch begins above offset, unless compaction can have removed the records
// in between, which it can if that batch begins at or below holes.
func SkipTo(b []byte, offset, holes int64) (n int, err error) {
	err = record.Each(b, func(h record.Header, batch []byte) error {
		switch {
		case h.LastOffset() < offset:
			n += len(batch)
		case h.BaseOffset < offset:
			return errInside
		}
		return nil
	})
	if err == nil && n < len(b) {
		if h, e := record.ParseHeader(b[n:]); e != nil || h.BaseOffset != offset && h.BaseOffset > holes {
			return n, errInside
		}
	}
	return n, err
}
