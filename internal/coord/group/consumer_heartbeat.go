package group

import (
	"errors"
	"time"

	"github.com/chronik-go/chronik/internal/coord/group/consumer"
)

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
	if g.consumer.queueFull() {
		return ErrNotAvailable
	}
	if hb.Member == "" { // Version 0 lets the coordinator choose.
		hb.Member = s.coordinator.cfg.NewID()
	}

	var answer ConsumerAnswer
	var finish func(*consumer.Change) (consumer.Answer, error)
	c := g.consumer
	g.consumer.enqueue(operation{
		member: hb.Member,
		run: func(ch *consumer.Change) (err error) {
			return ch.Try(func() (err error) {
				if err = s.upgrade(g, ch); err != nil {
					return err
				}
				env := s.joinEnv(g)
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
	case !g.isClassic() || hb.Epoch != 0:
		return nil, wrongType(g.id, TypeConsumer)
	case g.classic.state != Empty && len(g.classic.members) == 0:
		return nil, ErrNotAvailable // The group is empty at the end of its rebalance.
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

// renewConsumerSession extends a member's session from now on. It also starts or stops the time
// that the member has to give up partitions.
func (s *shard) renewConsumerSession(g *group, id string) {
	c := g.consumer
	m := c.state.Member(id)
	timeout, _ := s.coordinator.cfg.Consumer(g.id)
	if m.Classic != nil {
		timeout = time.Duration(m.Classic.SessionTimeout) * time.Millisecond
	}
	se := c.renew(id, timeout)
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

// startRebalanceTimer gives a member its rebalance timeout to complete the step w.
func (s *shard) startRebalanceTimer(g *group, se *session, w wait) {
	st := g.consumer.state
	se.wait, se.since = w, st.Current(se.id)
	se.waitEnd = s.coordinator.Now() + time.Duration(st.Member(se.id).RebalanceTimeout)*time.Millisecond
	s.SetTimer(&se.rebalance, se.waitEnd)
}

func (c *consumerGroup) late(se *session) bool {
	cur := c.state.Current(se.id)
	if hasRevoked := cur != se.since; se.wait == waitRevoke && hasRevoked {
		c.s.StopTimer(&se.rebalance)
		return false
	}
	what := [...]string{"given its partitions back", "joined again", "asked for its assignment"}[se.wait]
	c.s.log.Info("a member has not "+what+" in time", "group", c.g.id, "member", se.id, "epoch", cur.Epoch)
	return true
}
