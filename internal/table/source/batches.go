package source

import (
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/storage/record"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// checksum covers a record's timestamp, key and value, which compaction does not change. It is stored in tables.
func checksum(r record.Record) uint32 {
	sum := crc32.Update(uint32(r.Timestamp), castagnoli, r.Key)
	return crc32.Update(sum, castagnoli, r.Value)
}

// A Sink takes a record, which is valid only during the call. If it returns an error, the record counts as unread.
type Sink func(*kgo.Record) error

// scanner gives the committed records of one fetched partition to a sink, and advances the cursor with each record.
type scanner struct {
	at     *Cursor
	sink   Sink
	record kgo.Record // reused for all records
}

func (s *scanner) scan(part *kmsg.FetchResponseTopicPartition) error {
	for batch, err := range record.WithOutcomes(part.RecordBatches, part.AbortedTransactions, record.Check) {
		switch {
		case errors.Is(err, record.ErrMagic):
			return fmt.Errorf("%w at offset %d: %w", ErrUnreadable, s.at.Offset, err)
		case err != nil:
			return fmt.Errorf("offset %d: %w", s.at.Offset, err)
		}
		if err := s.scanBatch(batch.Header, batch.Bytes, batch.Outcome == record.Committed); err != nil {
			return err
		}
	}
	return nil
}

func (s *scanner) scanBatch(h record.Header, batch []byte, committed bool) error {
	var refused error
	previous := int32(-1)
	err := record.Records(batch, record.MaxInflated, func(r record.Record) error {
		if r.OffsetDelta <= previous || r.OffsetDelta > h.LastOffsetDelta {
			return errors.New("their offsets are out of order")
		}
		previous = r.OffsetDelta
		offset := h.BaseOffset + int64(r.OffsetDelta)
		if offset < s.at.Offset {
			return nil
		}
		next := Cursor{Offset: offset + 1, Epoch: h.LeaderEpoch, Checksum: checksum(r)}
		if committed {
			if refused = s.deliver(offset, r); refused != nil {
				return refused
			}
		}
		*s.at = next
		return nil
	})
	end := h.LastOffset() + 1
	switch {
	case refused != nil:
		return refused
	case err != nil && committed:
		return fmt.Errorf("%w at offsets %d to %d (%w); --continue-at %d:%d skips them",
			ErrUnreadable, s.at.Offset, h.LastOffset(), err, s.record.Partition, end)
	case s.at.Offset < end: // Compaction has removed the batch's last records.
		*s.at = Cursor{Offset: end, Epoch: h.LeaderEpoch}
	}
	return nil
}

func (s *scanner) deliver(offset int64, r record.Record) error {
	out := &s.record
	out.Offset = offset
	out.Timestamp = time.UnixMilli(r.Timestamp)
	out.Key = r.Key
	out.Value = r.Value
	clear(out.Headers)
	out.Headers = slices.Grow(out.Headers[:0], len(r.Headers))
	for _, h := range r.Headers {
		out.Headers = append(out.Headers, kgo.RecordHeader{Key: string(h.Key), Value: h.Value})
	}
	return s.sink(out)
}
