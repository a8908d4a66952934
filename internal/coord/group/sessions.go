package group

import (
	"time"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/coord/group/consumer"
)

// session has the two timeouts of a member: the session timeout, and the timeout for its next step in a rebalance.
type session struct {
	id       string
	began    time.Duration // when the member joined, or was loaded
	timeout  time.Duration // the session timeout at the last renewal
	deadline time.Duration // when the session ends
	timer    coord.Timer   // due at deadline or before

	rebalance    coord.Timer       // due when the member's rebalance timeout has passed
	step         rebalanceStep     // what the member must do before rebalance is due
	stepDeadline time.Duration     // when the time for that step ends
	assignment   *consumer.Current // the member's assignment when rebalance was set
}

// renew extends a member's session to timeout from now. It begins a session if the member has none.
func (m *membership) renew(id string, timeout time.Duration) *session {
	sess := m.sessions[id]
	if sess == nil {
		sess = &session{id: id, began: m.shard.coordinator.Now()}
		sess.timer = coord.NewTimer(func(now time.Duration) { m.checkTimer(sess, &sess.timer, now) })
		sess.rebalance = coord.NewTimer(func(now time.Duration) { m.checkTimer(sess, &sess.rebalance, now) })
		m.sessions[id] = sess
	}

	sess.timeout = timeout
	sess.deadline = m.shard.coordinator.Now() + timeout
	m.shard.SetTimerNoLater(&sess.timer, sess.deadline)
	return sess
}

// checkTimer is called when a timer of a member is due. It removes the member if its session has
// ended, or if it has not taken its step of a rebalance in time.
func (m *membership) checkTimer(sess *session, t *coord.Timer, now time.Duration) {
	if !m.protocol.active() || m.sessions[sess.id] != sess {
		return
	}
	defer m.shard.updateMemory(m.group)

	// A session ends only when its member's removal is in the log. A change that is being written
	// may still be undone.
	if !m.protocol.has(sess.id) && !m.writing {
		m.endSession(sess)
		return
	}

	if t == &sess.timer && sess.deadline > now {
		m.shard.SetTimer(t, sess.deadline)
		return
	}

	// The timer is set again, so that the removal is retried if it can't be written.
	m.shard.SetTimer(t, now+max(sess.timeout, time.Second))

	cause := adminapi.Rebalance{Reason: adminapi.SessionTimeout}
	if t == &sess.rebalance {
		cause.Reason = adminapi.RebalanceTimeout
	}
	m.enqueue(operation{
		member: sess.id,
		cause:  cause,
		run: func(ch *consumer.Change) error {
			if m.sessions[sess.id] == sess && m.protocol.has(sess.id) && m.overdue(sess, t) {
				m.protocol.remove(ch, sess.id)
			}
			return nil
		},
		done: func(error) {},
	})
}

// overdue reports whether a member must be removed because a timer was due. The member's requests
// that were in the queue at that time have been handled since, and may have made the removal
// unnecessary.
func (m *membership) overdue(sess *session, t *coord.Timer) bool {
	now := m.shard.coordinator.Now()
	if t == &sess.rebalance { // The member may have taken its step, and have time for the next one.
		return t.IsSet() && sess.stepDeadline <= now && m.protocol.missedStep(sess)
	}

	if sess.deadline > now {
		return false
	}
	m.shard.log.Info("a member's session has ended", "group", m.group.id, "member", sess.id, "epoch", m.protocol.epoch(sess.id))
	return true
}

// endSessions ends the sessions without a member, once the outcome of a change is known. If the
// change has given the group another type, it ends all sessions.
func (m *membership) endSessions() {
	active := m.protocol.active()
	if active && len(m.sessions) <= m.protocol.size() {
		return
	}

	for id, sess := range m.sessions {
		if !active || !m.protocol.has(id) {
			m.endSession(sess)
		}
	}
}

func (m *membership) endSession(sess *session) {
	m.shard.StopTimer(&sess.timer)
	m.shard.StopTimer(&sess.rebalance)
	delete(m.sessions, sess.id)
}
