package gateway

import (
	"cmp"
	"net/http"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// reader reads a topic from a cursor on, and moves the cursor.
type reader struct {
	x      *exchange
	name   string // of the topic
	most   int    // the maximum number of records in a response
	cursor *cursor
	ends   map[int32]int64 // the last stable offset of each partition that the last fetch could read
	events bool            // the responses are server-sent events
	// lacking is the size of a record that the last fetch had no memory to return, or 0.
	lacking int
}

func serveRead(x *exchange) (err error) {
	r := &reader{x: x, name: x.r.PathValue("topic"), ends: map[int32]int64{}, events: x.wantsStream()}
	if r.most, err = parseMax(x.query, maxRecords, maxRecords); err != nil {
		return err
	}
	if r.cursor, err = r.firstCursor(); err != nil {
		return err
	}
	if r.events {
		return x.waiting(r.stream)
	}
	return x.polling(func(until time.Time) error {
		answer, err := r.next(until)
		if err == nil {
			x.beginSized(http.StatusOK, len(answer))
			_ = x.send(answer) // The connection ends after an error.
		}
		return err
	})
}

// next returns the body of the next response, or the next events. If there are no records, it waits for some, at most until the given
// time. After an error the cursor has not advanced past any undelivered record.
func (r *reader) next(until time.Time) ([]byte, error) {
	x := r.x
	out := &page{opening: `{"records":[`}
	if r.events {
		out.opening = eventStart("message") + out.opening
	}
	defer func() { x.transferMemory.set(cap(out.text)) }()
	before := slices.Clone(r.cursor.positions)
	late := time.Now().Add(retryTimeout)
	for {
		err := x.retrying(func() error {
			if err := r.fill(out, until); out.count == 0 {
				return err
			}
			return nil // Deliver the records. Any error will recur on the next read.
		})
		if err != nil {
			return nil, err
		}
		// Clients treat an empty response as the end of the topic. So keep fetching if the page is empty only because
		// of aborted records or throttling.
		now := time.Now()
		if out.count > 0 || !now.Before(until) && (r.caughtUp() || now.After(late)) {
			break
		}
	}
	if _, err := x.admit(); err != nil { // The credentials may have expired or been revoked during the wait.
		r.cursor.positions = before
		return nil, err
	}
	r.finish(out)
	return out.text, nil
}

// fill is fetch, but waits if there is no memory for the first record. That wait depends on other clients, so the
// fetched batches are dropped meanwhile, and fetched again.
func (r *reader) fill(out *page, until time.Time) error {
	r.x.transferMemory.set(0)
	for {
		r.lacking = 0
		err := r.fetch(out, until)
		r.x.workMemory.set(0)
		if r.lacking == 0 {
			return err
		}
		if err := r.x.transferMemory.ensure(r.x.ctx, r.lacking); err != nil {
			return err
		}
	}
}

// pageLimit returns how many bytes a page may have now. Pages shrink while slow readers hold memory, in the end to a
// size that needs no reservation.
func (r *reader) pageLimit() int {
	return min(max(r.x.transferMemory.pool.spare(), freeBytes), pageBytes)
}

// add adds a record to a page of up to limit bytes, or returns errFull. The cursor must still be before the record.
func (r *reader) add(out *page, limit int, rec shown) error {
	it := newItem(&rec, rec.large)
	size := len(out.text) + it.size
	if out.count > 0 && size > limit {
		return errFull
	}
	if !r.x.transferMemory.tryCover(size) {
		if out.count == 0 {
			r.lacking = size
		}
		return errFull
	}
	if r.events && out.open > 0 && out.open+it.size > eventRoom(len(r.cursor.positions)) {
		r.finish(out)
	}
	r.x.transferMemory.makeRoom(it.size)
	out.add(it)
	return nil
}

// finish ends a response or an event at the present cursor.
func (r *reader) finish(out *page) {
	out.finish(r.progress())
	if r.events {
		out.text = append(out.text, eventEnd(r.cursor.String())...)
	}
}

func (r *reader) caughtUp() bool {
	return !slices.ContainsFunc(r.cursor.positions, func(p partitionCursor) bool { return p.offset < r.ends[p.index] })
}

// progress returns the fields of an answer besides its records.
func (r *reader) progress() any {
	type offset struct {
		Partition int32  `json:"partition"`
		Offset    int64  `json:"offset"`
		End       *int64 `json:"end"`
	}
	offsets := make([]offset, len(r.cursor.positions))
	for i, p := range r.cursor.positions {
		offsets[i] = offset{Partition: p.index, Offset: p.offset}
		if end, ok := r.ends[p.index]; ok {
			offsets[i].End = &end
		}
	}
	slices.SortFunc(offsets, func(a, b offset) int { return cmp.Compare(a.Partition, b.Partition) })
	return struct {
		Cursor  string   `json:"cursor"`
		Offsets []offset `json:"offsets"`
	}{r.cursor.String(), offsets}
}

// fetch asks the broker once, and adds its records to an empty page.
func (r *reader) fetch(out *page, until time.Time) error {
	x, c := r.x, r.cursor
	if err := x.awaitQuota(max(time.Until(until), retryTimeout)); err != nil {
		return err
	}
	if err := r.followTopic(); err != nil {
		return err
	}
	x.workMemory.set(0) // A long poll holds no memory.
	resp, err := x.askFetch(c.request(until, r.pageLimit()))
	if err != nil {
		return err
	}
	if err := fromKafka(resp.ErrorCode, nil); err != nil {
		return err
	}
	fetched := resp.Topics[0].Partitions // They are in the order of the request.
	clear(r.ends)
	var unread error
	for i := range fetched {
		switch err := c.positions[i].check(&fetched[i]); {
		case err == nil:
			r.ends[c.positions[i].index] = fetched[i].LastStableOffset
		case retriable(statusOf(err)): // One unavailable partition must not block the others.
			unread = err
		default:
			return err
		}
	}
	return cmp.Or(r.collect(out, fetched), unread)
}

// collect adds fetched records to a page, and moves the cursor past them.
func (r *reader) collect(out *page, fetched []kmsg.FetchResponseTopicPartition) (err error) {
	x, c := r.x, r.cursor
	limit := r.pageLimit()
	schemas := x.newDecoder()
	first := -1
	for i := 0; i < len(fetched) && err == nil; i++ {
		p := &c.positions[i]
		err = p.advance(x, &fetched[i], func(offset int64, rec record.Record) error {
			if out.count == r.most || schemas != nil && schemas.lookups >= maxLookups {
				return errFull
			}
			s, err := x.show(schemas, r.name, p.index, offset, rec)
			if err != nil {
				return err
			}
			if schemas != nil && schemas.outage != nil {
				return schemas.outage
			}
			return r.add(out, limit, s)
		})
		if first < 0 && out.count > 0 {
			first = i
		}
	}
	c.positions = slices.Concat(c.positions[first+1:], c.positions[:first+1]) // Partitions take turns.
	return err
}

func (c *cursor) request(until time.Time, maxBytes int) *kmsg.FetchRequest {
	from := kmsg.FetchRequestTopic{TopicID: c.topic}
	for _, p := range c.positions {
		part := kmsg.NewFetchRequestTopicPartition()
		part.Partition, part.FetchOffset, part.LastFetchedEpoch = p.index, p.offset, p.epoch
		part.PartitionMaxBytes = int32(maxBytes)
		from.Partitions = append(from.Partitions, part)
	}
	req := kmsg.NewPtrFetchRequest()
	req.Version = 16
	req.Topics = []kmsg.FetchRequestTopic{from}
	req.IsolationLevel = request.ReadCommitted
	req.MinBytes, req.MaxBytes = 1, int32(maxBytes)
	req.MaxWaitMillis = millisUntil(until)
	return req
}

// check returns the error of a fetched partition.
func (p *partitionCursor) check(got *kmsg.FetchResponseTopicPartition) error {
	diverged := got.DivergingEpoch
	switch {
	case got.ErrorCode == kerr.OffsetOutOfRange.Code:
		return gone("partition %d no longer has offset %d", p.index, p.offset)
	case got.ErrorCode != 0:
		return fromPartition(p.index, got.ErrorCode)
	case diverged.EndOffset >= p.offset: // The cursor's epoch has no records, or compaction removed them.
		p.epoch = diverged.Epoch
	case diverged.EndOffset >= 0:
		return gone("the records of partition %d were replaced from offset %d on", p.index, diverged.EndOffset)
	}
	return nil
}

// gone returns status 410, for a cursor that can no longer be used.
func gone(format string, args ...any) error {
	return Refuse(http.StatusGone, format+": begin again without the cursor, and choose a position with from", args...)
}

// advance calls visit with the committed records of a fetch, and advances past those that visit accepts.
func (p *partitionCursor) advance(x *exchange, got *kmsg.FetchResponseTopicPartition, visit func(int64, record.Record) error) error {
	for batch, err := range record.WithOutcomes(got.RecordBatches, got.AbortedTransactions, record.ParseHeader) {
		if err == nil && batch.Outcome == record.Committed {
			err = p.advanceWithin(x, batch, visit)
		}
		if err != nil {
			return err
		}

		if batch.LastOffset() >= p.offset {
			p.offset = batch.LastOffset() + 1
			p.epoch = batch.LeaderEpoch
		}
	}
	return nil
}

// advanceWithin is advance for the records of one batch.
func (p *partitionCursor) advanceWithin(x *exchange, batch record.FetchedBatch, visit func(int64, record.Record) error) error {
	return x.eachRecord(batch.Header, batch.Bytes, p.offset, func(offset int64, r record.Record) error {
		if err := visit(offset, r); err != nil {
			return err
		}
		p.offset = offset + 1
		p.epoch = batch.LeaderEpoch
		return nil
	})
}
