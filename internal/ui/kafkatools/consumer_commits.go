package kafkatools

import (
	"cmp"
	"context"
	"fmt"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// commits tracks the offsets that a console consumer has yet to commit. A nil *commits commits nothing.
type commits struct {
	*invocation
	fromStart bool // auto.offset.reset is earliest
	stable    bool // isolation.level is read_committed

	mu      sync.Mutex
	pending map[string]map[int32]kgo.EpochOffset
}

// options returns the client's callbacks. The client offers eager assignors, so a rebalance revokes all partitions.
func (c *commits) options() []kgo.Opt {
	forget := func(context.Context, *kgo.Client, map[string][]int32) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.pending = nil
	}
	return []kgo.Opt{kgo.AdjustFetchOffsetsFn(c.pinStarts), kgo.OnPartitionsRevoked(forget), kgo.OnPartitionsLost(forget)}
}

// pinStarts resolves the start of each partition that has no committed offset, so that it is committed, as by Kafka's consumer.
// Otherwise a group that starts at the end would skip the records that arrive between two runs.
func (c *commits) pinStarts(ctx context.Context, assigned map[string]map[int32]kgo.Offset) (map[string]map[int32]kgo.Offset, error) {
	list := c.Admin.ListEndOffsets
	if c.fromStart {
		list = c.Admin.ListStartOffsets
	} else if c.stable {
		list = c.Admin.ListCommittedOffsets
	}
	for topic, partitions := range assigned {
		starts, _ := list(ctx, topic) // The client resolves the partitions that fail here, once they have a leader.
		for partition, committed := range partitions {
			if start, ok := starts.Lookup(topic, partition); ok && start.Err == nil && committed.EpochOffset().Offset < 0 {
				partitions[partition] = kgo.NewOffset().At(start.Offset)
				c.advance(topic, partition, kgo.EpochOffset{Epoch: -1, Offset: start.Offset})
			}
		}
	}
	return assigned, nil
}

// advance sets the next offset to commit for a partition.
func (c *commits) advance(topic string, partition int32, next kgo.EpochOffset) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pending == nil {
		c.pending = map[string]map[int32]kgo.EpochOffset{}
	}
	if c.pending[topic] == nil {
		c.pending[topic] = map[int32]kgo.EpochOffset{}
	}
	c.pending[topic][partition] = next
}

// flush commits the pending offsets, also after a signal. They stay pending if it fails.
func (c *commits) flush(consumer *kgo.Client) (failure error) {
	if c == nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pending == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), apiTimeout)
	defer cancel()
	consumer.CommitOffsetsSync(ctx, c.pending, func(_ *kgo.Client, _ *kmsg.OffsetCommitRequest, resp *kmsg.OffsetCommitResponse, err error) {
		if failure = err; err != nil {
			return
		}
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				failure = cmp.Or(failure, kerr.ErrorForCode(p.ErrorCode))
			}
		}
	})
	if failure != nil {
		return fmt.Errorf("committing offsets: %w", failure)
	}
	c.pending = nil
	return nil
}
