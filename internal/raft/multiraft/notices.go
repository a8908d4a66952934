package multiraft

import (
	"slices"
	"sync"
	"time"

	"go.etcd.io/raft/v3/raftpb"
)

// Raft sends each follower the new commit index in a notice, an append without entries, which the follower answers. In
// a group of three these are four messages for each entry. The next append with entries has the commit index too. So a
// leader holds such a notice back for a moment, and sends it only if no append with entries has been sent by then.
//
// Followers apply entries up to twice noticeInterval later, and so do consumers that read from
// followers. No acknowledgement waits for a notice.
//
// The notices for followers without consumers wait for the next tick, or are dropped (unread.go).

// noticeInterval is how often a shard looks for notices to send.
const noticeInterval = 5 * time.Millisecond

// notices holds appends without entries that a leader has not sent yet.
type notices struct {
	held   []*raftpb.Message // at most one for each follower
	round  uint64            // noticeRounds.round when the first of them was held back
	listed bool              // the replica is in noticeRounds.holding

	unread     []unreadFollower
	hurryUntil uint64 // before this tick, no follower counts as unread

	tellAtOnce bool // RegisterOptions.TellAtOnce
}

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
	r.notices.unread = nil
	r.notices.hurryUntil = r.tickCount + uint64(r.svc.cfg.ElectionTicks)
	if len(r.notices.held) > 0 {
		r.listNotices()
	}
}

// holdBack keeps m if it only has the commit index, which a later append can carry. It returns
// whether it has kept m.
func (r *Replica) holdBack(m *raftpb.Message) bool {
	isNotice := m.GetType() == raftpb.MsgApp && len(m.Entries) == 0
	if !isNotice || r.notices.tellAtOnce || !r.view.Load().ready {
		return false
	}

	sh := r.shard
	if len(r.notices.held) == 0 {
		r.notices.round = sh.notices.round
	}
	r.supersede(m.GetTo())
	r.notices.held = append(r.notices.held, m)
	if r.notices.unreadFollower(m.GetTo()) == nil {
		r.listNotices()
	}
	return true
}

// listNotices has the timer send the held notices.
func (r *Replica) listNotices() {
	sh := r.shard
	if !r.notices.listed {
		r.notices.listed = true
		sh.notices.holding = append(sh.notices.holding, r)
	}
	sh.awaitNotices()
}

// supersede drops the held notice for a follower, because a newer append replaces it.
func (r *Replica) supersede(follower uint64) {
	r.notices.held = slices.DeleteFunc(r.notices.held, func(m *raftpb.Message) bool { return m.GetTo() == follower })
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
		recent := len(r.notices.held) > 0 && r.notices.round+1 == n.round
		if recent {
			holding = append(holding, r)
			continue
		}
		r.notices.listed = false
		r.guard(r.sendHeldNotices)
	}
	clear(n.holding[len(holding):])
	n.holding = holding

	if len(holding) > 0 {
		sh.awaitNotices()
	}
}

func (r *Replica) sendHeldNotices() {
	held := r.notices.held
	r.notices.held = nil
	if r.halted() || !r.view.Load().isLeader {
		return // the next leader sends its own notices
	}
	for _, m := range held {
		if !r.notices.leaveToHeartbeat(m) {
			r.send(m)
		}
	}
}
