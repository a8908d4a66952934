package record

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"
)

// Record is one record of a batch. Its byte slices point into the batch, or into a buffer that the
// next record overwrites. They are valid until the function that was called with the Record
// returns.
type Record struct {
	OffsetDelta int32  // offset = the batch's base offset + OffsetDelta
	Timestamp   int64  // ms since 1970; under LogAppendTime the batch's MaxTimestamp
	Key         []byte // nil is null, which differs from an empty key
	Value       []byte // nil is null: a tombstone in a compacted topic
	Headers     []RecordHeader
}

// RecordHeader is a header of a record (KIP-82). Keys may repeat and are never null.
type RecordHeader struct {
	Key   []byte
	Value []byte // nil is null
}

// minRecord is the size in bytes of the smallest record, without its length: attributes, two
// deltas, null for key and value, and the number of headers.
const minRecord = 6

// recordBuf holds the buffers for reading records. They are reused for other batches.
type recordBuf struct {
	chunk   []byte // decompressed bytes; [r:w] were not consumed yet
	r, w    int
	headers []RecordHeader
}

// MaxInflated is the largest decompressed size of a batch's records, in bytes, where nothing else
// limits it. A high limit costs time but no memory. Clients do not reach it, because they count the
// bytes of a batch in 32 bits.
const MaxInflated = 1 << 30

// maxRecord is the size in bytes of the largest record that is accepted. It is bounded because some
// readers have to hold a whole record in memory.
const maxRecord = 64 << 20

// maxStoredRecord is the size in bytes of the largest record that is read. The deltas of an
// accepted record may get longer: that of its time by Compact, and that of its offset by Renumber.
const maxStoredRecord = maxRecord + binary.MaxVarintLen64 + binary.MaxVarintLen32

const (
	chunkStart = 4 << 10
	chunkKeep  = 256 << 10 // larger chunks are not reused
)

var recordBufs = sync.Pool{New: func() any { return &recordBuf{chunk: make([]byte, chunkStart)} }}

// Records calls fn for each record of a batch, in order. It stops at the first error of fn and
// returns it. batch is one whole batch, and the caller has checked its CRC. The records of a
// control batch are its markers.
//
// Compressed records are decompressed as a stream, so that they take the memory of one record and
// not of the whole batch. If they have more than maxBytes decompressed, the error is ErrTooLarge.
// It is ErrInvalid if the records do not agree with the header, and ErrCorrupt if they can't be
// decompressed.
func Records(batch []byte, maxBytes int, fn func(Record) error) error {
	h, err := checkFrame(batch)
	if err != nil {
		return err
	}
	if h.Count < 0 {
		return fmt.Errorf("%w: %d records", ErrInvalid, h.Count)
	}
	return eachRecord(h, batch[BatchOverhead:h.Size()], maxBytes, func(buf *recordBuf, raw []byte) error {
		rec, err := parseRecord(h, raw, buf)
		if err != nil {
			return err
		}
		return fn(rec)
	})
}

// eachRecord calls fn with the bytes of each record, without its length.
func eachRecord(h Header, body []byte, maxBytes int, fn func(buf *recordBuf, raw []byte) error) error {
	if h.Count == 0 && len(body) == 0 {
		return nil // compaction has left an empty batch: no codec has a stream to decompress
	}
	if !h.Codec().Valid() {
		return fmt.Errorf("%w: unknown compression codec %d", ErrInvalid, h.Codec())
	}
	buf := recordBufs.Get().(*recordBuf)
	defer func() {
		clear(buf.headers[:cap(buf.headers)]) // so that they do not keep the caller's batch in memory
		if len(buf.chunk) <= chunkKeep && cap(buf.headers) <= 1024 {
			recordBufs.Put(buf)
		}
	}()
	if h.Codec() == None {
		return plainRecords(h, body, buf, fn)
	}
	src, release, err := decompressor(h.Codec(), body)
	if err != nil {
		return streamErr(h, 0, err)
	}
	defer release()
	return streamRecords(h, src, maxBytes, buf, fn)
}

// plainRecords is eachRecord for records that are not compressed.
func plainRecords(h Header, body []byte, buf *recordBuf, fn func(*recordBuf, []byte) error) error {
	for i := int32(0); i < h.Count; i++ {
		size, n := binary.Varint(body)
		if n <= 0 || size < minRecord || size > int64(len(body)-n) {
			return fmt.Errorf("%w: record %d of %d: length %d, %d bytes left", ErrInvalid, i, h.Count, size, len(body))
		}
		if err := fn(buf, body[n:n+int(size)]); err != nil {
			return err
		}
		body = body[n+int(size):]
	}
	if len(body) > 0 {
		return fmt.Errorf("%w: %d bytes after the last of %d records", ErrInvalid, len(body), h.Count)
	}
	return nil
}

