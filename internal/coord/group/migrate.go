package group

import (
	"errors"

	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/coord/group/consumer"
)

// A group can change its protocol while it has members (KIP-848, group.consumer.migration.policy):
//
//   - A classic group becomes a consumer group when the first member joins with the consumer
//     protocol (upgrade), unless upgradable.go forbids it.
//   - A consumer group becomes a classic group when the last of these members has left (downgrade).
//
// In between the group has members of both protocols. Classic members join, sync and send
// heartbeats as before (consumer_classic.go).

// These errors mean that the group has changed while a request waited in the queue of a consumer
// group. The request is then handled again from the beginning.
var (
	errHasMembers = errors.New("the consumer group has members now")
	errNoMembers  = errors.New("the consumer group has no members now")
	errNowClassic = errors.New("the consumer group is a classic group now")
)

// upgrade adds the members of the classic group to the consumer group, if that has not happened
// yet.
func (s *shard) upgrade(g *group, ch *consumer.Change) error {
	c := g.consumer
	if !c.replacesClassic || len(g.classic.members) == 0 || c.state.Written() {
		return nil
	}

	var members []consumer.ClassicMember
	for _, m := range g.classic.order {
		members = append(members, m.forUpgrade(g.classic.protocol))
	}

	if err := c.state.Upgrade(ch, s.coordinator.env(), g.classic.generation, members); err != nil {
		s.log.Info("a classic group can't become a consumer group", "group", g.id, "error", err)
		return notUpgradable(g.id, "the embedded consumer protocol is malformed. It may also be too large.")
	}
	return nil
}

// forUpgrade describes a classic member to package consumer. groupProtocol is the protocol that the classic group uses.
func (m *member) forUpgrade(groupProtocol string) consumer.ClassicMember {
	// The group's protocol comes first, because the member's assignment is encoded for it.
	classic := &consumer.Classic{SessionTimeout: m.sessionTimeout}
	for _, p := range m.protocols {
		if p.Name == groupProtocol {
			classic.Protocols = append(classic.Protocols, consumer.Protocol(p))
		}
	}
	for _, p := range m.protocols {
		if p.Name != groupProtocol {
			classic.Protocols = append(classic.Protocols, consumer.Protocol(p))
		}
	}

	return consumer.ClassicMember{
		Assignment: m.assignment,
		Generation: m.consumerEpoch,
		Member: consumer.Member{
			ID:               m.id,
			Instance:         m.instance,
			ClientID:         m.clientID,
			ClientHost:       m.clientHost,
			RebalanceTimeout: m.rebalanceTimeout,
			Classic:          classic,
		},
	}
}

// endClassicWaits ends the timers and answers the requests of a classic group that becomes a
// consumer group. Its members must join again.
func (s *shard) endClassicWaits(g *group) {
	c := g.classic
	if !g.consumer.replacesClassic {
		return
	}

	for id := range c.pendingIDs {
		s.dropPendingID(c, id)
	}
	if len(c.members) == 0 {
		return
	}

	s.log.Info("a classic group becomes a consumer group",
		"group", g.id, "generation", c.generation, "members", len(c.members))
	s.StopTimer(&c.joinTimer)
	s.StopTimer(&c.syncTimer)
	for _, m := range c.order {
		s.StopTimer(&m.timer)
		s.failJoin(c, m, ErrRebalanceInProgress)
		s.failSync(m, ErrRebalanceInProgress)
		if g.consumer.state.Member(m.id) != nil { // nil if the new member has replaced this static member
			s.renewConsumerSession(g, m.id)
		}
	}
}

// revertToClassic restores a classic group that could not become a consumer group. Its members must
// join again.
func (s *shard) revertToClassic(g *group) {
	if g.consumer != nil && (g.consumer.inUse() || g.consumer.state.Written()) {
		return // Another attempt is in progress.
	}

	g.consumer = nil
	for _, m := range g.classic.order {
		m.isNew = false
		s.renewSession(m)
	}

	g.classic.state = Stable // This makes a new rebalance begin, whatever the state was.
	s.rebalance(g, forced("the change to the consumer protocol has failed"))
}

// dropConsumerGroup deletes the consumer group state of a group that was loaded with classic group members too. That
// happens if the log lacks the last batch of an upgrade or of a downgrade. Deleting is safe: no client knows of such an
// upgrade, and such a downgrade lacks only tombstones.
func (g *group) dropConsumerGroup(s *shard) {
	ch := &consumer.Change{}
	g.consumer.state.Tombstones(ch)
	g.consumer = nil

	for _, r := range ch.Records {
		g.leftovers = append(g.leftovers, coord.Record(r))
	}
	g.deleteLeftovers(s)
}

// deleteLeftovers writes the tombstones of a dropped consumer group, one batch after the other. It reports whether all
// are in the log already. Until then the log must keep the classic group's members, because a load would otherwise
// mistake the remaining records for a live group. So the group is not upgraded, deleted or written as empty. Each of
// these attempts calls deleteLeftovers, and so does expire.
func (g *group) deleteLeftovers(s *shard) (deleted bool) {
	if len(g.leftovers) == 0 {
		return true
	}
	if g.deletingLeftovers {
		return false
	}

	g.deletingLeftovers = true
	batch := coord.Split(g.leftovers)[0]
	s.Append(batch, func(_ int64, err error) {
		g.deletingLeftovers = false
		if err != nil {
			s.log.Warn("the records of an unfinished upgrade could not be deleted", "group", g.id, "error", err)
			return
		}

		g.leftovers = append([]coord.Record(nil), g.leftovers[len(batch):]...)
		if g.deleteLeftovers(s) && g.classic.state == Empty {
			s.writeEmptyGroup(g)
		}
	}, func(error) {})
	return false
}

