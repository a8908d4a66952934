package produce

import (
	"time"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/kafka/proxy"
	"github.com/chronik-go/chronik/internal/partition"
)

// Remote is the node's remote replication. remote.Service is one, and documents the method.
type Remote interface {
	Accepts(raftGroup uint64, requestBytes int64, timeLeft time.Duration) bool
}

// mayWait reports whether the client's batches can wait for remote replication.
//
// Only a client with a connection of its own can wait without delaying others. Clients of a single endpoint share the
// streams between the nodes, and those of the HTTP ports their memory.
func (c *produceCall) mayWait() bool {
	return c.engine.cfg.Remote != nil && !c.rc.Mode.ProxyMode && !c.rc.Mode.Private()
}

// delayOf decides whether a batch for a partition that this node leads waits for remote replication. A batch that is
// sent again has waited already, and resends run one request at a time.
func (c *produceCall) delayOf(s *produceSlot, admit admission) partition.Delay {
	if !c.mayWait() {
		return partition.NoDelay
	}

	remote := c.engine.cfg.Remote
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

// leaderToMoveTo returns the leader that the response to a written batch names, or proxy.NoLeader.
//
// Forwarded batches skip the bucket. A producer that pipelines without idempotence can't be redirected (see redirects),
// so it would stay here until it next refreshes its metadata, which takes minutes. But librdkafka follows a leader that
// a response names, even without an error. Nothing is sent again then, and the leader holds the producer's first direct
// batches, so that the last forwarded ones stay ahead. The change must be old, so that its resends are over.
func (c *produceCall) leaderToMoveTo(s *produceSlot) proxy.Leader {
	forwarded := s.leader.Node != c.env.Cluster.NodeID()
	if !forwarded || !c.mayWait() || !config.ReplicatesRemotely(s.topic.Configs) {
		return proxy.NoLeader
	}

	oldChange := c.env.LeaderChanges.Old(s.part.Group, s.leader.Epoch)
	if !oldChange {
		return proxy.NoLeader
	}
	return c.env.OtherLeader(c.img, c.rc.Mode, s.part.Group)
}
