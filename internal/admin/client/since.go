package client

import (
	"context"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

// sinceFetches is how many batches OldestUnread reads at a time.
const sinceFetches = 4

// OldestUnread returns for each partition the timestamp of the first record that its group has not read. That needs read
// on the topics. A time is zero if there is no such record, and failed counts the partitions that could not be read.
// It usually reads one batch of each partition that has a lag.
func (s *Cluster) OldestUnread(ctx context.Context, partitions []PartitionLag) (times []time.Time, failed int) {
	times = make([]time.Time, len(partitions))
	behind := make(chan int, len(partitions))
	names := kadm.TopicsSet{}
	for i, p := range partitions {
		if p.Lag > 0 && p.Committed >= 0 {
			behind <- i
			names.Add(p.Topic, p.Partition)
		}
	}
	close(behind)
	if len(behind) == 0 {
		return times, 0
	}

	topics, err := s.Admin.ListTopicsWithInternal(ctx, names.Topics()...)
	if err != nil {
		return times, len(behind)
	}
	starts := s.askLeaders(ctx, topics, earliest)

	errs := make([]error, len(partitions))
	var readers sync.WaitGroup
	for range sinceFetches {
		readers.Go(func() {
			for i := range behind {
				p := partitions[i]
				from := max(p.Committed, offsetOf(starts.Lookup(p.Topic, p.Partition))) // Retention may have overtaken the group.
				times[i], errs[i] = s.firstTimestamp(ctx, topics[p.Topic], p.Partition, from, p.End)
			}
		})
	}
	readers.Wait()

	for _, err := range errs {
		if err != nil {
			failed++
		}
	}
	return times, failed
}

// firstTimestamp returns the timestamp of the first record in the offsets [from, end), or zero if they hold only transaction markers.
func (s *Cluster) firstTimestamp(ctx context.Context, topic kadm.TopicDetail, partition int32, from, end int64) (time.Time, error) {
	p, found := topic.Partitions[partition]
	if !found || p.Leader < 0 {
		return time.Time{}, kerr.LeaderNotAvailable
	}

	oneBatch := &tail{partition: partition, leader: p.Leader, bytes: 1} // A broker returns the first batch whole (KIP-74).
	for from < end {
		records, next, err := s.fetch(ctx, topic.Topic, topic.ID, oneBatch, from)
		switch {
		case err != nil:
			return time.Time{}, err
		case len(records) > 0:
			return records[0].Timestamp, nil
		case next <= from:
			return time.Time{}, ErrUnread
		}
		from = next
	}
	return time.Time{}, nil
}
