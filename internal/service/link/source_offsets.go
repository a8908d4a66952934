package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// offsetKind says which offset of a partition a ListOffsets request asks for.
type offsetKind struct {
	timestamp int64
	isolation int8
}

var (
	logStart      = offsetKind{timestamp: partition.TimestampEarliest}
	highWatermark = offsetKind{timestamp: partition.TimestampLatest}
	lastStable    = offsetKind{timestamp: partition.TimestampLatest, isolation: 1}
)

// offsets has one kind of offset for some of the source's partitions.
type offsets map[record.TopicPartition]int64

// of returns the offsets of all partitions of a topic, or nil if one is missing.
func (o offsets) of(t *sourceTopic) []int64 {
	var all []int64
	for _, p := range t.partitions {
		offset, ok := o[p.TopicPartition]
		if !ok {
			return nil
		}
		all = append(all, offset)
	}
	return all
}

// offsets asks the leaders of some partitions for an offset of each. It returns the offsets that it
// could get, and the first error.
func (c *source) offsets(ctx context.Context, kind offsetKind, partitions ...leader) (offsets, error) {
	requests, first := listOffsetsRequests(kind, partitions)
	out := offsets{}
	for _, addr := range slices.Sorted(maps.Keys(requests)) {
		resp, err := ask[*kmsg.ListOffsetsResponse](ctx, c, addr, requests[addr])
		if err == nil {
			err = out.add(resp)
		}
		first = cmp.Or(first, err)
	}
	if first == nil && len(out) < len(partitions) {
		first = errors.New("the source names the offsets of only some partitions")
	}
	return out, first
}

// listOffsetsRequests returns a request for each broker, by address. The error names the first
// partition without a leader, which is left out.
func listOffsetsRequests(kind offsetKind, partitions []leader) (map[string]*kmsg.ListOffsetsRequest, error) {
	requests := map[string]*kmsg.ListOffsetsRequest{}
	var first error
	for _, p := range partitions {
		if p.addr == "" {
			first = cmp.Or(first, fmt.Errorf("%s-%d: %w", p.Topic, p.Partition, errNoLeader))
			continue
		}
		req := requests[p.addr]
		if req == nil {
			req = &kmsg.ListOffsetsRequest{ReplicaID: -1, IsolationLevel: kind.isolation}
			requests[p.addr] = req
		}
		if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != p.Topic {
			req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: p.Topic})
		}
		t := &req.Topics[len(req.Topics)-1]
		t.Partitions = append(t.Partitions, kmsg.ListOffsetsRequestTopicPartition{
			Partition:          p.Partition,
			CurrentLeaderEpoch: p.epoch,
			Timestamp:          kind.timestamp,
		})
	}
	return requests, first
}

// add adds the offsets of a response, and returns the first error in it.
func (o offsets) add(resp *kmsg.ListOffsetsResponse) error {
	var first error
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
				first = cmp.Or(first, fmt.Errorf("%s-%d: the source answers %w", t.Topic, p.Partition, err))
				continue
			}
			if p.Offset >= 0 {
				o[record.TopicPartition{Topic: t.Topic, Partition: p.Partition}] = p.Offset
			}
		}
	}
	return first
}
