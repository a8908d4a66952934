package partition

import (
	"log/slog"
	"time"

	"github.com/chronik-go/chronik/internal/partition/state"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// cachingPolicy tells Raft which entries of a partition may be acknowledged before they are durable.
//
// Invariant: the cluster's own topics, commands and the batches of transactions are never cached.
type cachingPolicy struct {
	topic    string
	internal bool
	configs  func(topic string) TopicConfig
	offsets  *state.Offsets
	logger   *slog.Logger
}

// SyncWithin implements multiraft.Cacher for write.caching. Only plain and idempotent batches of
// users' topics may be cached. A transaction's coordinator decides before the partitions have their
// markers. So if a transaction's records could be lost, a committed transaction could be lost in
// part.
func (c *cachingPolicy) SyncWithin(data []byte) time.Duration {
	if c.internal || state.IsCommand(data) {
		return 0
	}
	within := c.configs(c.topic).SyncWithin
	for within > 0 && len(data) > 0 {
		h, err := record.ParseHeader(data)
		if err != nil || h.IsTransactional() || h.IsControl() || h.Size() < record.BatchOverhead || h.Size() > len(data) {
			return 0
		}
		data = data[h.Size():]
	}
	return within
}

// UncleanElections implements multiraft.Cacher.
func (c *cachingPolicy) UncleanElections() bool { return c.configs(c.topic).UncleanElections }

// MayHaveLost is the message of the line that a leader logs if it may lack acknowledged records.
const MayHaveLost = "replicas have crashed with cached records (write.caching). If their machines lost power, " +
	"acknowledged records from this offset on may be lost, and new records take their offsets"

// MayHaveLost implements multiraft.Cacher. No replica knows where the lost records ended.
func (c *cachingPolicy) MayHaveLost(term uint64) {
	c.logger.Warn(MayHaveLost, "offset", c.offsets.HighWatermark(), "term", term)
}
