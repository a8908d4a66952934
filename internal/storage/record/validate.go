package record

import (
	"fmt"
	"hash/crc32"
	"math"
)

// Check checks a batch as it is stored or replicated: format, length, CRC-32C, and that offsets do
// not overflow. Compaction may have removed records. b begins with the batch; more bytes may
// follow. Check allocates nothing unless it fails.
func Check(b []byte) (Header, error) {
	h, err := checkFrame(b)
	if err != nil {
		return Header{}, err
	}
	if crc := crc32.Checksum(b[posAttributes:h.Size()], castagnoli); crc != h.CRC {
		return Header{}, fmt.Errorf("%w: CRC-32C is %08x, the header says %08x", ErrCorrupt, crc, h.CRC)
	}
	if err := checkStored(h); err != nil {
		return Header{}, err
	}
	return h, nil
}

// CheckHeader is Check without the CRC: it reads only the header. b must hold the whole header, but
// may end before the batch does.
func CheckHeader(b []byte) (Header, error) {
	h, err := checkShape(b)
	if err != nil {
		return Header{}, err
	}
	if err := checkStored(h); err != nil {
		return Header{}, err
	}
	return h, nil
}

// Validate checks that b is exactly one complete, valid batch as a producer may send it, or a
// control batch: format, length, CRC-32C, a known codec, at least one record, and as many records
// as the offsets say. Inspect checks the records. Validate allocates nothing unless it fails.
//
// Errors are ErrEmpty, ErrTruncated, ErrMagic, ErrCorrupt, ErrMultiple and ErrInvalid. The caller
// decides whether a client may send control batches or this timestamp type.
func Validate(b []byte) (Header, error) {
	h, err := ValidateOffsets(b)
	if err == nil && h.ProducerID >= 0 && h.BaseSequence < 0 && !h.IsControl() {
		return Header{}, fmt.Errorf("%w: producer %d without a sequence number", ErrInvalid, h.ProducerID)
	}
	return h, err
}

// ValidateOffsets is Validate for a batch that may have a producer but no sequence number, such as
// a transactional offset commit.
func ValidateOffsets(b []byte) (Header, error) {
	h, err := Check(b)
	if err != nil {
		return Header{}, err
	}
	switch {
	case h.Size() != len(b):
		return Header{}, fmt.Errorf("%w: %d bytes follow the first, of %d", ErrMultiple, len(b)-h.Size(), h.Size())
	case h.Count <= 0:
		return Header{}, fmt.Errorf("%w: %d records", ErrInvalid, h.Count)
	case int64(h.Count) != int64(h.LastOffsetDelta)+1:
		return Header{}, fmt.Errorf("%w: %d records, but a last offset delta of %d", ErrInvalid, h.Count, h.LastOffsetDelta)
	case !h.Codec().Valid():
		return Header{}, fmt.Errorf("%w: unknown compression codec %d", ErrInvalid, h.Codec())
	case h.ProducerID < 0 && h.IsTransactional():
		return Header{}, fmt.Errorf("%w: transactional without a producer id", ErrInvalid)
	}
	return h, nil
}

// checkFrame checks that b holds the whole of the batch it begins with.
func checkFrame(b []byte) (Header, error) {
	h, err := checkShape(b)
	if err != nil {
		return Header{}, err
	}
	if h.Size() > len(b) {
		return Header{}, fmt.Errorf("%w: %d bytes of %d", ErrTruncated, len(b), h.Size())
	}
	return h, nil
}

// checkShape checks the format and the length in the header that b begins with.
func checkShape(b []byte) (Header, error) {
	if len(b) == 0 {
		return Header{}, ErrEmpty
	}
	// Messages of the formats before v2 have the magic at the same position and may be shorter than a
	// v2 header. So the format is checked first: a client that sends such a message should get an
	// error about the format, not about missing bytes.
	if len(b) > posMagic && b[posMagic] != MagicV2 {
		return Header{}, fmt.Errorf("%w: magic %d", ErrMagic, int8(b[posMagic]))
	}
	h, err := ParseHeader(b)
	if err != nil {
		return Header{}, err
	}
	if h.Size() < BatchOverhead {
		return Header{}, fmt.Errorf("%w: length %d is below the header's", ErrCorrupt, h.Length)
	}
	return h, nil
}

// checkStored checks the offsets and the number of records in a header.
func checkStored(h Header) error {
	switch {
	case h.LastOffsetDelta < 0:
		return fmt.Errorf("%w: last offset delta %d", ErrInvalid, h.LastOffsetDelta)
	case h.BaseOffset < 0 || h.BaseOffset > math.MaxInt64-1-int64(h.LastOffsetDelta):
		return fmt.Errorf("%w: base offset %d with last offset delta %d", ErrInvalid, h.BaseOffset, h.LastOffsetDelta)
	case h.Count < 0 || int64(h.Count) > int64(h.LastOffsetDelta)+1:
		return fmt.Errorf("%w: %d records, but a last offset delta of %d", ErrInvalid, h.Count, h.LastOffsetDelta)
	}
	return nil
}

// Each calls fn for every batch in b, in order, with the batch's bytes in b. It stops at the first
// error of fn and returns it. It checks only lengths, because partitions also put commands into
// Raft entries that have the shape of a batch. If b does not hold whole batches, the error is
// ErrTruncated or ErrCorrupt.
func Each(b []byte, fn func(h Header, batch []byte) error) error {
	for len(b) > 0 {
		h, err := ParseHeader(b)
		if err != nil {
			return err
		}
		n := h.Size()
		if n < BatchOverhead {
			return fmt.Errorf("%w: length %d is below the header's", ErrCorrupt, h.Length)
		}
		if n > len(b) {
			return fmt.Errorf("%w: %d bytes of %d", ErrTruncated, len(b), n)
		}
		if err := fn(h, b[:n:n]); err != nil {
			return err
		}
		b = b[n:]
	}
	return nil
}
