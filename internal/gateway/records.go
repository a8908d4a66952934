package gateway

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/records"
	"github.com/chronik-go/chronik/internal/storage/notation"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// eachBatch calls visit with each complete batch of a fetch response, until visit returns an error.
func eachBatch(batches []byte, visit func(h record.Header, batch []byte) error) error {
	for {
		h, err := record.ParseHeader(batches)
		if err != nil || h.Size() > len(batches) {
			return nil
		}
		if err := visit(h, batches[:h.Size()]); err != nil {
			return err
		}
		batches = batches[h.Size():]
	}
}

// eachRecord calls visit with the records of a batch from an offset on, until visit returns an error. It holds about
// pageBytes of decompressed records at a time.
func (x *exchange) eachRecord(h record.Header, batch []byte, from int64, visit func(offset int64, r record.Record) error) error {
	for from <= h.LastOffset() {
		if x.ctx.Err() != nil {
			return errStopping
		}
		left := pageBytes
		excerpt, err := x.excerpt(h, batch, from, &left)
		if err != nil {
			return err
		}
		// Excerpt has also counted the memory for parsing the records' headers.
		if err := x.workMemory.ensure(x.ctx, pageBytes-left-len(excerpt)); err != nil {
			return err
		}
		err = record.Records(excerpt, len(excerpt), func(r record.Record) error {
			offset := h.BaseOffset + int64(r.OffsetDelta)
			from = offset + 1
			return visit(offset, r)
		})
		x.workMemory.reuse(cap(excerpt))
		if err != nil || left > 0 {
			return err
		}
	}
	return nil
}

// excerpt is record.Excerpt within the memory budget. The capacity of the result stays reserved.
func (x *exchange) excerpt(h record.Header, batch []byte, from int64, left *int) (excerpt []byte, err error) {
	var invalid error
	cut := func() (b []byte) {
		b, invalid = record.Excerpt(batch, from, left)
		return b
	}
	if h.Codec() == record.None {
		if err = x.workMemory.add(x.ctx, len(batch)); err == nil {
			excerpt = cut()
		}
		if bytes.Equal(excerpt, batch) { // The copy can then be collected before the page is allocated.
			excerpt = slices.Clip(batch)
		}
	} else if err = x.workMemory.ensure(x.ctx, len(batch)+pageBytes*3/2); err == nil { // Only a large record needs more.
		excerpt, err = x.workMemory.measure(x.ctx, cut)
	}
	if invalid != nil {
		return nil, fmt.Errorf("the batch at offset %d can't be decoded: %w", h.BaseOffset, invalid)
	}
	return excerpt, err
}

// shown is a record as clients see it.
type shown struct {
	notation.Record
	// KeyError and ValueError say why a part that names a schema was not decoded.
	KeyError   string `json:"key_error,omitempty"`
	ValueError string `json:"value_error,omitempty"`
	large      []byte // the value, if Record has only its standIn
}

// show prepares a record for newItem, and reserves the memory for that. The result is valid as long as r. d may be nil.
func (x *exchange) show(d *decoder, topic string, index int32, offset int64, r record.Record) (s shown, err error) {
	headers := 0
	for _, h := range r.Headers {
		headers += 6*headerCost + jsonMemory(h.Key) + jsonMemory(h.Value)
	}
	if err := x.workMemory.ensure(x.ctx, headers); err != nil {
		return s, err
	}
	m := notation.Message{Topic: topic, Partition: index, Offset: offset, Timestamp: time.UnixMilli(r.Timestamp), Key: r.Key, Value: r.Value}
	for _, h := range r.Headers {
		m.Headers = append(m.Headers, notation.MessageHeader{Key: string(h.Key), Value: h.Value})
	}
	if d != nil {
		if s.KeyError, err = d.decode(records.Key, &m); err != nil {
			return s, err
		}
		if s.ValueError, err = d.decode(records.Value, &m); err != nil {
			return s, err
		}
	}
	if len(m.Value) > largeValue {
		s.large = m.Value
		m.Value = standIn(m.Value)
	}
	if err := x.workMemory.ensure(x.ctx, headers+len(s.large)+jsonMemory(m.Key)+jsonMemory(m.Value)); err != nil {
		return s, err
	}
	s.Record = notation.NewRecord(&m)
	return s, nil
}
