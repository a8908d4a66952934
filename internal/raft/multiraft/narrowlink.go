package multiraft

import (
	"sync"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// Raft limits the entries in flight for each Raft group, but all groups share the link to a node. On a narrow link it
// would send most entries several times, and a follower might never catch up. Two rules prevent that:
//
//   - Raft repeats a probe at each heartbeat until the follower answers. The repetitions carry no entries.
//   - If the send queue overflows, raft sends everything again that is still in it. So a catch-up waits while that queue
//     is long. Raft tries again whenever the follower answers an append or a heartbeat.

// A catch-up adds entries to a send queue of less than these bytes. The transport's queue holds 64 MiB.
const (
	// pipelineQueue applies to a follower with entries in flight.
	pipelineQueue = 8 << 20
	// firstAppendQueue applies to one without, so that the Raft groups take turns.
	firstAppendQueue = 24 << 20
	// urgentQueue replaces firstAppendQueue for the metadata, and for a follower that the quorum needs.
	urgentQueue = 40 << 20
)

// smallProbe is the part of MaxEntryBytes up to which a probe is repeated whole, which saves a round trip after a loss.
const smallProbe = 1024

// trimmedContext marks a probe whose entries were removed. A follower drops it while it would drop the entries, because
// its answer would bring many more of them. Raft ignores the context.
var trimmedContext = []byte{1}

func isTrimmedProbe(m *raftpb.Message) bool {
	return m.GetType() == raftpb.MsgApp && len(m.Context) > 0
}

// appendStart identifies where a leader's append begins.
type appendStart struct{ term, index uint64 }

// trimRepeatedProbe removes the entries from a probe if the last append to its follower began with them too. If that one
// was lost, the answer to the empty probe makes raft send them again.
func (r *Replica) trimRepeatedProbe(m *raftpb.Message) {
	repeated := len(m.Entries) > 0 && r.lastAppends[m.GetTo()] == appendStart{m.GetTerm(), m.GetIndex()}
	if !repeated || entryBytes(m.Entries) <= int64(r.svc.cfg.MaxEntryBytes/smallProbe) {
		return
	}

	r.rn.WithProgress(func(id uint64, _ raft.ProgressType, pr raftProgress) {
		if id == m.GetTo() && pr.State == tracker.StateProbe {
			m.Entries = nil
			m.Context = trimmedContext
		}
	})
}

// noteAppend records an append that is being sent.
func (r *Replica) noteAppend(m *raftpb.Message) {
	if len(m.Entries) == 0 {
		return
	}

	if r.lastAppends == nil {
		r.lastAppends = map[uint64]appendStart{}
	}
	r.lastAppends[m.GetTo()] = appendStart{m.GetTerm(), m.GetIndex()}
}

// noteLoss records that a message to a replica was lost.
func (r *Replica) noteLoss(to uint64) {
	if r.lostTo == nil {
		r.lostTo = map[uint64]bool{}
	}
	r.lostTo[to] = true
}

// hasSendQueue reports whether messages wait to be sent to a replica's node.
func (r *Replica) hasSendQueue(replica uint64) bool {
	node, known := r.nodeOf(replica)
	return known && r.svc.cfg.Queued != nil && r.svc.cfg.Queued(node) > 0
}

// catchUpReads counts the committed entries that raft has read in the current steps of all shards. They may not be in a
// send queue yet.
type catchUpReads struct {
	mu    sync.Mutex
	bytes map[int32]int64 // by node
}

func (c *catchUpReads) bytesFor(node int32) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.bytes[node]
}

func (c *catchUpReads) add(node int32, bytes int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.bytes == nil {
		c.bytes = map[int32]int64{}
	}
	c.bytes[node] += bytes
}

// noteCatchUp counts entries that raft has read for a follower on node, until the end of the step.
func (sh *shard) noteCatchUp(node int32, bytes int64) {
	sh.catchUpBytes[node] += bytes
	sh.svc.catchUpReads.add(node, bytes)
}

// forgetCatchUp is called at the end of a step, when the entries that raft has read are in the send queues.
func (sh *shard) forgetCatchUp() {
	for node, bytes := range sh.catchUpBytes {
		sh.svc.catchUpReads.add(node, -bytes)
		delete(sh.catchUpBytes, node)
	}
}

// catchUpTargets returns the nodes of the followers whose next entry is at index, because raft does not say for whom it
// reads. congested says that all of them must wait for their send queues.
func (r *Replica) catchUpTargets(index uint64) (nodes []int32, congested bool) {
	if r.svc.cfg.Queued == nil || r.rn == nil {
		return nil, false
	}

	hasRoom := false
	r.rn.WithProgress(func(id uint64, _ raft.ProgressType, pr raftProgress) {
		node, known := r.nodeOf(id)
		if !known || id == r.id || pr.Next != index || pr.IsPaused() {
			return
		}

		queued := r.svc.cfg.Queued(node) + r.svc.catchUpReads.bytesFor(node)
		hasRoom = hasRoom || queued < r.queueLimit(id, pr)
		nodes = append(nodes, node)
	})
	return nodes, len(nodes) > 0 && !hasRoom
}

// queueLimit returns the size of the send queue from which a follower's catch-up waits.
func (r *Replica) queueLimit(follower uint64, pr raftProgress) int64 {
	switch {
	case pr.State == tracker.StateReplicate && pr.Next > pr.Match+1:
		return pipelineQueue
	case r.notices.tellAtOnce || !r.commitsWithout(follower):
		return urgentQueue
	}
	return firstAppendQueue
}
