package group

import (
	"time"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/coord/group/rebalances"
)

// rebalance begins a rebalance. If one is in progress and all members have joined, it completes that rebalance.
func (s *shard) rebalance(g *group, cause rebalances.Event) {
	c := g.classic
	if g.consumer != nil {
		return // An upgrade has stopped the timers. If it is refused, revertToClassic rebalances.
	}

	s.recordClassic(g, cause)
	if c.state == PreparingRebalance {
		s.completeJoinIfReady(g)
		return
	}

	if c.state == CompletingRebalance {
		// The assignments of the current generation are obsolete, even if they are being written.
		for _, m := range c.order {
			m.assignment = nil
			c.recount(m)
			s.failSyncAndRenew(m, ErrRebalanceInProgress)
		}
	}

	s.StopTimer(&c.syncTimer)
	c.initial = c.state == Empty
	c.newcomers = false
	c.setState(PreparingRebalance, s.coordinator.WallTime())

	now := s.coordinator.Now()
	timeout := c.rebalanceTimeout()
	if c.initial {
		// The first members of an application start one after the other. Waiting a little lets them
		// all join the first generation (KIP-134).
		c.initialEnd = now + timeout
		delay := s.coordinator.cfg.Settings.InitialRebalanceDelay
		s.SetTimer(&c.joinTimer, now+min(delay, timeout))
		return
	}

	s.SetTimer(&c.joinTimer, now+timeout)
	s.completeJoinIfReady(g)
}

// completeJoinIfReady begins the next generation if all members have joined.
func (s *shard) completeJoinIfReady(g *group) {
	c := g.classic
	if c.state == PreparingRebalance && !c.initial && c.allJoined() {
		s.completeJoin(g)
	}
}

// joinTimeout is called when joinTimer is due. It ends the wait for members to join, or extends it.
func (s *shard) joinTimeout(g *group) {
	c := g.classic
	if c.state != PreparingRebalance {
		return
	}

	// The first rebalance waits for as long as new members keep arriving.
	now := s.coordinator.Now()
	if c.initial && c.newcomers && now < c.initialEnd {
		c.newcomers = false
		s.SetTimer(&c.joinTimer, min(now+s.coordinator.cfg.Settings.InitialRebalanceDelay, c.initialEnd))
		return
	}
	s.completeJoin(g)
}

// rebalancePause is the shortest wait of a rebalance that no member has joined. A member's rebalance timeout may be 0,
// and the timer would then fire continuously.
const rebalancePause = time.Second

// completeJoin begins the next generation with the members that have joined. It removes the others,
// except for static members, which stay until their sessions end.
func (s *shard) completeJoin(g *group) {
	c := g.classic
	s.StopTimer(&c.joinTimer)

	for _, m := range c.order {
		if m.onJoin == nil && m.instance == nil {
			s.StopTimer(&m.timer)
			c.remove(m)
			s.recordClassic(g, causedBy(m, adminapi.RebalanceTimeout, ""))
		}
	}
	c.updateOrder()

	if len(c.members) > 0 && !c.electLeader() {
		// There are only static members, and none has joined. The rebalance continues.
		s.SetTimer(&c.joinTimer, s.coordinator.Now()+max(c.rebalanceTimeout(), rebalancePause))
		return
	}

	c.initial = false
	c.generation++
	now := s.coordinator.WallTime()
	if len(c.members) == 0 {
		c.protocol = ""
		c.leader = ""
		c.setSubscribed(nil)
		c.setState(Empty, now)
		s.writeEmptyGroup(g)
		return
	}

	c.protocol = c.chooseProtocol()
	c.setState(CompletingRebalance, now)
	c.readSubscriptions(s.coordinator.headroom().reserve())
	s.beginGeneration(g)
}

// writeEmptyGroup writes that the group has no members any more. If that fails, expire retries the write before it
// deletes any offsets: as long as the log has the members, the next coordinator would treat them as alive.
func (s *shard) writeEmptyGroup(g *group) {
	c := g.classic
	generation := c.generation
	c.emptyUnwritten = true
	if !g.deleteLeftovers(s) {
		return
	}

	s.writeGroup(g, func(err error) {
		if err == nil && c.generation == generation {
			c.emptyUnwritten = false
		}
	}, func(error) {})
}

// electLeader makes sure that the leader is a member that has joined. It returns false if no member
// has joined.
func (c *classicGroup) electLeader() bool {
	if m := c.members[c.leader]; m != nil && m.onJoin != nil {
		return true
	}

	for _, m := range c.order {
		if m.onJoin != nil {
			c.leader = m.id
			return true
		}
	}
	return false
}

