package group

import (
	"errors"
	"time"

	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/group/consumer"
)

// session has the timeouts of a member: of its session, and of its next step in a rebalance.
type session struct {
	id        string
	deadline  time.Duration     // when the session ends
	timer     coord.Timer       // due at deadline or before
	rebalance coord.Timer       // due when the member's rebalance timeout has passed
	wait      wait              // the step that the member must take before rebalance is due
	waitEnd   time.Duration     // when the time for that step ends
	since     *consumer.Current // the member's assignment when rebalance was set
}

// wait is the step that a member must take within its rebalance timeout.
type wait uint8

const (
	waitRevoke wait = iota // give up partitions
	waitJoin               // join again, by the classic protocol
	waitSync               // request its assignment, by the classic protocol
)

// ConsumerAnswer is the answer to a heartbeat of a consumer group's member.
type ConsumerAnswer struct {
	consumer.Answer
	// Interval is the time until the member's next heartbeat.
	Interval time.Duration
}

// ConsumerHeartbeat handles a member's heartbeat. With heartbeats a member also joins, leaves, and
// says which partitions it has.
func (c *Coordinator) ConsumerHeartbeat(hb consumer.Heartbeat, done func(ConsumerAnswer, error)) {
	if err := hb.Check(c.env()); err != nil {
		done(ConsumerAnswer{}, err)
		return
	}
	askRecent(c, hb.Group, c.heartbeatAge(), done, func(s *shard, done func(ConsumerAnswer, error)) {
		if err := s.consumerHeartbeat(&hb, done); err != nil {
			s.Reply(func() { done(ConsumerAnswer{}, err) })
		}
	})
}

// consumerHeartbeat handles a heartbeat. It returns an error, or answers with done.
func (s *shard) consumerHeartbeat(hb *consumer.Heartbeat, done func(ConsumerAnswer, error)) error {
	g, err := s.consumerGroupOf(hb)
	if err != nil {
		return err
	}
	if len(g.consumer.queue) >= s.coordinator.cfg.Limits.MemberIDs {
		return ErrNotAvailable
	}
	var answer ConsumerAnswer
	var finish func(*consumer.Change) (consumer.Answer, error)
	c := g.consumer
	s.enqueue(g, consumerOp{
		member: hb.Member,
		run: func(ch *consumer.Change) (err error) {
			return ch.Try(func() (err error) {
				if err = s.upgrade(g, ch); err != nil {
					return err
				}
				env := s.coordinator.env()
				hides := env.NoNewTopics
				env.Sees, env.NoNewTopics = hb.Sees, false
				if finish, err = c.state.Begin(ch, env, hb); err == nil && hides {
					c.state.Settle(ch, env, hb.Epoch >= 0) // A regular expression only matches topics that this client may see.
				}
				return err
			})
		},
		assigned: func(ch *consumer.Change) (err error) {
			if err = ch.Try(func() (err error) { answer.Answer, err = finish(ch); return err }); err != nil {
				return err
			}
			if hb.Epoch >= 0 {
				_, answer.Interval = s.coordinator.cfg.Consumer(g.id)
				s.renewConsumerSession(g, answer.Member)
			}
			return nil
		},
		done: func(err error) {
			if errors.Is(err, errNowClassic) {
				s.coordinator.ConsumerHeartbeat(*hb, done)
				return
			}
			if err != nil {
				answer = ConsumerAnswer{}
			}
			done(answer, err)
		},
	})
	return nil
}

// consumerGroupOf returns the group of a heartbeat. If the member joins, it creates the group if
// needed, and prepares a classic group to become a consumer group.
func (s *shard) consumerGroupOf(hb *consumer.Heartbeat) (g *group, err error) {
	if hb.Epoch == 0 {
		g, err = s.findOrCreate(hb.Group)
	} else {
		g, err = s.find(hb.Group)
	}
	switch {
	case err != nil:
		return nil, err
	case g.consumer != nil:
		return g, nil
	case hb.Epoch == 0 && g.classic.state != Empty && len(g.classic.members) == 0:
		return nil, ErrNotAvailable // The group is empty at the end of its rebalance.
	case hb.Epoch != 0 || g.classic.state != Empty && !s.mayUpgrade(g):
		return nil, ErrGroupNotFound // There is no consumer group with this id.
	case !g.deleteLeftovers(s):
		return nil, ErrNotAvailable
	}
	g.consumer = newConsumerGroup(g.id)
	g.consumer.replacesClassic = true
	return g, nil
}

