package recordcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// There may be no record just before the end of a partition: compaction removes records,
// and records can be deleted while they are read. The client
// skips both silently, so a reader that waited for the record before the end would wait forever. When
// no records have come for quietFor, the reader asks the leaders for the batches between its position and
// the end. It prints the records that these probes find: they count against the fetch quota for which the
// client may be waiting.

const (
	quietFor   = 250 * time.Millisecond
	probeBytes = 1 << 20
)

// approachEnds runs after each poll of a reader with --until-end. It returns an error if no records
// have come for --timeout and a partition can't be read. The client would try again forever.
func (r *reader) approachEnds(ctx context.Context, fetches kgo.Fetches) error {
	if !fetches.Empty() {
		// New records of finished partitions would keep the polls from ever being empty.
		finished := map[string][]int32{}
		fetches.EachPartition(func(p kgo.FetchTopicPartition) {
			if _, open := r.ends[record.TopicPartition{Topic: p.Topic, Partition: p.Partition}]; !open {
				finished[p.Topic] = append(finished[p.Topic], p.Partition)
			}
		})
		if len(finished) > 0 {
			r.source.PauseFetchPartitions(finished)
		}
		r.failing = time.Time{}
		return nil
	}
	err := r.skipTails(ctx)
	switch limit := max(r.c.ResponseTimeout, time.Second); {
	case err == nil:
		r.failing = time.Time{}
	case endsReading(err):
		return err
	case r.failing.IsZero():
		r.failing = time.Now()
	case time.Since(r.failing) >= limit:
		return fmt.Errorf("stopped after %d records, because no more came for %v: %w\nTo wait longer, give --timeout", r.printed, limit, err)
	}
	return nil
}

// skipTails removes from r.ends the partitions that have no record left before their end. It
// returns the error of one partition that can't be read now. The next call tries again.
func (r *reader) skipTails(ctx context.Context) (failed error) {
	ctx, cancel := context.WithTimeout(ctx, r.c.ResponseTimeout)
	defer cancel()
	topics, err := r.s.Admin.ListTopics(ctx, r.c.topics...)
	if err != nil {
		return err
	}
	for _, tp := range slices.Collect(maps.Keys(r.ends)) {
		p, ok := topics[tp.Topic].Partitions[tp.Partition]
		again := ok && p.Leader >= 0
		err := errNoLeader
		for again {
			again, err = r.skipTail(ctx, p, tp)
		}
		if r.probed != nil || endsReading(err) {
			return err
		}
		if err != nil {
			failed = fmt.Errorf("%s-%d at offset %d: %w", tp.Topic, tp.Partition, r.next[tp], err)
		}
		if ctx.Err() != nil {
			break
		}
	}
	return failed
}

var errNoLeader = errors.New("the partition has no leader, or was deleted")

// skipTail probes a partition once. If the response has no records to print, skipTail advances the read offset past the
// response, and reports whether to probe again.
func (r *reader) skipTail(ctx context.Context, p kadm.PartitionDetail, tp record.TopicPartition) (again bool, err error) {
	at := r.next[tp]
	end := r.ends[tp]
	request := r.probeRequest(p, at)
	request.MaxBytes = min(request.MaxBytes, r.sizer.limit())
	part, err := r.probe(ctx, request)
	if part == nil {
		return false, err
	}
	got, next := request.Records(part)
	r.sizer.observeProbe(len(part.RecordBatches), got.Records)
	switch {
	case errors.Is(got.Err, kerr.OffsetOutOfRange): // records were deleted in the meantime
		if next, err = r.behindDeleted(ctx, tp, at); err != nil {
			return false, err
		}
	case part.ErrorCode != 0:
		return false, got.Err
	case len(got.Records) > 0 && got.Records[0].Offset < end:
		r.probed = kgo.Fetches{{Topics: []kgo.FetchTopic{{Topic: tp.Topic, Partitions: []kgo.FetchPartition{got}}}}}
		return false, nil
	case len(got.Records) > 0:
		next = end
	}
	if _, bad := readable(tp, part.RecordBatches, at); bad != nil && bad.first < end {
		return false, bad
	}
	if got.Err != nil && next == at {
		return false, got.Err
	}
	if next > at {
		r.failing = time.Time{} // a long stretch without records may take more than --timeout
	}
	if next >= end {
		delete(r.ends, tp)
		return false, nil
	}
	r.next[tp] = next
	return next > at, nil
}

// probeRequest returns the request for a partition's batches from an offset on.
func (r *reader) probeRequest(p kadm.PartitionDetail, at int64) client.LeaderFetch {
	return client.LeaderFetch{
		Leader:     p.Leader,
		Topic:      p.Topic,
		TopicID:    r.topics[p.Topic].ID,
		Partitions: []kmsg.FetchRequestTopicPartition{client.FetchFrom(p.Partition, at, probeBytes)},
		Committed:  r.c.committed(),
		Markers:    true,
		MaxBytes:   probeBytes,
		Retry:      true,
	}
}

// probe sends a probeRequest. It returns nil if the response lacks the partition.
func (r *reader) probe(ctx context.Context, request client.LeaderFetch) (*kmsg.FetchResponseTopicPartition, error) {
	parts, err := r.s.Fetch(ctx, request)
	if len(parts) == 1 {
		return &parts[0], nil
	}
	if err == nil {
		r.s.Note("the leader holds records back, as Kafka does under a quota. If no more come, raise consumer_byte_rate")
	}
	return nil, err
}

// endsReading reports whether a probe's error is one that no retry can fix.
func endsReading(err error) bool {
	return errors.As(err, new(*unreadableError))
}

// behindDeleted returns the greater of at and the partition's log start offset. The client skips deleted
// records silently. The command prints what is left, and then fails.
func (r *reader) behindDeleted(ctx context.Context, tp record.TopicPartition, at int64) (int64, error) {
	starts, err := r.s.Admin.ListStartOffsets(ctx, tp.Topic)
	start, listed := starts.Lookup(tp.Topic, tp.Partition)
	deleted := listed && start.Err == nil && start.Offset > at
	if !deleted {
		return at, err
	}

	// If err is set, it is about another partition.
	r.lacks = cmp.Or(r.lacks, fmt.Errorf("%s-%d: offsets before %d were deleted meanwhile, so the output lacks records\n"+
		"Raise the topic's retention or give a later --from, and run the command again", tp.Topic, tp.Partition, start.Offset))
	return start.Offset, nil
}
