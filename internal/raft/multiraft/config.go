package multiraft

import (
	"errors"
	"log/slog"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/defaults"
	"github.com/chronik-go/chronik/internal/base/throttle"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// Config configures a Service. Limits that are 0 take their default.
type Config struct {
	// NodeID is this node. Replicas on other nodes are reached through Sender.
	NodeID int32
	Log    *wal.Log
	Sender Sender
	Clock  clock.Clock
	Logger *slog.Logger

	// Shards is the number of shards, and of appliers. Default 2.
	Shards int
	// TickInterval is the length of a raft tick. Default 100 ms.
	TickInterval time.Duration
	// ElectionTicks is the election timeout. Each replica adds up to as much again at random.
	// Default 10.
	ElectionTicks int
	// HeartbeatTicks is the leader's heartbeat interval. Default 2.
	HeartbeatTicks int

	// MaxEntryBytes bounds an entry that has several proposals. A larger proposal has an entry of
	// its own. Default 1 MiB.
	MaxEntryBytes int
	// MaxUnappliedBytes bounds the bytes that the leader of a Raft group has proposed and not
	// applied yet. Default 32 MiB.
	MaxUnappliedBytes int64
	// MaxWindowBytes bounds the window of each shard's admission control. Default 64 MiB.
	MaxWindowBytes int64
	// MaxInflightBytes bounds the unacknowledged appends to one follower of one Raft group. Default
	// 16 MiB.
	MaxInflightBytes uint64
	// MaxAppendBacklog bounds the bytes of entries that were received from leaders and are not
	// durable here yet, over all Raft groups. Appends beyond it are dropped, and raft sends them
	// again. Default 128 MiB.
	MaxAppendBacklog int64
	// PrefetchBytes is how much the leader reads from disk at a time for a follower whose next
	// entries have left memory. Default 2 MiB.
	PrefetchBytes int
	// HangLimit is how long a log write may take before the node's replicas report that they are
	// ineligible to lead. Default 5 s.
	HangLimit time.Duration

	// PeerVersion returns the newest protocol version that a node has in common with this one, 0 if
	// it is unknown. May be nil.
	PeerVersion func(node int32) uint32

	// Queued returns the bytes of entries and chunks that wait in the send queue to a node. May be nil.
	Queued func(node int32) int64

	// Throttle bounds the bandwidth towards learners. Nil throttles nothing.
	Throttle *throttle.Replication

	// OnLeader is called when a replica has a new term or leader, or has become ready to serve. It
	// runs on the shard and must not block. May be nil.
	OnLeader func(r *Replica, st Status)
	// OnLag is called when the set of lagging voters changes, with the nodes of these voters. Only the leader of a Raft
	// group calls it, and the set is empty when its term begins. It runs on the shard, must not block, and must not
	// change nodes. May be nil.
	OnLag func(r *Replica, nodes []int32)
	// OnHang is called with hangs set when a connected node stops sending pulses (node heartbeats),
	// and with hangs unset when it sends them again. It must not block. May be nil.
	OnHang func(node int32, hangs bool)
	// OnFence is called when a replica was fenced. It runs on the shard or the applier and must not
	// block. May be nil.
	OnFence func(r *Replica, err error)
}

func (c *Config) setDefaults() error {
	if c.Log == nil || c.Sender == nil || c.Clock == nil {
		return errors.New("multiraft: Log, Sender and Clock are required")
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	defaults.Set(&c.Shards, 2)
	defaults.Set(&c.TickInterval, 100*time.Millisecond)
	defaults.Set(&c.ElectionTicks, 10)
	defaults.Set(&c.HeartbeatTicks, 2)
	defaults.Set(&c.MaxEntryBytes, 1<<20)
	defaults.Set(&c.MaxUnappliedBytes, 32<<20)
	defaults.Set(&c.MaxInflightBytes, 16<<20)
	defaults.Set(&c.MaxAppendBacklog, 128<<20)
	defaults.Set(&c.HangLimit, 5*time.Second)
	defaults.Set(&c.PrefetchBytes, 2<<20)
	if c.ElectionTicks <= c.HeartbeatTicks {
		return errors.New("multiraft: ElectionTicks must exceed HeartbeatTicks")
	}
	return nil
}
