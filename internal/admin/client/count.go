package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
)

// Compaction, transactions, restores and forced promotions leave offsets without records. So a number of records can
// only be turned into an offset by reading them. Only committed records count.

// countRecords sets the offsets of a position that is a number of records.
func (s *Cluster) countRecords(ctx context.Context, found TopicPosition) error {
	n := found.Pos.Records()
	if n == 0 {
		return nil
	}

	return s.readEach(ctx, found, func(r logReader, p *PartitionPosition) (err error) {
		from := p.Log.Start
		if n < 0 {
			from = p.Log.End
		}
		p.At, p.Inside, err = move(r.count, p.Log, from, n)
		return err
	})
}

// moveBy is move for a partition of a topic.
func (s *Cluster) moveBy(ctx context.Context, topic string, p PartitionPosition, from, n int64) (int64, bool, error) {
	one := TopicPosition{Topic: topic, All: []PartitionPosition{p}}
	err := s.readEach(ctx, one, func(r logReader, p *PartitionPosition) (err error) {
		p.At, p.Inside, err = move(r.count, p.Log, from, n)
		return err
	})
	return one.All[0].At, one.All[0].Inside, err
}

// countFunc counts the records in a range of offsets, and stops once it has counted most. last is the offset of the
// last one that it has counted.
type countFunc func(in Extent, most int64) (n, last int64, err error)

// move returns the offset that lies n records after from, or before it if n is negative. inside is as in Position.In.
func move(count countFunc, log Extent, from, n int64) (at int64, inside bool, err error) {
	from = min(max(from, log.Start), log.End)
	switch {
	case n <= log.Start-from:
		return log.Start, true, nil
	case n > log.End-from:
		return log.End, false, nil
	case n < 0:
		at, err = countBack(count, Extent{Start: log.Start, End: from}, -n)
		return at, true, err
	}

	counted, last, err := count(Extent{Start: from, End: log.End}, n)
	if counted < n {
		return log.End, false, err
	}
	return last + 1, true, err
}

// countBack returns the offset of the first of a log's last n records, or its start if it has fewer.
//
// It reads windows from the end backwards. They double until one has far more records than are needed, and then halve.
// So a gap takes a number of steps that is logarithmic in its length, and no step reads much more than n records.
func countBack(count countFunc, log Extent, n int64) (int64, error) {
	const slack = 1000 // Reading these records costs less than another step.

	size := n
	growing := true
	for log.End > log.Start {
		window := Extent{Start: max(log.End-size, log.Start), End: log.End}
		size = window.End - window.Start
		tooMany := 2*n + slack
		counted, _, err := count(window, tooMany)

		switch {
		case err != nil:
			return 0, err
		case counted == tooMany:
			growing = false
		case counted < n:
			n -= counted
			log.End = window.Start
		case counted == size:
			return window.End - n, nil
		default:
			_, first, err := count(window, counted-n+1)
			return first, err
		}

		if growing {
			size *= 2
		} else {
			size = max(size/2, n)
		}
	}
	return log.Start, nil
}

// leastGap is the least number of offsets that a restore or a recovery skips.
const leastGap = 1_000_000

// checkGaps returns an error if a position is an offset within a long gap between records. Most mistyped numbers lie
// in the gap of a restore.
func (s *Cluster) checkGaps(ctx context.Context, found TopicPosition) error {
	offset, ok := found.Pos.Offset()
	found.All = slices.DeleteFunc(slices.Clone(found.All), func(p PartitionPosition) bool {
		return !ok || offset <= p.Log.Start || offset >= p.Log.End || p.Log.End-p.Log.Start < leastGap
	})

	return s.readEach(ctx, found, func(r logReader, p *PartitionPosition) error {
		gap, err := r.gapAround(offset, p.Log)
		switch {
		case Denied(err), errors.Is(err, kerr.KafkaStorageError):
			return nil // A user may delete or skip records that they may not read, or that are corrupt.
		case err != nil, gap.End-gap.Start < leastGap:
			return err
		}

		advice := fmt.Sprintf("For the end of the gap write %d", gap.End)
		if other := found.timeAdvice(); other != "" {
			advice = other + ". " + advice
		}
		return fmt.Errorf("%s lies in a gap of %s-%d, which has no records at the offsets %d to %d\n%s",
			found.Text, found.Topic, p.Partition, gap.Start, gap.End-1, advice)
	})
}

