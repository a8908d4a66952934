package produce

import (
	"time"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/partition"
)

// Remote is the node's remote replication. remote.Service is one, and documents the method.
type Remote interface {
	Accepts(raftGroup uint64, requestBytes int64, timeLeft time.Duration) bool
}

// delayOf decides whether a batch for a partition that this node leads waits for remote replication.
//
// Only a client with a connection of its own can wait without delaying others. Clients of a single endpoint share the
// streams between the nodes, and those of the HTTP ports their memory. A batch that is sent again has waited already, and
// resends run one request at a time.
func (c *produceCall) delayOf(s *produceSlot, admit admission) partition.Delay {
	remote := c.engine.cfg.Remote
	if remote == nil || c.rc.Mode.ProxyMode || c.rc.Mode.Private() {
		return partition.NoDelay
	}

	isResend := admit == exceedCapacity
	if isResend || !config.ReplicatesRemotely(s.topic.Configs) || !remote.Accepts(s.part.Group, c.rc.Memory, c.remaining()) {
		return partition.EndDelays
	}

	hasMemory := c.rc.Delay()
	if !hasMemory {
		return partition.EndDelays
	}
	return partition.ThroughBucket
}

// prepareHold returns nil unless a batch goes through the bucket. It then gives the attempt's share of the partition's
// capacity back until the batch is proposed, and returns the attempt that follows those changes.
//
// The batch has waited for that share, so a partition that is behind slows its producers down as usual. But the hold
// neither fills the limit, nor counts as the partition's latency.
func (c *produceCall) prepareHold(req *partition.WriteRequest, try attempt) *attempt {
	if req.Delay != partition.ThroughBucket {
		return nil
	}
	c.delayed.add(len(req.Records))

	held := new(try)
	held.inFlight.Release(0, false)
	held.suspended = true

	// The callback must not refer to c (see produceCall.unsealed).
	engine := c.engine
	raftGroup := c.slots[try.slot].part.Group
	req.Proposed = func() {
		held.inFlight = engine.Limits.InFlight.Add(raftGroup, held.bytes)
		held.suspended = false
		held.began = engine.env.Clock.Now()
	}
	return held
}
