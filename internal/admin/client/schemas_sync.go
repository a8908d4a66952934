package client

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// recordMark tells a record from another that a restore has put at its offset.
type recordMark struct {
	offset, timeMS int64
	checksum       uint32
}

func markOf(r *kgo.Record) recordMark {
	return recordMark{r.Offset, r.Timestamp.UnixMilli(), crc32.ChecksumIEEE(r.Value)}
}

// SyncRegistry is UpdateRegistry for callers that store what they decode. It reads up to an end that the leader has
// confirmed, and forgets the schemas that a restore has removed. So it fails while SchemasTopic has no quorum.
// broker is the node that has sent the records to decode.
func (s *Cluster) SyncRegistry(ctx context.Context, g *Registry, broker int32) error {
	at, err := s.locateRegistry(ctx, g)
	if err != nil {
		return err
	}
	if at == nil {
		return s.confirmNoRegistry(ctx, broker)
	}
	ends, err := offsets(ctx, SchemasTopic, s.Admin.ListCommittedOffsets)
	if err != nil {
		return err
	}
	end, listed := ends[0]
	if !listed {
		end.Err = kerr.LeaderNotAvailable
	}
	if end.Err != nil {
		return fmt.Errorf("topic %s: %w", SchemasTopic, end.Err)
	}
	switch replaced, err := s.registryReplaced(ctx, g, at, end.Offset); {
	case err != nil:
		return err
	case replaced:
		*g = Registry{}
		return s.SyncRegistry(ctx, g, broker)
	}
	for g.next < end.Offset {
		records, next, err := s.awaitSchemas(ctx, g, at, g.next)
		if err != nil {
			return err
		}
		if err := g.advance(records, next); err != nil {
			return err
		}
	}
	return nil
}

// confirmNoRegistry returns an error if a broker knows SchemasTopic. An isolated node may have missed the topic's creation,
// but then it has no later records either.
func (s *Cluster) confirmNoRegistry(ctx context.Context, broker int32) error {
	req := kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new(SchemasTopic)}}}
	resp, err := req.RequestWith(ctx, s.Client.Broker(int(broker)))
	if err != nil {
		return err
	}
	if len(resp.Topics) != 1 || resp.Topics[0].ErrorCode != kerr.UnknownTopicOrPartition.Code {
		return fmt.Errorf("the nodes disagree on whether the topic %s exists", SchemasTopic)
	}
	return nil
}

// registryReplaced reports whether SchemasTopic lacks the last record that was read.
func (s *Cluster) registryReplaced(ctx context.Context, g *Registry, at *tail, end int64) (bool, error) {
	switch {
	case g.last == recordMark{}:
		return false, nil
	case end < g.next:
		return true, nil
	}
	records, _, err := s.awaitSchemas(ctx, g, at, g.last.offset)
	if err != nil && !errors.Is(err, kerr.OffsetOutOfRange) {
		return false, err
	}
	return len(records) == 0 || markOf(records[0]) != g.last, nil
}

// awaitSchemas fetches from an offset below the end of SchemasTopic. The response is empty all the same if the client is
// over its quota, or if it comes from a follower that is behind.
func (s *Cluster) awaitSchemas(ctx context.Context, g *Registry, at *tail, from int64) ([]*kgo.Record, int64, error) {
	for began := time.Now(); ; {
		records, next, err := s.fetch(ctx, SchemasTopic, g.topic, at, from)
		if err != nil || next > from {
			return records, next, err
		}
		if time.Since(began) > s.Timeout {
			return nil, 0, fmt.Errorf("%s-0: the broker sends no records at offset %d", SchemasTopic, from)
		}
		select {
		case <-ctx.Done():
			return nil, 0, ctx.Err()
		case <-time.After(50 * time.Millisecond):
		}
	}
}
