package multiraft

import (
	"sync"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// This file has the timer for the commit notices that leaders hold back (quiet.Notices). Followers apply entries up to
// twice noticeInterval later, and so do consumers that read from followers.

// noticeInterval is how often a shard looks for notices to send.
const noticeInterval = 5 * time.Millisecond

// noticeTimer starts the rounds of all shards together, so that their notices share frames.
type noticeTimer struct {
	mu      sync.Mutex
	waiting []*shard // the timer runs while there are any
}

// noticeRounds is a shard's state for the notices of its replicas.
type noticeRounds struct {
	round   uint64
	pending bool       // the service's timer will post evNotices
	holding []*Replica // replicas with held notices
}

// hurryNotices lets all followers learn of commits soon, for one election timeout. A new voter needs that, because it
// can't take the leadership before it knows that its membership change is committed.
func (r *Replica) hurryNotices() {
	needsTimer := r.notices.Hurry(r.tickCount + uint64(r.svc.cfg.ElectionTicks))
	if needsTimer {
		r.shard.listNotices(r)
	}
}

// sendOrHold sends a message of a Ready, unless it is a notice that can wait.
func (r *Replica) sendOrHold(m *raftpb.Message) {
	var held, needsTimer bool
	if r.view.Load().ready {
		held, needsTimer = r.notices.Hold(m, r.shard.notices.round)
	}

	switch {
	case !held:
		r.send(m)
	case needsTimer:
		r.shard.listNotices(r)
	}
}

// listNotices has the timer send a replica's held notices.
func (sh *shard) listNotices(r *Replica) {
	if !r.listed.holding {
		r.listed.holding = true
		sh.notices.holding = append(sh.notices.holding, r)
	}
	sh.awaitNotices()
}

func (sh *shard) awaitNotices() {
	if !sh.notices.pending {
		sh.notices.pending = true
		sh.svc.joinNoticeRound(sh)
	}
}

func (s *Service) joinNoticeRound(sh *shard) {
	t := &s.noticeTimer
	t.mu.Lock()
	t.waiting = append(t.waiting, sh)
	first := len(t.waiting) == 1
	t.mu.Unlock()

	if first {
		s.cfg.Clock.AfterFunc(noticeInterval, s.startNoticeRound)
	}
}

func (s *Service) startNoticeRound() {
	t := &s.noticeTimer
	t.mu.Lock()
	waiting := t.waiting
	t.waiting = nil
	t.mu.Unlock()

	for _, sh := range waiting {
		sh.post(event{kind: evNotices})
	}
}

// sendNotices sends the notices of replicas that have held one since before the previous call.
func (sh *shard) sendNotices() {
	n := &sh.notices
	n.pending = false
	n.round++

	holding := n.holding[:0]
	for _, r := range n.holding {
		if r.notices.HeldSince(n.round - 1) {
			holding = append(holding, r)
			continue
		}
		r.listed.holding = false
		r.guard(r.sendHeldNotices)
	}
	clear(n.holding[len(holding):])
	n.holding = holding

	if len(holding) > 0 {
		sh.awaitNotices()
	}
}

func (r *Replica) sendHeldNotices() {
	if r.halted() || !r.view.Load().isLeader {
		r.notices.Drop() // the next leader sends its own notices
		return
	}
	for _, m := range r.notices.Take() {
		r.send(m)
	}
}

// RequestCommit asks the leader for the commit index, because this follower has got its first consumer. It does not
// block. The request is a MsgReadIndex that raft never sees. If it is lost, the next heartbeat brings the commit index.
func (r *Replica) RequestCommit() {
	r.shard.post(event{replica: r, kind: evFunc, fn: func() {
		st := r.rn.BasicStatus()
		follows := st.Lead != raft.None && st.Lead != r.id
		if follows && st.GetCommit() < r.log.LastIndex() {
			r.send(r.roster.Message(raftpb.MsgReadIndex, st.Lead, st.GetTerm()))
		}
	}})
}

// commitRequested responds to a follower's RequestCommit with the heartbeat that raft would send at the next tick.
func (r *Replica) commitRequested(follower uint64) {
	st := r.rn.BasicStatus()
	if st.RaftState != raft.StateLeader {
		return
	}

	r.hurryNotices() // Acknowledgements that are under way still say that nobody reads the follower.
	if f, known := r.observeFollowers().Of(follower); known {
		heartbeat := r.roster.Message(raftpb.MsgHeartbeat, follower, st.GetTerm())
		heartbeat.Commit = new(min(st.GetCommit(), f.Match))
		r.send(heartbeat)
	}
}
