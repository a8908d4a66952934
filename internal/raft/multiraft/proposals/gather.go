package proposals

import "go.etcd.io/raft/v3/raftpb"

// An entry costs every replica the same steps, however small it is. So a leader whose own log or
// applier is behind lets small proposals gather, and makes one entry of them. It never waits for a
// follower or a timer: an idle node adds no delay, and distance adds none either.

const (
	// GatherFrom is how many entries of a Raft group are under way before proposals gather.
	GatherFrom = 2
	// gatherBytes is the size at which gathered proposals are worth an entry in any case.
	gatherBytes = 64 << 10
)

// Urgency says which waits the queued proposals skip.
type Urgency uint8

const (
	// Normal proposals gather, and wait for admission control.
	Normal Urgency = iota
	// Overdue proposals gather no longer, because a tick or a leadership transfer has found them in the queue.
	Overdue
	// Final proposals wait for nothing, because the leader is about to transfer its leadership or step down.
	Final
)

// SetUrgency sets the urgency of all queued proposals, and of later ones.
func (q *Queue) SetUrgency(u Urgency) { q.urgency = u }

// NeedsAdmission says whether the next entry must pass admission control.
func (q *Queue) NeedsAdmission() bool { return q.urgency != Final }

// Written finds a leader's acknowledgement to itself among the responses to a write of its log.
func (q *Queue) Written(responses []*raftpb.Message) {
	for _, m := range responses {
		if m.GetType() == raftpb.MsgAppResp {
			q.written = m.GetIndex()
		}
	}
}

// Pipeline describes the work that a leader has under way.
type Pipeline struct {
	Entries   int    // proposed and not applied
	LastIndex uint64 // of those entries, or 0 if none is of the current term
	Applying  bool   // this node's applier has yet to apply a committed entry
}

// Gathers says whether the queued proposals wait. The log and the applier report to the shard when they are done, which
// then asks again.
func (q *Queue) Gathers(p Pipeline) bool {
	writing := q.written < p.LastIndex
	busy := p.Entries >= GatherFrom && (writing || p.Applying)
	small := q.Bytes() < gatherBytes
	return busy && small && q.urgency == Normal
}
