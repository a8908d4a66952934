package group

import (
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/coord/group/consumer"
)

// This file handles the restart of a static member of a classic group (KIP-345).

// replaceStatic handles the join of a static member whose process was restarted (KIP-345). The new
// incarnation gets another member id and takes the place of the old one:
//
//  1. If the group is not stable, or its protocol changes, the new incarnation joins the next
//     generation like any member. It also does so if the old incarnation had to give partitions
//     up, because these have no consumer until the next generation (KIP-429).
//  2. Otherwise the generation continues, and the other members notice nothing. The new incarnation
//     is written and then answered. If it can't be written, the member is the old incarnation
//     again, as in the log (staticMemberWritten).
func (s *shard) replaceStatic(g *group, m *member, id string, req *JoinRequest, done func(JoinResult, error)) {
	c := g.classic
	s.failJoin(c, m, ErrFencedInstance)
	s.failSync(m, ErrFencedInstance)

	old := m.incarnation
	oldProtocol := c.protocol
	wasLeader := c.leader == old.id
	revokes := c.protocolType == consumerProtocol && consumer.Revokes(m.metadata(c.protocol), m.assignment)

	c.changeID(m, id)
	sameProtocols := m.sameProtocols(req.Protocols)
	s.updateMember(g, m, req)
	protocolChanges := !sameProtocols && c.chooseProtocol() != oldProtocol

	// Case 1: the member joins the next generation.
	if c.state != Stable || protocolChanges || revokes {
		m.written = nil // The next generation will write the new incarnation.
		s.waitForGeneration(c, m, done)
		m.isNew = true
		m.deadline = s.coordinator.Now() + newMemberTimeout
		s.SetTimer(&m.timer, m.deadline)
		s.rebalance(g, causedBy(m, adminapi.MemberJoined, "a static member has restarted"))
		return
	}

	// Case 2: the generation continues.
	if m.written == nil {
		m.written = &old
	}
	s.renewSession(m)
	c.readSubscriptions(s.coordinator.headroom().reserve())

	r := JoinResult{
		Generation:   c.generation,
		ProtocolType: c.protocolType,
		Protocol:     c.protocol,
		Leader:       c.leader,
		Member:       id,
	}
	switch {
	case wasLeader && req.CanSkipAssignment:
		r.SkipAssignment = true
		r.Members = c.joinedMembers()
	case wasLeader:
		// This client would send a new assignment if it saw itself as the leader. The response names the old member id
		// as the leader, so that the current assignment stays valid.
		r.Leader = old.id
	}

	restarted := m.incarnation
	generation := c.generation
	answer := func(err error) {
		if err != nil {
			r = JoinResult{Generation: -1}
		}
		done(r, err)
	}
	s.writeGroup(g, func(err error) {
		s.staticMemberWritten(g, c, m, restarted, generation, err)
		s.Reply(func() { answer(err) })
	}, answer)
}

// staticMemberWritten is called when it is known whether a static member's new incarnation
// (restarted) was written. A member may be restarted again before that, so several writes may be in
// progress.
func (s *shard) staticMemberWritten(g *group, c *classicGroup, m *member, restarted incarnation, generation int32, err error) {
	written := m.written
	if written == nil || g.classic != c || c.instances[*m.instance] != m {
		return
	}

	if m.id != restarted.id { // The member was restarted again, and that incarnation is being written.
		if err == nil {
			m.written = &restarted
		}
		return
	}

	m.written = nil
	if err == nil || c.generation != generation {
		return
	}

	// The log still has the earlier incarnation, so the member reverts to it.
	c.count(m.protocols, -1)
	c.changeID(m, written.id)
	m.incarnation = *written
	c.count(m.protocols, 1)
	s.renewSession(m)
	c.readSubscriptions(s.coordinator.headroom().reserve())
	c.recount(m)
}

// changeID changes a member's id.
func (c *classicGroup) changeID(m *member, id string) {
	if c.leader == m.id {
		c.leader = id
	}
	delete(c.members, m.id)
	m.id = id
	c.members[id] = m
}
