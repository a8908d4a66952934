package group

import (
	"errors"
	"time"

	"github.com/chronik-go/chronik/internal/coord/group/consumer"
)

// rebalanceStep is the step that a member must take within its rebalance timeout.
type rebalanceStep uint8

const (
	waitRevoke rebalanceStep = iota // revoke partitions
	waitJoin                        // join again, by the classic protocol
	waitSync                        // request its assignment, by the classic protocol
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
	if g.consumer.queueFull() {
		return ErrNotAvailable
	}
	if hb.Member == "" { // Version 0 lets the coordinator choose.
		hb.Member = s.coordinator.cfg.NewID()
	}

	var answer ConsumerAnswer
	var finish func(*consumer.Change) (consumer.Answer, error)
	c := g.consumer
	c.enqueue(operation{
		member: hb.Member,
		run: func(ch *consumer.Change) error {
			return ch.Try(func() (err error) {
				if err = s.upgrade(g, ch); err != nil {
					return err
				}

				env := s.joinEnv(g)
				hidesTopics := env.NoNewTopics
				env.Sees = hb.Sees
				env.NoNewTopics = false

				finish, err = c.state.Begin(ch, env, hb)
				if err == nil && hidesTopics {
					// The group settles with this client's permissions, because a regular expression may only match
					// topics that the client may see.
					c.state.Settle(ch, env, hb.Epoch >= 0)
				}
				return err
			})
		},
		assigned: func(ch *consumer.Change) error {
			err := ch.Try(func() (err error) {
				answer.Answer, err = finish(ch)
				return err
			})
			if err != nil {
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
	case !g.isClassic() || hb.Epoch != 0:
		return nil, wrongType(g.id, TypeConsumer)
	case g.classic.state != Empty && len(g.classic.members) == 0:
		return nil, ErrNotAvailable // The group will be empty once its rebalance ends.
	case g.classic.state != Empty:
		if err := g.classic.checkUpgrade(g.id, &s.coordinator.cfg.Settings); err != nil {
			return nil, err
		}
	}
	if !g.deleteLeftovers(s) {
		return nil, ErrNotAvailable
	}

	g.consumer = newConsumerGroup(s, g)
	g.consumer.replacesClassic = true
	return g, nil
}

// renewConsumerSession extends a member's session from now on. It also starts or stops the timer within which the
// member must revoke partitions.
func (s *shard) renewConsumerSession(g *group, id string) {
	c := g.consumer
	m := c.state.Member(id)
	timeout, _ := s.coordinator.cfg.Consumer(g.id)
	if m.Classic != nil {
		timeout = time.Duration(m.Classic.SessionTimeout) * time.Millisecond
	}

	sess := c.renew(id, timeout)
	if m.Classic != nil {
		return // A classic member revokes partitions by joining again. See expectRejoin.
	}

	cur := c.state.Current(id)
	if cur.State != consumer.Unrevoked {
		s.StopTimer(&sess.rebalance)
		return
	}
	if !sess.rebalance.IsSet() || sess.step != waitRevoke || sess.assignment != cur {
		s.startRebalanceTimer(g, sess, waitRevoke)
	}
}

// startRebalanceTimer gives a member its rebalance timeout to complete a step.
func (s *shard) startRebalanceTimer(g *group, sess *session, step rebalanceStep) {
	state := g.consumer.state
	sess.step = step
	sess.assignment = state.Current(sess.id)
	sess.stepDeadline = s.coordinator.Now() + time.Duration(state.Member(sess.id).RebalanceTimeout)*time.Millisecond
	s.SetTimer(&sess.rebalance, sess.stepDeadline)
}

// missedStep implements protocol. A member whose assignment has changed since the timer was set has revoked in time.
func (c *consumerGroup) missedStep(sess *session) bool {
	cur := c.state.Current(sess.id)
	if hasRevoked := cur != sess.assignment; sess.step == waitRevoke && hasRevoked {
		c.shard.StopTimer(&sess.rebalance)
		return false
	}

	what := [...]string{"given its partitions back", "joined again", "asked for its assignment"}[sess.step]
	c.shard.log.Info("a member has not "+what+" in time", "group", c.group.id, "member", sess.id, "epoch", cur.Epoch)
	return true
}
