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
	pending bool      // the service's timer will post evNotices
	holding []*driver // replicas with held notices
}

// hurryNotices lets all followers learn of commits soon, for one election timeout. A new voter needs that, because it
// can't take the leadership before it knows that its membership change is committed.
func (d *driver) hurryNotices() {
	needsTimer := d.notices.Hurry(d.tickCount + uint64(d.svc.cfg.ElectionTicks))
	if needsTimer {
		d.shard.listNotices(d)
	}
}

// sendOrHold sends a message of a Ready, unless it is a notice that can wait.
func (d *driver) sendOrHold(m *raftpb.Message) {
	var held, needsTimer bool
	if d.view.ready {
		held, needsTimer = d.notices.Hold(m, d.shard.notices.round)
	}

	switch {
	case !held:
		d.send(m)
	case needsTimer:
		d.shard.listNotices(d)
	}
}

// listNotices has the timer send a replica's held notices.
func (sh *shard) listNotices(d *driver) {
	if !d.listed.holding {
		d.listed.holding = true
		sh.notices.holding = append(sh.notices.holding, d)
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
	for _, d := range n.holding {
		if d.notices.HeldSince(n.round - 1) {
			holding = append(holding, d)
			continue
		}
		d.listed.holding = false
		d.guard(d.sendHeldNotices)
	}
	clear(n.holding[len(holding):])
	n.holding = holding

	if len(holding) > 0 {
		sh.awaitNotices()
	}
}

func (d *driver) sendHeldNotices() {
	if d.halted() || !d.view.isLeader {
		d.notices.Drop() // the next leader sends its own notices
		return
	}
	for _, m := range d.notices.Take() {
		d.send(m)
	}
}

// RequestCommit asks the leader for the commit index, because this follower has got its first consumer. It does not
// block. The request is a MsgReadIndex that raft never sees. If it is lost, the next heartbeat brings the commit index.
func (r *Replica) RequestCommit() {
	r.post(func(d *driver) {
		st := d.rn.BasicStatus()
		follows := st.Lead != raft.None && st.Lead != d.id
		if follows && st.GetCommit() < d.log.LastIndex() {
			d.send(d.roster.Message(raftpb.MsgReadIndex, st.Lead, st.GetTerm()))
		}
	})
}

// commitRequested responds to a follower's RequestCommit with the heartbeat that raft would send at the next tick.
func (d *driver) commitRequested(follower uint64) {
	st := d.rn.BasicStatus()
	if st.RaftState != raft.StateLeader {
		return
	}

	d.hurryNotices() // Acknowledgements that are under way still say that nobody reads the follower.
	if f, known := d.observeFollowers().Of(follower); known {
		heartbeat := d.roster.Message(raftpb.MsgHeartbeat, follower, st.GetTerm())
		heartbeat.Commit = new(min(st.GetCommit(), f.Match))
		d.send(heartbeat)
	}
}
