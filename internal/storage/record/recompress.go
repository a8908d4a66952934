package record

import (
	"encoding/binary"
	"fmt"
	"io"
)

// Recompress returns a new batch with the records of batch, compressed by another codec. The header
// changes only in codec, length and CRC.
//
// It inspects the records on the way and returns the same errors as Inspect. If they have faults or
// scattered offsets, it returns no new batch. The result has at most maxOut bytes, otherwise the
// error is ErrTooLarge. Beside the result, only the windows of the codecs take memory.
func Recompress(batch []byte, to Codec, levels Levels, maxBytes, maxOut int, rules *Rules) ([]byte, Found, error) {
	h, err := checkFrame(batch)
	if err != nil {
		return nil, Found{}, err
	}
	body := batch[BatchOverhead:h.Size()]
	out := &limitedBuffer{b: append(make([]byte, 0, BatchOverhead+min(len(body), maxOut)), batch[:BatchOverhead]...), limit: maxOut}
	w, release, err := compressor(to, levels, out)
	if err != nil {
		return nil, Found{}, err
	}
	defer release()
	var found Found
	if h.Codec() == None {
		if found, err = Inspect(batch, maxBytes, rules); err == nil {
			_, err = w.Write(body)
		}
	} else {
		src, release, oerr := openToInspect(&h, body)
		if oerr != nil {
			return nil, Found{}, oerr
		}
		defer release()
		found, err = inspectStream(&h, io.TeeReader(src, w), maxBytes, rules)
	}
	if err != nil || found.Scattered || len(found.Faults) > 0 {
		return nil, found, err
	}
	if err := w.Close(); err != nil {
		return nil, found, err
	}
	out.b, err = seal(setCodec(out.b, to))
	return out.b, found, err
}

// Renumber returns a new batch in which the records have consecutive offsets from the base offset
// on, in their present order. Everything else is as for Recompress.
func Renumber(batch []byte, to Codec, levels Levels, maxBytes, maxOut int) ([]byte, error) {
	h, err := checkFrame(batch)
	if err != nil {
		return nil, err
	}
	out := &limitedBuffer{b: append(make([]byte, 0, len(batch)), batch[:BatchOverhead]...), limit: maxOut}
	w, release, err := compressor(to, levels, out)
	if err != nil {
		return nil, err
	}
	defer release()
	var rec []byte
	delta := int64(0)
	err = eachRecord(h, batch[BatchOverhead:h.Size()], maxBytes, func(_ *recordBuf, raw []byte) error {
		// The offset delta is raw[at:rest]. The attributes and the timestamp delta come before it.
		_, at := varint(raw, 1)
		_, rest := varint(raw, at)
		if rest < 0 {
			return fmt.Errorf("%w: record %d can't be read", ErrInvalid, delta)
		}
		var num [binary.MaxVarintLen64]byte
		offset := num[:binary.PutVarint(num[:], delta)]
		rec = binary.AppendVarint(rec[:0], int64(at+len(offset)+len(raw)-rest))
		rec = append(append(append(rec, raw[:at]...), offset...), raw[rest:]...)
		delta++
		_, err := w.Write(rec)
		return err
	})
	if err != nil {
		return nil, err
	}
	if err := w.Close(); err != nil {
		return nil, err
	}
	return seal(setCodec(out.b, to))
}

// setCodec sets the codec in the header of the batch b, and returns b. The CRC must be set
// afterwards.
func setCodec(b []byte, to Codec) []byte {
	attrs := binary.BigEndian.Uint16(b[posAttributes:])
	binary.BigEndian.PutUint16(b[posAttributes:], attrs&(attrDefined&^attrCodec)|uint16(to))
	return b
}
