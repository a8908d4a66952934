package recordcmd

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// The first release accepted batches whose records can't be parsed, or have wrong offsets. The
// client stops at the former. The latter look like the gaps of compaction and transactions, so a
// reader with --until-end fetches the batches of each gap itself.

// unreadableError names a batch of which the client does not return all records.
type unreadableError struct {
	tp          record.TopicPartition
	first, last int64
	group       string // the reader's, if it has one
}

func (e *unreadableError) Error() string {
	advice := fmt.Sprintf("use --partition %d --from %d", e.tp.Partition, e.last+1)
	if e.group != "" {
		advice = fmt.Sprintf("move the group's offset in that partition to %d with chronik group seek", e.last+1)
	}
	return fmt.Sprintf("%s-%d: the batch of offsets %d to %d holds records that can't be read, as their producer sent "+
		"them\nTo skip the batch, %s", e.tp.Topic, e.tp.Partition, e.first, e.last, advice)
}

// stuckPartition is a partition in which the client has stopped at a batch that it can't parse.
type stuckPartition struct {
	tp     record.TopicPartition
	offset int64
	err    error
}

// noteStuck returns true if a fetch has failed at such a batch. The records before it are printed first.
func (r *reader) noteStuck(e kgo.FetchError) bool {
	offset, unparsed := client.UnparsedAt(e.Err)
	if unparsed {
		r.stuck = append(r.stuck, stuckPartition{record.TopicPartition{Topic: e.Topic, Partition: e.Partition}, offset, e.Err})
	}
	return unparsed
}

// checkStuck returns an error if the client has stopped in a partition before the requested end.
func (r *reader) checkStuck(ctx context.Context) error {
	for _, s := range r.stuck {
		if r.c.untilEnd && s.offset >= r.ends[s.tp] {
			continue
		}

		_, err := r.checkBatches(ctx, s.tp, s.offset)
		if bad, ok := errors.AsType[*unreadableError](err); ok {
			bad.group = r.c.group
			return bad
		}
		return s.err
	}

	r.stuck = nil
	return nil
}

// checkGap returns an error if the client has left out unreadable records before rec, or if that
// can't be found out within --timeout.
func (r *reader) checkGap(ctx context.Context, rec *kgo.Record) error {
	if !r.c.untilEnd {
		return nil
	}
	tp := record.TopicPartition{Topic: rec.Topic, Partition: rec.Partition}
	to := min(rec.Offset, r.ends[tp]) // 0 if the partition is finished
	var failing time.Time
	for at := max(r.next[tp], r.checked[tp]); at < to; {
		next, err := r.checkBatches(ctx, tp, at)
		var bad *unreadableError
		switch {
		case errors.As(err, &bad) && bad.first < to:
			return err
		case next > at:
			at = next
			r.checked[tp] = next
			failing = time.Time{}
			continue
		case failing.IsZero():
			failing = time.Now()
		case time.Since(failing) >= max(r.c.ResponseTimeout, time.Second):
			return fmt.Errorf("stopped after %d records: %s-%d at offset %d: %w\nTo wait longer, give --timeout", r.printed,
				tp.Topic, tp.Partition, at, cmp.Or(err, errNoBatch))
		}
		select {
		case <-time.After(quietFor):
		case <-ctx.Done():
			return fmt.Errorf("stopped after %d records, before the requested end", r.printed)
		}
	}
	return nil
}

// forgetDeleted makes checkGap recheck the partitions whose log start offset has moved past the reader's position.
// Batches that it found readable may have been deleted before the client fetched them.
func (r *reader) forgetDeleted(fetches kgo.Fetches) {
	fetches.EachPartition(func(p kgo.FetchTopicPartition) {
		if tp := (record.TopicPartition{Topic: p.Topic, Partition: p.Partition}); p.LogStartOffset > r.next[tp] {
			delete(r.checked, tp)
		}
	})
}

var errNoBatch = errors.New("the leader sends no records")

// checkBatches fetches once from at, and returns the offset up to which the batches are readable.
func (r *reader) checkBatches(ctx context.Context, tp record.TopicPartition, at int64) (int64, error) {
	topics, err := r.s.Admin.ListTopics(ctx, tp.Topic)
	if err != nil {
		return at, err
	}
	p, ok := topics[tp.Topic].Partitions[tp.Partition]
	if !ok || p.Leader < 0 {
		return at, errNoLeader
	}
	request := r.probeRequest(p, at)
	if !r.c.untilEnd { // Only --until-end has noted the ids at the start.
		request.TopicID = topics[tp.Topic].ID
	}
	part, err := r.probe(ctx, request)
	if part == nil {
		return at, err
	}
	switch err := kerr.ErrorForCode(part.ErrorCode); {
	case errors.Is(err, kerr.OffsetOutOfRange): // records were deleted in the meantime
		return r.behindDeleted(ctx, tp, at)
	case err != nil:
		return at, err
	}
	next, bad := readable(tp, part.RecordBatches, at)
	if bad != nil {
		return max(next, bad.first), bad
	}
	return next, nil
}

// readable checks the batches fetched from the offset at. It returns the end of the readable ones,
// and an error for the first unreadable batch. Batches in Kafka's older formats count as readable.
func readable(tp record.TopicPartition, batches []byte, at int64) (int64, *unreadableError) {
	decompressor := kgo.DefaultDecompressor()
	for len(batches) >= record.LogOverhead {
		size := record.LogOverhead + int64(binary.BigEndian.Uint32(batches[record.LogOverhead-4:]))
		if size > int64(len(batches)) {
			break // a response may end within a batch
		}
		batch := batches[:size]
		batches = batches[size:]
		got, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{KeepControlRecords: true},
			&kmsg.FetchResponseTopicPartition{RecordBatches: batch}, decompressor, nil)
		if h, err := record.CheckHeader(batch); err == nil && h.LastOffset() >= at {
			outside := func(rec *kgo.Record) bool { return rec.Offset < h.BaseOffset || rec.Offset > h.LastOffset() }
			if got.Err != nil || len(got.Records) != int(h.Count) || slices.ContainsFunc(got.Records, outside) {
				return at, &unreadableError{tp: tp, first: h.BaseOffset, last: h.LastOffset()}
			}
		}
		at = max(at, next)
	}
	return at, nil
}