// gapAround returns the offsets without records that surround an offset. The result is empty if the offset has a record
// or directly follows one, or if no record precedes it.
func (r logReader) gapAround(offset int64, log Extent) (Extent, error) {
	_, response, err := r.fetch(offset, 1)
	if err != nil || offset >= response.LastStableOffset {
		return Extent{}, err
	}
	return findGap(r.count, offset, Extent{Start: log.Start, End: min(log.End, response.LastStableOffset)})
}

// findGap is gapAround for the committed part of a log. It reads the records before the offset only if it must, because
// the offset may be the first after corrupt ones.
func findGap(count countFunc, offset int64, log Extent) (Extent, error) {
	end := log.End
	n, next, err := count(Extent{Start: offset, End: end}, 1)
	if err != nil || n > 0 && next == offset {
		return Extent{}, err
	}
	if n > 0 {
		end = next
	}

	previous, err := countBack(count, Extent{Start: log.Start, End: offset}, 1)
	if err != nil || previous == offset-1 {
		return Extent{}, err
	}
	if n, _, err := count(Extent{Start: previous, End: offset}, 1); n == 0 {
		return Extent{}, err
	}
	return Extent{Start: previous + 1, End: end}, nil
}

// logReader reads the committed records of a partition during one call of readEach.
type logReader struct {
	ctx       context.Context
	cluster   *Cluster
	topic     kadm.TopicDetail
	partition int32
}

// readEach calls read for the partitions of a position, several at a time.
func (s *Cluster) readEach(ctx context.Context, in TopicPosition, read func(logReader, *PartitionPosition) error) error {
	if len(in.All) == 0 {
		return nil
	}
	topics, err := s.Admin.ListTopicsWithInternal(ctx, in.Topic)
	if err = cmp.Or(err, topics.Error()); err != nil {
		return err
	}

	var partitions []*PartitionPosition
	for i := range in.All {
		partitions = append(partitions, &in.All[i])
	}
	err = side(partitions, func(p *PartitionPosition) error {
		return read(logReader{ctx: ctx, cluster: s, topic: topics[in.Topic], partition: p.Partition}, p)
	})
	return Needing(err, OnTopic(auth.Read, in.Topic))
}

// count is a countFunc. It stops at the last stable offset.
func (r logReader) count(in Extent, most int64) (n, last int64, _ error) {
	last = in.Start
	for at := in.Start; at < in.End; {
		request, response, err := r.fetch(at, fetchBytes)
		if err != nil {
			return n, last, err
		}

		got, next := request.Records(response)
		for _, rec := range got.Records {
			if rec.Offset >= in.End {
				break
			}
			n++
			last = rec.Offset
			if n == most {
				return n, last, nil
			}
		}

		switch {
		case next > at:
			at = next
		case at >= response.LastStableOffset:
			return n, last, nil
		default:
			return n, last, r.failure(cmp.Or(got.Err, errors.New("the leader sends no records")))
		}
	}
	return n, last, nil
}

// fetch sends one request. The response has at least the batch of the offset, unless the log ends there.
func (r logReader) fetch(offset int64, maxBytes int32) (LeaderFetch, *kmsg.FetchResponseTopicPartition, error) {
	request := LeaderFetch{
		Leader:     r.topic.Partitions[r.partition].Leader,
		Topic:      r.topic.Topic,
		TopicID:    r.topic.ID,
		Partitions: []kmsg.FetchRequestTopicPartition{FetchFrom(r.partition, offset, maxBytes)},
		Committed:  true,
		MaxBytes:   maxBytes,
		MaxWait:    5 * time.Second,
		Retry:      true,
	}

	for range 10 { // The partition is missing while the client is over its quota. The next request waits for that.
		parts, err := r.cluster.Fetch(r.ctx, request)
		if err != nil {
			return request, nil, r.failure(err)
		}
		if len(parts) > 0 {
			return request, &parts[0], r.failure(kerr.ErrorForCode(parts[0].ErrorCode))
		}
	}
	return request, nil, r.failure(errors.New("it is missing from the broker's response"))
}

func (r logReader) failure(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s-%d: reading its records to find the position: %w", r.topic.Topic, r.partition, err)
}