// beginGeneration writes the new generation, and then answers its members' joins. Because it is
// written first, no later coordinator gives the same generation to other members.
func (s *shard) beginGeneration(g *group) {
	c := g.classic
	type join struct {
		done   func(JoinResult, error)
		result JoinResult
	}

	var joins []join
	for _, m := range c.order {
		if m.assignment != nil {
			m.previousAssignment = m.assignment
		}
		m.assignment = nil
		m.synced = false
		m.consumerEpoch = 0
		c.recount(m)

		if m.onJoin == nil {
			continue
		}
		joins = append(joins, join{m.onJoin, c.result(m)})
		m.onJoin = nil
		m.isNew = false
		s.renewSession(m)
	}

	c.joining = 0
	c.assigned = false
	s.SetTimer(&c.syncTimer, s.coordinator.Now()+c.rebalanceTimeout())

	generation := c.generation
	answer := func(err error) {
		for _, j := range joins {
			if err != nil {
				j.result = JoinResult{Member: j.result.Member, Generation: -1}
			}
			j.done(j.result, err)
		}
	}

	c.unwrittenJoins++
	s.writeGroup(g, func(err error) {
		c.unwrittenJoins--
		s.Reply(func() { answer(err) })

		// While a later generation is being written, some of the waiting joins may belong to it.
		if c.unwrittenJoins == 0 {
			waiting := c.onJoinsWritten
			c.onJoinsWritten = nil
			for _, f := range waiting {
				f(err)
			}
		}

		stillCurrent := g.classic == c && c.state == CompletingRebalance && c.generation == generation
		if err != nil && stillCurrent {
			s.rebalance(g, forced("the generation could not be written"))
		}
	}, answer)
}

// syncTimeout is called when syncTimer is due. It removes the members that have not requested their assignment.
func (s *shard) syncTimeout(g *group) {
	c := g.classic
	if c.state != CompletingRebalance && c.state != Stable {
		return
	}

	var blamed *member // the cause of the rebalance: the leader if it is removed, else the first removed member
	for _, m := range c.order {
		if !m.synced {
			s.StopTimer(&m.timer)
			c.remove(m)
			if blamed == nil || m.id == c.leader {
				blamed = m
			}
		}
	}

	if blamed != nil {
		c.updateOrder()
		s.log.Info("members that did not sync are removed", "group", g.id, "generation", c.generation)
		s.rebalance(g, causedBy(blamed, adminapi.RebalanceTimeout, ""))
	}
}

// renewSession extends a member's session from now on. The timer is moved only if it would be due after the new
// deadline. If it is due earlier, checkSession sets it again.
func (s *shard) renewSession(m *member) {
	m.deadline = s.coordinator.Now() + time.Duration(m.sessionTimeout)*time.Millisecond
	s.SetTimerNoLater(&m.timer, m.deadline)
}

// sessionTimer returns the timer of a member's session.
func (s *shard) sessionTimer(g *group, m *member) coord.Timer {
	return coord.NewTimer(func(now time.Duration) {
		s.checkSession(g, m, now)
		s.updateMemory(g)
	})
}

// checkSession removes a member whose session has ended. A session does not end while the member
// waits for a response to a join or sync, unless the member is new (newMemberTimeout).
func (s *shard) checkSession(g *group, m *member, now time.Duration) {
	if g.consumer != nil || g.classic.members[m.id] != m {
		return // The group has become a consumer group, or is becoming one.
	}
	if m.deadline > now {
		s.SetTimer(&m.timer, m.deadline)
		return
	}
	if !m.isNew && (m.onJoin != nil || m.onSync != nil) {
		s.renewSession(m)
		return
	}

	s.log.Info("a member's session has ended", "group", g.id, "member", m.id, "generation", g.classic.generation)
	s.evict(g, m, ErrUnknownMember, causedBy(m, adminapi.SessionTimeout, ""))
}

// idWait is how long a rebalance waits for a client that has just been given a member id. Clients join with the id at
// once, or ask for another id if the response was lost. In that case, Apache Kafka's rebalances wait for the session
// timeout.
const idWait = 3 * time.Second

// pendingIDDue is called for a member id that no client has joined with: first after idWait, when rebalances stop
// waiting for it, and again when the id expires.
func (s *shard) pendingIDDue(g *group, m *member) {
	if m.awaited && m.deadline > s.coordinator.Now() {
		s.SetTimer(&m.timer, m.deadline)
	} else {
		s.dropPendingID(g.classic, m.id)
	}

	g.classic.stopAwaiting(m)
	s.completeJoinIfReady(g)
	s.discardUnused(g)
}

// evict removes a member and begins a rebalance.
func (s *shard) evict(g *group, m *member, err error, cause rebalances.Event) {
	s.removeMember(g, m, err)
	g.classic.updateOrder()
	s.rebalance(g, cause)
}

// removeMember removes a member, and answers its waiting requests with err. The caller must call updateOrder.
func (s *shard) removeMember(g *group, m *member, err error) {
	s.StopTimer(&m.timer)
	s.failJoin(g.classic, m, err)
	s.failSync(m, err)
	g.classic.remove(m)
}
