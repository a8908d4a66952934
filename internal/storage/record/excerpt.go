package record

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
)

const (
	// recordCost and headerCost are about the bytes that a client needs for a record and for a
	// header, besides their content.
	recordCost, headerCost = 256, 64
	// maxExcerptHeaders bounds the headers of one record in an excerpt. Later ones are left out.
	maxExcerptHeaders = maxRecord / headerCost
)

var errExcerptFull = errors.New("the excerpt is full")

// Excerpt returns the records of batches from an offset on, in batches without compression. It
// subtracts the bytes of memory that a client needs for each record from left, and ends when left
// is used up. The last batch then ends before the first record that was left out.
//
// A batch that can't be read ends the excerpt too. It is an error only if it is the first one.
func Excerpt(batches []byte, from int64, left *int) ([]byte, error) {
	out := make([]byte, 0, len(batches))
	for len(batches) > 0 && *left > 0 {
		h, err := Check(batches)
		var more []byte
		if err == nil {
			more, err = appendExcerpt(out, h, batches[:h.Size()], from, left)
		}
		if err != nil {
			if len(out) > 0 || errors.Is(err, ErrTruncated) { // a Fetch response may end inside a batch
				break
			}
			return nil, err
		}
		out, batches = more, batches[h.Size():]
	}
	return out, nil
}

// appendExcerpt is Excerpt for one batch, whose header is h.
func appendExcerpt(out []byte, h Header, batch []byte, from int64, left *int) ([]byte, error) {
	start, plain := len(out), h
	plain.Attributes, plain.Count = h.Attributes&^attrCodec, 0
	out = append(out, batch[:BatchOverhead]...)
	err := eachRecord(h, batch[BatchOverhead:], MaxInflated, func(_ *recordBuf, raw []byte) error {
		d := decoder{b: raw}
		d.skip(1)  // attributes
		d.varint() // timestamp
		delta := d.varint()
		d.bytes() // key
		d.bytes() // value
		beforeHeaders := len(raw) - len(d.b)
		switch headers := d.varint(); {
		case d.bad || headers < 0:
			return fmt.Errorf("%w: a malformed record", ErrInvalid)
		case h.BaseOffset+delta < from:
		case *left <= 0:
			plain.LastOffsetDelta = int32(delta - 1)
			return errExcerptFull
		default:
			if headers > maxExcerptHeaders {
				headers = maxExcerptHeaders
				all := d.b
				for range 2 * headers { // names and values
					d.bytes()
				}
				raw = slices.Concat(raw[:beforeHeaders], binary.AppendVarint(nil, headers), all[:len(all)-len(d.b)])
			}
			*left -= len(raw) + recordCost + int(headers)*headerCost
			out = append(binary.AppendVarint(out, int64(len(raw))), raw...)
			plain.Count++
		}
		return nil
	})
	if err != nil && !errors.Is(err, errExcerptFull) {
		return nil, err
	}
	putHeader(out[start:], plain)
	binary.BigEndian.PutUint32(out[start+posLastOffsetDelta:], uint32(plain.LastOffsetDelta))
	_, err = seal(out[start:])
	return out, err
}
