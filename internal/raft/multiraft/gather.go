package multiraft

import "go.etcd.io/raft/v3/raftpb"

// An entry costs every replica the same steps, however small it is. So a leader whose own log or
// applier is behind lets small proposals gather, and makes one entry of them. It never waits for a
// follower or a timer: an idle node adds no delay, and distance adds none either.

const (
	// gatherFrom is how many entries of a Raft group are under way before proposals gather.
	gatherFrom = 2
	// gatherBytes is the size at which gathered proposals are worth an entry in any case.
	gatherBytes = 64 << 10
)

// pipeline describes the work that a leader has under way.
type pipeline struct {
	entries     int   // proposed and not applied
	queuedBytes int64 // of the proposals that are in no entry yet
	writing     bool  // this node's log has yet to write an entry
	applying    bool  // this node's applier has yet to apply a committed entry
	overdue     bool  // a tick or a leadership transfer has found proposals in the queue
}

// gathers says whether the queued proposals wait. The log and the applier report to the shard when
// they are done, which then asks again.
func (p pipeline) gathers() bool {
	busy := p.entries >= gatherFrom && (p.writing || p.applying)
	small := p.queuedBytes < gatherBytes
	return busy && small && !p.overdue
}

func (r *Replica) pipeline(term uint64) pipeline {
	return pipeline{
		entries:     r.waiters.count(),
		queuedBytes: r.queuedBytes.Load(),
		writing:     r.written < r.waiters.lastIndex(term),
		applying:    r.raftApplied < r.hard.GetCommit(),
		overdue:     r.overdue,
	}
}

// proposeGathered ends the wait at a tick. If this node's disk
// hangs, the followers still get the proposals, which a producer with acks=0 would not send again.
func (r *Replica) proposeGathered() {
	if len(r.queue) > 0 {
		r.overdue = true
		r.process()
		r.overdue = false
	}
}

// proposeAll also ends the wait for admission, before the leader transfers its leadership or steps down.
func (r *Replica) proposeAll() {
	r.flushing = true
	r.proposeGathered()
	r.flushing = false
}

// noteWritten finds a leader's acknowledgement to itself among the responses to a write.
func (r *Replica) noteWritten(responses []*raftpb.Message) {
	for i := range responses {
		if m := responses[i]; m.GetType() == raftpb.MsgAppResp {
			r.written = m.GetIndex()
		}
	}
}
