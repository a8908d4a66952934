package gateway

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/storage/notation"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// pageBytes limits the JSON size of the records in one response. A single record may exceed it.
const pageBytes = 1 << 20

// errFull stops an iteration over records, because the response is full.
var errFull = errors.New("the answer is full")

// page collects the records or the jobs of an answer.
type page struct {
	x     *exchange
	most  int // the maximum number of items
	limit int // the maximum size of items, in bytes
	count int
	items []byte // the JSON of the items, separated by commas
}

// add adds an item, or returns errFull. The first item is taken whatever its size, unless the memory budget is
// exhausted.
func (p *page) add(item any) error {
	if p.count == p.most {
		return errFull
	}
	line := marshal(item)
	size := len(p.items) + len(line)
	if p.count > 0 && size > p.limit {
		return errFull
	}
	if size > freeBytes {
		if err := p.x.memory.need(p.x.ctx, max(size, pageBytes)); err != nil {
			return err
		}
	}
	if p.count > 0 {
		p.items = append(p.items, ',')
	}
	p.items = append(p.items, line[:len(line)-1]...)
	p.count++
	return nil
}

// finish returns a line with a JSON object: the items under a name, and then the fields of rest.
func (p *page) finish(name string, rest any) []byte {
	items := p.items
	p.items = nil
	return slices.Concat([]byte(`{"`+name+`":[`), items, []byte("],"), marshal(rest)[1:])
}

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
func eachRecord(ctx context.Context, h record.Header, batch []byte, from int64, visit func(offset int64, r record.Record) error) error {
	for from <= h.LastOffset() {
		if ctx.Err() != nil {
			return errStopping
		}
		left := pageBytes
		excerpt, err := record.Excerpt(batch, from, &left)
		if err != nil {
			return fmt.Errorf("the batch at offset %d can't be decoded: %w", h.BaseOffset, err)
		}
		err = record.Records(excerpt, len(excerpt), func(r record.Record) error {
			offset := h.BaseOffset + int64(r.OffsetDelta)
			from = offset + 1
			return visit(offset, r)
		})
		if err != nil || left > 0 {
			return err
		}
	}
	return nil
}

// shown returns a record as clients see it. It is valid as long as r.
func shown(topic string, index int32, offset int64, r record.Record) notation.Record {
	full := notation.Message{Topic: topic, Partition: index, Offset: offset, Timestamp: time.UnixMilli(r.Timestamp), Key: r.Key, Value: r.Value}
	for _, h := range r.Headers {
		full.Headers = append(full.Headers, notation.MessageHeader{Key: string(h.Key), Value: h.Value})
	}
	return notation.NewRecord(&full)
}