// mayDowngrade reports whether a consumer group should become a classic group, because no member
// uses the consumer protocol any more.
func (s *shard) mayDowngrade(g *group) bool {
	c := g.consumer
	settings := &s.coordinator.cfg.Settings

	busy := c.writing || g.deleting || len(c.queue) > 0
	if !settings.ConsumerDowngrade || busy {
		return false
	}
	return c.state.AllClassic() && c.state.Size() <= settings.MaxGroupSize && c.downgradeTried != c.state.Epoch()
}

// downgrade changes a consumer group into a classic group. Its members must join again.
func (s *shard) downgrade(g *group) {
	c := g.consumer
	c.downgradeTried = c.state.Epoch() // If the write fails, there is one more attempt in each epoch.

	var classic *classicGroup
	g.consumer.enqueue(operation{
		run: func(ch *consumer.Change) error {
			if !c.state.AllClassic() {
				return ErrNotAvailable
			}

			classic = s.downgraded(g)
			c.state.Settle(ch, s.coordinator.env(), false) // No record of the group may follow its tombstones.
			c.state.Tombstones(ch)
			r := classic.record(g.id)
			ch.Records = append(ch.Records, consumer.Record{Key: r.Key, Value: r.Value})
			c.downgrading = true
			return nil
		},
		then: func() {
			s.log.Info("a consumer group becomes a classic group",
				"group", g.id, "generation", classic.generation, "members", len(classic.members))

			waiting := c.queue
			c.queue = nil
			g.consumer = nil
			g.classic = classic

			for _, m := range classic.order {
				s.renewSession(m)
			}
			s.rebalance(g, forced("the group has changed to the classic protocol"))
			s.restartOps(waiting)
		},
		done: func(error) {},
	})
}

// restartOps restarts the operations that were queued on a consumer group, after the group has become
// a classic group.
func (s *shard) restartOps(waiting []operation) {
	for _, op := range waiting {
		s.Reply(func() { op.done(errNowClassic) })
	}
}

// downgraded returns a classic group with the members and the generation of a consumer group.
func (s *shard) downgraded(g *group) *classicGroup {
	generation, members := g.consumer.state.Downgrade(s.coordinator.env())

	classic := s.newClassicGroup(g, s.coordinator.WallTime())
	classic.state = Stable
	classic.generation = generation
	classic.protocolType = consumerProtocol

	for i := range members {
		cm := &members[i]
		m := &member{
			instance:      cm.Instance,
			assignment:    cm.Assignment,
			synced:        true,
			consumerEpoch: cm.Generation,
			incarnation: incarnation{
				id:               cm.ID,
				clientID:         cm.ClientID,
				clientHost:       cm.ClientHost,
				sessionTimeout:   cm.Classic.SessionTimeout,
				rebalanceTimeout: cm.RebalanceTimeout,
			},
		}
		for _, p := range cm.Classic.Protocols {
			m.protocols = append(m.protocols, Protocol(p))
		}
		m.timer = s.sessionTimer(g, m)
		classic.add(m)
	}

	classic.leader = classic.order[0].id
	classic.protocol = classic.chooseProtocol()
	classic.readSubscriptions(s.coordinator.headroom().reserve())
	return classic
}

// afterDowngrade calls f, without the lock, once it is known whether the group has become a classic
// group. An offset commit waits for that. Its records would come after those of the classic group
// in the log, so the classic group must check the commit.
func (s *shard) afterDowngrade(g *group, f func(error)) error {
	if g.consumer.queueFull() {
		return ErrNotAvailable
	}

	g.consumer.enqueue(operation{
		run: func(*consumer.Change) error { return nil },
		done: func(err error) {
			if errors.Is(err, errNowClassic) {
				err = nil
			}
			f(err)
		},
	})
	return nil
}

// makeEmptyClassic changes a consumer group without members into a classic group, and then calls
// done, without the lock.
func (s *shard) makeEmptyClassic(g *group, done func(error)) {
	c := g.consumer
	classic := s.newClassicGroup(g, s.coordinator.WallTime())

	g.consumer.enqueue(operation{
		run: func(ch *consumer.Change) error {
			if c.state.Size() > 0 {
				return errHasMembers
			}

			c.state.Settle(ch, s.coordinator.env(), false) // No record of the group may follow its tombstones.
			c.state.Tombstones(ch)

			emptySince, known := c.state.EmptySince()
			if !known {
				emptySince = s.coordinator.WallTime()
			}
			if emptySince > 0 && g.hasOffsets() {
				// The joining client may never become a member. Offset retention then counts from when the last consumer
				// left.
				classic.since = emptySince
				classic.consumersLeft = emptySince
				ch.Records = append(ch.Records, consumer.Record(classic.record(g.id)))
			}
			return nil
		},
		then: func() {
			if g.consumer == c && c.state.Size() == 0 {
				// Other operations may be queued already. If the group stayed a consumer group for their sake, two classic
				// members that join at the same time would trigger this conversion for each other endlessly.
				waiting := c.queue
				c.queue = nil
				g.consumer = nil
				g.classic = classic
				s.restartOps(waiting)
			}
		},
		done: done,
	})
}
