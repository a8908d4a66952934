package record

import (
	"encoding/binary"
	"errors"
	"fmt"
)

var errSelected = errors.New("all records are selected")

// AppendSelection appends to out a batch that contains at least the records of batch at the given offsets, which must
// be ascending. It appends whichever is smaller: batch itself, or an uncompressed batch with only those records, as
// compaction could have left it. missing lists the offsets that have no record. If all offsets are missing, nothing is
// appended. batch is one whole batch, and the caller has checked its CRC.
func AppendSelection(out, batch []byte, offsets []int64) (_ []byte, missing []int64, err error) {
	h, err := checkFrame(batch)
	if err != nil {
		return out, nil, err
	}
	start := len(out)
	plain := h
	plain.Attributes &^= attrCodec
	plain.Count = 0
	out = append(out, batch[:BatchOverhead]...)
	size := BatchOverhead
	err = eachRecord(h, batch[BatchOverhead:], MaxInflated, func(_ *recordBuf, raw []byte) error {
		d := decoder{b: raw}
		d.skip(1)  // attributes
		d.varint() // timestamp
		offset := h.BaseOffset + d.varint()
		if d.bad {
			return fmt.Errorf("%w: a malformed record", ErrInvalid)
		}
		for len(offsets) > 0 && offsets[0] < offset {
			missing = append(missing, offsets[0])
			offsets = offsets[1:]
		}
		if len(offsets) == 0 {
			return errSelected
		}
		if offsets[0] > offset {
			return nil
		}
		offsets = offsets[1:]
		plain.Count++
		if size += len(raw); size < len(batch) {
			out = append(binary.AppendVarint(out, int64(len(raw))), raw...)
		}
		return nil
	})
	missing = append(missing, offsets...)
	switch {
	case err != nil && !errors.Is(err, errSelected):
		return out[:start], nil, err
	case plain.Count == 0:
		return out[:start], missing, nil
	case max(size, len(out)-start) >= len(batch):
		return append(out[:start], batch...), missing, nil
	}
	putHeader(out[start:], plain)
	_, err = seal(out[start:])
	return out, missing, err
}