// streamRecords is eachRecord for compressed records.
func streamRecords(h Header, src io.Reader, maxBytes int, buf *recordBuf, fn func(*recordBuf, []byte) error) error {
	buf.r, buf.w = 0, 0
	left := int64(maxBytes)
	for i := int32(0); i < h.Count; i++ {
		// A varint of a length is at most 5 bytes; near the end of the batch there may be fewer.
		if err := buf.fill(src, binary.MaxVarintLen32, &left); err != nil && !errors.Is(err, io.EOF) {
			return streamErr(h, i, err)
		}
		size, n := binary.Varint(buf.chunk[buf.r:buf.w])
		if n <= 0 || size < minRecord {
			return fmt.Errorf("%w: record %d of %d: length %d, %d bytes left", ErrInvalid, i, h.Count, size, buf.w-buf.r)
		}
		if size > int64(buf.w-buf.r-n)+left || size > maxStoredRecord {
			return streamErr(h, i, ErrTooLarge)
		}
		buf.r += n
		if err := buf.fill(src, int(size), &left); err != nil {
			if errors.Is(err, io.EOF) {
				return fmt.Errorf("%w: record %d of %d: length %d, %d bytes left", ErrInvalid, i, h.Count, size, buf.w-buf.r)
			}
			return streamErr(h, i, err)
		}
		if err := fn(buf, buf.chunk[buf.r:buf.r+int(size)]); err != nil {
			return err
		}
		buf.r += int(size)
	}
	// Read to the end of the stream, so that the codec checks its checksums.
	err := buf.fill(src, 1, &left)
	switch {
	case err == nil:
		return fmt.Errorf("%w: more bytes after the last of %d records", ErrInvalid, h.Count)
	case errors.Is(err, io.EOF):
		return nil
	default:
		return streamErr(h, h.Count, err)
	}
}

func streamErr(h Header, i int32, err error) error {
	if errors.Is(err, ErrTooLarge) {
		return fmt.Errorf("record %d of %d: %w", i, h.Count, err)
	}
	return fmt.Errorf("%w: record %d of %d: %s: %w", ErrCorrupt, i, h.Count, h.Codec(), err)
}

// fill reads until the chunk holds n bytes that were not consumed. If the stream ends before, it
// returns io.EOF, and the bytes that were read can be used. The chunk grows as bytes arrive, so
// that a wrong length does not cost memory.
func (b *recordBuf) fill(src io.Reader, n int, left *int64) error {
	for empty := 0; b.w-b.r < n; {
		if b.r > 0 && (b.r == b.w || len(b.chunk)-b.r < n) {
			copy(b.chunk, b.chunk[b.r:b.w])
			b.r, b.w = 0, b.w-b.r
		}
		if b.w == len(b.chunk) {
			grown := make([]byte, 2*len(b.chunk))
			copy(grown, b.chunk[:b.w])
			b.chunk = grown
		}
		free := b.chunk[b.w:]
		if int64(len(free)) > *left {
			free = free[:*left]
		}
		if len(free) == 0 {
			// The limit is reached. Reading one more byte tells whether the stream ends here.
			var probe [1]byte
			switch m, err := src.Read(probe[:]); {
			case m > 0:
				return ErrTooLarge
			case err != nil:
				return err
			}
		} else {
			m, err := src.Read(free)
			b.w += m
			*left -= int64(m)
			if m > 0 {
				empty = 0
				continue
			}
			if err != nil {
				return err
			}
		}
		if empty++; empty > 100 {
			return io.ErrNoProgress
		}
	}
	return nil
}

// parseRecord decodes a record. b is the whole record without its length.
func parseRecord(h Header, b []byte, buf *recordBuf) (Record, error) {
	d := decoder{b: b}
	d.skip(1) // attributes: none are defined
	tsDelta := d.varint()
	offDelta := d.varint()
	rec := Record{OffsetDelta: int32(offDelta), Timestamp: h.BaseTimestamp + tsDelta}
	rec.Key = d.bytes()
	rec.Value = d.bytes()
	n := d.varint()
	if d.bad || offDelta < 0 || offDelta > int64(h.LastOffsetDelta) || n < 0 || n > int64(len(d.b)/2) {
		return Record{}, fmt.Errorf("%w: offset delta %d, %d headers, %d bytes left", ErrInvalid, offDelta, n, len(d.b))
	}
	if h.TimestampType() == LogAppendTime {
		rec.Timestamp = h.MaxTimestamp
	}
	buf.headers = buf.headers[:0]
	for ; n > 0 && !d.bad; n-- {
		key := d.bytes()
		if key == nil {
			d.bad = true
		}
		buf.headers = append(buf.headers, RecordHeader{Key: key, Value: d.bytes()})
	}
	if d.bad || len(d.b) > 0 {
		return Record{}, fmt.Errorf("%w: malformed, %d bytes left over", ErrInvalid, len(d.b))
	}
	if len(buf.headers) > 0 {
		rec.Headers = buf.headers
	}
	return rec, nil
}

// decoder reads a record's fields from b. bad is set once a field did not fit.
type decoder struct {
	b   []byte
	bad bool
}

func (d *decoder) skip(n int) {
	if n > len(d.b) {
		d.bad, d.b = true, nil
		return
	}
	d.b = d.b[n:]
}

func (d *decoder) varint() int64 {
	v, n := binary.Varint(d.b)
	if n <= 0 {
		d.bad, d.b = true, nil
		return 0
	}
	d.b = d.b[n:]
	return v
}

// bytes reads a length and as many bytes. The length -1 is null, for which it returns nil.
func (d *decoder) bytes() []byte {
	n := d.varint()
	if d.bad || n == -1 {
		return nil
	}
	if n < 0 || n > int64(len(d.b)) {
		d.bad, d.b = true, nil
		return nil
	}
	v := d.b[:n:n]
	d.b = d.b[n:]
	return v
}
