package partition

import (
	"maps"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/partition/share"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// Locks and delays are not replicated. A leader that steps down sends them to the other replicas in a handover message,
// and the next leader adopts them. Until then, and if the message never arrives, the new leader assumes that the
// records of earlier terms may be locked (share.UnknownLocks).

// handoverKept is how long a replica keeps a handover in case it is elected.
const handoverKept = 10 * time.Second

type receivedHandover struct {
	*share.Handover
	arrived time.Time
}

// unsentLocks are locks whose records have not been sent to their member, and will not be if the
// term ends first.
type unsentLocks struct {
	member   string
	marks    []share.Mark
	relocked bool // they come from share.Queue.Relock
}

// undoLocks reverts the locks of u on the offsets in marks.
func (q *shareQueue) undoLocks(u *unsentLocks, marks []share.Mark) {
	if u.relocked {
		q.UndoRelock(u.member, marks)
	} else {
		q.Unlock(u.member, marks)
	}
}

// forget stops tracking u, because its locks were undone, or its records may now reach the member.
func (q *shareQueue) forget(u *unsentLocks) {
	q.unsent = slices.DeleteFunc(q.unsent, func(x *unsentLocks) bool { return x == u })
}

// sendHandover sends the locks and delays of an ended term to the other replicas.
func (s *Shares) sendHandover(l *shareLead) {
	r := s.role.Raft()
	if r == nil || s.applied.Groups().Empty() {
		return
	}
	now := s.now(l)
	h := share.Handover{Term: l.term, UnknownLocks: share.UnknownLocks{Below: l.unknownLocks.Below, Since: l.unknownLocks.Since - now}}
	for _, id := range slices.Sorted(maps.Keys(l.queues)) {
		q := l.queues[id]
		for _, u := range q.unsent {
			q.undoLocks(u, u.marks)
		}
		h.Add(q.Queue, now)
	}
	s.after = append(s.after, func() {
		body := h.Encode()
		for _, peer := range r.Peers() {
			peer.Send(transport.KindHandover, body)
		}
	})
}

// receive handles the message of sendHandover, which may arrive before or after this replica is
// elected.
func (s *Shares) receive(body []byte) {
	h, err := share.DecodeHandover(body)
	if err != nil {
		s.logger.Warn("failed to decode the previous leader's share group locks", "error", err)
		return
	}
	s.lock()
	defer s.unlock()
	if s.received != nil && s.received.Term >= h.Term {
		return
	}
	term := h.Term
	s.received = &receivedHandover{h, s.clock.Now()}
	s.clock.AfterFunc(handoverKept, func() {
		s.lock()
		defer s.unlock()
		if s.received != nil && s.received.Term == term {
			s.received = nil
		}
	})
	if s.dropEnded(); s.lead != nil {
		s.inherit(s.lead)
	}
}

// inherit adopts the locks and delays of the received handover, unless another leader has served between its sender and
// this replica. The log shows such a leader, because each leader commits an entry before it serves.
func (s *Shares) inherit(l *shareLead) {
	h := s.received
	if h == nil || l.inherited || h.Term != s.applied.PriorTerm() || s.applied.Term() != l.term {
		return
	}
	s.received = nil
	l.inherited = true
	arrived := h.arrived.Sub(l.began)
	l.unknownLocks = share.UnknownLocks{Below: h.UnknownLocks.Below, Since: min(arrived+h.UnknownLocks.Since, 0)}
	for i := range h.Groups {
		g := &h.Groups[i]
		if q, err := s.openQueue(l, g.Group, g.Settings); err == nil {
			q.Inherit(g, arrived)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(l.queues)) {
		q := l.queues[id]
		q.SetUnknownLocks(l.unknownLocks, s.now(l))
		s.changed(q, nil)
		for _, w := range q.waiters { // Any of their members may have locks now.
			w.fire()
		}
	}
}

// refusal returns the error for acks without locks. The error is retriable while the locks may
// still arrive in a handover.
func (s *Shares) refusal(q *shareQueue, notLocked error) error {
	if l := q.lead; q.Settings.Ordered && !l.inherited && l.unknownLocks.Below > 0 && s.now(l) < share.HandoverTime {
		return multiraft.ErrNotLeader
	}
	return notLocked
}
