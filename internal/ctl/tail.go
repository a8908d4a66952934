package ctl

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/record"
)

// There may be no record just before the end of a partition: compaction removes records,
// transactions end with control batches, and records can be deleted while they are read. The client
// skips all that silently, so a reader that waited for the record before the end would wait for
// ever. When no records have come for quietFor, the reader asks the leaders for the batches between
// its position and the end.

const (
	quietFor   = 250 * time.Millisecond
	probeBytes = 1 << 20
)

// skipTails removes from r.ends the partitions that have no record left before their end. If a
// leader does not answer, the next call tries again.
func (r *reader) skipTails(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, r.c.timeout)
	defer cancel()
	topics, err := r.s.Admin.ListTopics(ctx, r.c.topics...)
	if err != nil {
		return
	}
	for _, tp := range slices.Collect(maps.Keys(r.ends)) {
		t := topics[tp.Topic]
		p, ok := t.Partitions[tp.Partition]
		if !ok || p.Leader < 0 {
			continue
		}
		for r.skipTail(ctx, p, t.ID, tp) {
		}
	}
}

// skipTail moves a partition's position behind one response that has no records, and reports
// whether to ask for the next one.
func (r *reader) skipTail(ctx context.Context, p kadm.PartitionDetail, id kadm.TopicID, tp record.TopicPartition) (again bool) {
	at, end := r.next[tp], r.ends[tp]
	req := kmsg.NewPtrFetchRequest()
	req.SessionEpoch, req.MaxBytes = -1, probeBytes
	isolation := kgo.ReadUncommitted()
	if r.c.committed() {
		req.IsolationLevel, isolation = 1, kgo.ReadCommitted()
	}
	part := kmsg.NewFetchRequestTopicPartition()
	part.Partition, part.FetchOffset, part.PartitionMaxBytes = tp.Partition, at, probeBytes
	topic := kmsg.NewFetchRequestTopic()
	topic.Topic, topic.TopicID, topic.Partitions = tp.Topic, id, []kmsg.FetchRequestTopicPartition{part}
	req.Topics = []kmsg.FetchRequestTopic{topic}
	resp, err := r.s.Client.Broker(int(p.Leader)).RetriableRequest(ctx, req)
	if err != nil {
		return false
	}
	fetched := resp.(*kmsg.FetchResponse)
	if len(fetched.Topics) != 1 || len(fetched.Topics[0].Partitions) != 1 {
		return false
	}
	got, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Offset: at, Topic: tp.Topic, Partition: tp.Partition, IsolationLevel: isolation},
		&fetched.Topics[0].Partitions[0], kgo.DefaultDecompressor(), nil)
	switch {
	case errors.Is(got.Err, kerr.OffsetOutOfRange): // records were deleted in the meantime
		starts, err := r.s.Admin.ListStartOffsets(ctx, tp.Topic)
		if err != nil {
			return false
		}
		if start, ok := starts.Lookup(tp.Topic, tp.Partition); ok && start.Err == nil {
			next = max(at, start.Offset)
		}
	case got.Err != nil:
		return false // the client gets the same error, and reports it if it persists
	case len(got.Records) > 0 && got.Records[0].Offset < end:
		return false // the client will return this record
	case len(got.Records) > 0:
		next = end
	}
	if next >= end {
		delete(r.ends, tp)
		return false
	}
	r.next[tp] = next
	return next > at
}
