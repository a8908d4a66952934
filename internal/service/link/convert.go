package link

import (
	"errors"
	"fmt"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// converter decides which batches of a response may be appended to a partition of a mirror.
type converter struct {
	meta  *metadata.Mirror
	index int32
	// sourceEnd is the response's high watermark.
	sourceEnd int64
	// overtaken says that the source may have removed tombstones that the mirror needs.
	overtaken bool
}

// convert adds the leading batches of one leader epoch to c, and returns that epoch. rest has the batches of later
// epochs, and is nil if nothing more can be taken from this response. An error is about the first batch that was not
// added.
func (v converter) convert(c *partition.Copy, batches []byte) (epoch int32, rest []byte, err error) {
	from := c.End()
	for len(batches) > 0 && c.End()-from < partition.MaxGap {
		next := c.End()
		b, whole, err := checkBatch(batches, next)
		if err != nil {
			return epoch, nil, err
		}
		if !whole {
			return epoch, nil, nil
		}
		after := batches[b.Size():]
		if err := v.checkOffsets(b.Header, after, next); err != nil {
			return epoch, nil, err
		}
		first := next == from
		if !first && b.BaseOffset > next && len(after) < record.BatchOverhead {
			// The batch follows a gap. The next response will begin with it, and show whether it overlaps its
			// successor.
			return epoch, nil, nil
		}
		if !first && b.LeaderEpoch != epoch {
			return epoch, batches, nil
		}
		if v.overtaken && v.compacted(b.Header, next) {
			return epoch, nil, permanentf("the source has compacted offset %d while the mirror lagged by more than "+
				"delete.retention.ms, so deletions may be missing: raise that config at the source", next)
		}
		if err := c.Add(b.Header, b.bytes); err != nil {
			return epoch, nil, permanentf("the source's batch at offset %d can't be copied: %w", b.BaseOffset, err)
		}
		epoch = b.LeaderEpoch
		batches = after
	}
	return epoch, nil, nil
}

// checkBatch checks the size, format and CRC of the first of some batches. next is the offset that the mirror needs.
// whole is false if the response ends within the batch, as responses often do.
func checkBatch(batches []byte, next int64) (b batch, whole bool, err error) {
	if h, err := record.CheckHeader(batches); err == nil && h.Size() > config.MaxBatchBytes {
		return b, false, permanentf("the source's batch at offset %d has %d bytes, and Chronik takes at most %d",
			h.BaseOffset, h.Size(), config.MaxBatchBytes)
	}
	b, err = firstBatch(batches)
	switch {
	case errors.Is(err, record.ErrTruncated):
		return b, false, nil
	case errors.Is(err, record.ErrMagic):
		return b, false, permanentf("the source's records at offset %d have a format from before Kafka 0.11: %w",
			next, err)
	case err != nil:
		// This is not permanent, because another response, or another replica of the source, may be intact.
		return b, false, fmt.Errorf("the source sends a damaged batch at offset %d: %w", next, err)
	}
	return b, true, nil
}

// checkOffsets checks the base offset of a batch, which its CRC does not cover. after is the rest of the response, and
// next the offset that the mirror needs.
func (v converter) checkOffsets(h record.Header, after []byte, next int64) error {
	leavesGap := h.BaseOffset > next
	switch {
	case h.LastOffset() < next, leavesGap && overlaps(h, after):
		// This is permanent, because another response might show only a gap, which would be accepted.
		return permanentf("the source sends a damaged batch at offset %d: it claims offset %d, which is out of order",
			next, h.BaseOffset)
	case leavesGap && h.LastOffset() >= v.sourceEnd:
		// The error is not permanent, because Kafka reads its high watermark before it reads the batches.
		return fmt.Errorf("the source sends a damaged batch at offset %d: it claims offset %d, beyond the source's end",
			next, h.BaseOffset)
	}
	return nil
}

// overlaps reports whether the rest of a response begins before the end of a batch.
func overlaps(h record.Header, rest []byte) bool {
	next, err := record.CheckHeader(rest)
	return err == nil && next.BaseOffset <= h.LastOffset()
}

// compacted reports whether the source has removed records between the offset from and the end of a batch. It ignores
// the offsets that the source of an adopted topic skipped at its promotion, because they never held records.
func (v converter) compacted(h record.Header, from int64) bool {
	if ends := v.meta.Ends; int(v.index) < len(ends) && from >= ends[v.index] {
		from = max(from, ends[v.index]+v.meta.Skip)
	}
	return h.LastOffset() >= from && (h.BaseOffset > from || h.Count <= h.LastOffsetDelta)
}