// renewConsumerSession extends a member's session from now on. It also starts or stops the time
// that the member has to give up partitions.
func (s *shard) renewConsumerSession(g *group, id string) {
	c := g.consumer
	se := c.sessions[id]
	if se == nil {
		se = &session{id: id}
		se.timer = coord.NewTimer(func(now time.Duration) { s.checkConsumerTimer(g, se, &se.timer, now); s.updateMemory(g) })
		se.rebalance = coord.NewTimer(func(now time.Duration) { s.checkConsumerTimer(g, se, &se.rebalance, now); s.updateMemory(g) })
		c.sessions[id] = se
	}
	now, m := s.coordinator.Now(), c.state.Member(id)
	timeout, _ := s.coordinator.cfg.Consumer(g.id)
	se.deadline = now + timeout
	if m.Classic != nil {
		se.deadline = now + time.Duration(m.Classic.SessionTimeout)*time.Millisecond
	}
	s.SetTimerNoLater(&se.timer, se.deadline)
	if m.Classic != nil {
		return // Classic members do not give up partitions by heartbeats, but join again. See expectRejoin.
	}
	cur := c.state.Current(id)
	if cur.State != consumer.Unrevoked {
		s.StopTimer(&se.rebalance)
		return
	}
	if !se.rebalance.IsSet() || se.wait != waitRevoke || se.since != cur {
		s.startRebalanceTimer(g, se, waitRevoke)
	}
}

// startRebalanceTimer gives a member its rebalance timeout to do something.
func (s *shard) startRebalanceTimer(g *group, se *session, w wait) {
	st := g.consumer.state
	se.wait, se.since = w, st.Current(se.id)
	se.waitEnd = s.coordinator.Now() + time.Duration(st.Member(se.id).RebalanceTimeout)*time.Millisecond
	s.SetTimer(&se.rebalance, se.waitEnd)
}

// checkConsumerTimer is called when a timer of a member is due. It removes the member if its
// session has ended, or if it has not taken its step of a rebalance in time.
func (s *shard) checkConsumerTimer(g *group, se *session, t *coord.Timer, now time.Duration) {
	c := g.consumer
	if c == nil || c.sessions[se.id] != se {
		return
	}
	// A session ends only when its member's removal is in the log. A change that is being written
	// may still be undone.
	if c.state.Member(se.id) == nil && !c.writing {
		c.endSession(s, se)
		return
	}
	if t == &se.timer && se.deadline > now {
		s.SetTimer(t, se.deadline)
		return
	}
	sessionTimeout, _ := s.coordinator.cfg.Consumer(g.id)
	s.SetTimer(t, now+sessionTimeout) // If the removal can't be written, it is tried again then.
	s.enqueue(g, consumerOp{member: se.id, run: func(ch *consumer.Change) error {
		if c.sessions[se.id] == se && c.state.Member(se.id) != nil && s.overdue(g, se, t) {
			c.state.Remove(ch, se.id)
		}
		return nil
	}, done: func(error) {}})
}

// endSessions ends the sessions without a member, once the outcome of a change is known. If the
// change has made the group a classic one, it ends all sessions.
func (c *consumerGroup) endSessions(s *shard, g *group) {
	if g.consumer == c && len(c.sessions) <= c.state.Size() {
		return
	}
	for id, se := range c.sessions {
		if g.consumer != c || c.state.Member(id) == nil {
			c.endSession(s, se)
		}
	}
}

func (c *consumerGroup) endSession(s *shard, se *session) {
	s.StopTimer(&se.timer)
	s.StopTimer(&se.rebalance)
	delete(c.sessions, se.id)
}

// overdue reports whether a member must be removed because a timer was due. The member's requests
// that were in the queue at that time have been handled since, and may have made the removal
// unnecessary.
func (s *shard) overdue(g *group, se *session, t *coord.Timer) bool {
	cur := g.consumer.state.Current(se.id)
	if t == &se.timer {
		if se.deadline > s.coordinator.Now() {
			return false
		}
		s.log.Info("a member's session has ended", "group", g.id, "member", se.id, "epoch", cur.Epoch)
		return true
	}
	if !t.IsSet() || se.waitEnd > s.coordinator.Now() {
		return false // The member has taken its step, and may have time for the next one.
	}
	if hasRevoked := cur != se.since; se.wait == waitRevoke && hasRevoked {
		s.StopTimer(t)
		return false
	}
	what := [...]string{"given its partitions back", "joined again", "asked for its assignment"}[se.wait]
	s.log.Info("a member has not "+what+" in time", "group", g.id, "member", se.id, "epoch", cur.Epoch)
	return true
}
