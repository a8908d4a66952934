package group

import (
	"bytes"
	"errors"
	"strings"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/coord"
)

// JoinRequest is the request to join a group, or to join its next generation.
type JoinRequest struct {
	Group                string
	Member               string // empty for a new member
	Instance             *string
	ClientID, ClientHost string
	// Timeouts are in ms. If RebalanceTimeout is below 0 (v0), the session timeout is used for it.
	SessionTimeout, RebalanceTimeout int32
	ProtocolType                     string
	Protocols                        []Protocol
	// RequireMemberID: a new member first gets an id, and then joins with it (KIP-394, v4).
	RequireMemberID bool
	// CanSkipAssignment: the client understands JoinResult.SkipAssignment (KIP-814, v9).
	CanSkipAssignment bool
	// Reason is the client's explanation (KIP-800, v8).
	Reason string
}

// JoinResult tells a member about its generation.
type JoinResult struct {
	Generation             int32
	ProtocolType, Protocol string
	Leader, Member         string
	SkipAssignment         bool           // the leader must not send an assignment, because the present one stays valid
	Members                []JoinedMember // only for the leader
}

// JoinedMember describes a member to the leader.
type JoinedMember struct {
	ID       string
	Instance *string
	Metadata []byte
}

// newMemberTimeout is how long a member that joins for the first time stays in the group without sending a request. It
// sends no heartbeats while its join waits, so nothing else shows that its process has ended.
const newMemberTimeout = 5 * time.Minute

// Join adds a member to a group, or to its next generation. done is called when the generation
// begins, or with an error. An error from the group comes with the member's id.
func (c *Coordinator) Join(req JoinRequest, done func(JoinResult, error)) {
	fail := func(err error) { done(JoinResult{Member: req.Member, Generation: -1}, err) }
	settings := &c.cfg.Settings
	timeout := time.Duration(req.SessionTimeout) * time.Millisecond
	switch {
	case req.Group == "":
		fail(ErrInvalidGroupID)
		return
	case timeout < settings.MinSessionTimeout || timeout > settings.MaxSessionTimeout:
		fail(ErrInvalidSessionTimeout)
		return
	}

	if req.RebalanceTimeout < 0 {
		req.RebalanceTimeout = req.SessionTimeout
	}

	// The protocols are kept as long as the member exists. The copy does not keep the request's
	// whole frame in memory.
	protocols := make([]Protocol, len(req.Protocols))
	for i, p := range req.Protocols {
		protocols[i] = Protocol{p.Name, bytes.Clone(p.Metadata)}
	}
	req.Protocols = protocols

	ask(c, req.Group, func(r JoinResult, err error) {
		if err != nil {
			r = JoinResult{Member: r.Member, Generation: -1}
		}
		done(r, err)
	}, func(s *shard, done func(JoinResult, error)) {
		if err := s.joinGroup(&req, done); err != nil {
			s.Reply(func() { done(JoinResult{Member: req.Member}, err) })
		}
	})
}

// joinGroup handles a join. It returns an error, or answers with done.
func (s *shard) joinGroup(req *JoinRequest, done func(JoinResult, error)) error {
	g, err := s.groupToJoin(req)
	if err != nil {
		return err
	}

	switch {
	case g.consumer != nil:
		return s.joinConsumer(g, req, done)
	case g.streams != nil:
		return g.streams.joinClassic(req, done)
	case !g.isClassic():
		return ErrInconsistentProtocol
	}
	return s.joinClassicGroup(g, req, done)
}

// groupToJoin returns the group of a join. Only a join without a member id creates a group.
func (s *shard) groupToJoin(req *JoinRequest) (*group, error) {
	if req.Member == "" {
		return s.findOrCreate(req.Group)
	}

	g, err := s.find(req.Group)
	if errors.Is(err, ErrGroupNotFound) {
		return nil, ErrUnknownMember
	}
	return g, err
}

// joinClassicGroup handles a join in a classic group. It returns an error, or answers with done.
func (s *shard) joinClassicGroup(g *group, req *JoinRequest, done func(JoinResult, error)) error {
	c := g.classic

	var err error
	switch {
	case !c.accepts(req.ProtocolType, req.Protocols):
		err = ErrInconsistentProtocol
	case !s.withinGroupLimits(c, req):
		if m := c.members[req.Member]; m != nil {
			s.evict(g, m, ErrGroupFull, causedBy(m, adminapi.CoordinatorForced, "the group is full"))
		}
		err = ErrGroupFull
	case !s.hasMemoryFor(g, req):
		err = s.noMemory(g.id, "no memory for a group's member")
	case req.Member == "":
		err = s.joinNew(g, req, done)
	default:
		err = s.joinKnown(g, req, done)
	}
	if err != nil {
		s.dropPendingID(c, req.Member) // The next generation must not wait for a member that was rejected.
	}

	s.completeJoinIfReady(g)
	s.discardUnused(g)
	return err
}

// replacedBy returns the member whose place a join takes, or nil, and by how many bytes the group's protocols grow.
func (c *classicGroup) replacedBy(req *JoinRequest) (replaced *member, growth int) {
	replaced = c.members[req.Member]
	if req.Member == "" && req.Instance != nil {
		replaced = c.instances[*req.Instance]
	}

	growth = protocolBytes(req.Protocols)
	if replaced != nil {
		growth -= protocolBytes(replaced.protocols)
	}
	return replaced, growth
}

// hasMemoryFor reports whether the node has memory for a join.
func (s *shard) hasMemoryFor(g *group, req *JoinRequest) bool {
	replaced, growth := g.classic.replacedBy(req)
	if replaced == nil {
		names := 2*len(req.ClientID) + len(req.ProtocolType) // The member id repeats the client id or the instance id.
		if req.Instance != nil {
			names += 2 * len(*req.Instance)
		}
		return memberBytes+names+growth <= s.coordinator.headroom().forMembers(g)
	}

	longer := max(len(req.ClientID)-len(replaced.clientID), 0)
	return growth+longer <= s.coordinator.headroom().reserve()
}

// withinGroupLimits reports whether a join is within group.max.size and Limits.GroupBytes.
func (s *shard) withinGroupLimits(c *classicGroup, req *JoinRequest) bool {
	maxSize := s.coordinator.cfg.Settings.MaxGroupSize
	replaced, growth := c.replacedBy(req)
	if growth > 0 && growth > s.coordinator.cfg.Limits.GroupBytes-c.bytes {
		return false
	}

	switch c.state {
	case Empty:
		return true
	case PreparingRebalance:
		// Members that have not joined yet do not count. They are removed if they do not join in
		// time.
		alreadyJoining := replaced != nil && replaced.onJoin != nil
		return alreadyJoining || c.joining < maxSize
	}
	return replaced != nil || len(c.members) < maxSize
}

// maxMemberName is the longest name in a member id. A string of Kafka's protocol has at most 32,767
// bytes, and the id's unique part needs some of them.
const maxMemberName = 1<<15 - 1 - 64

// newMemberID returns an id for the new member that sends a join. The id begins with the instance
// id or the client id, so that people can recognize the member.
func (c *Coordinator) newMemberID(req *JoinRequest) string {
	name := req.ClientID
	if req.Instance != nil {
		name = *req.Instance
	}
	if len(name) > maxMemberName {
		name = strings.ToValidUTF8(name[:maxMemberName], "")
	}
	return name + "-" + c.cfg.NewID()
}

// joinNew handles a join without a member id. It returns an error, or answers with done.
func (s *shard) joinNew(g *group, req *JoinRequest, done func(JoinResult, error)) error {
	id := s.coordinator.newMemberID(req)

	if req.Instance != nil {
		if old := g.classic.instances[*req.Instance]; old != nil {
			s.replaceStatic(g, old, id, req, done)
			return nil
		}
	}
	if req.Instance != nil || !req.RequireMemberID {
		s.addMember(g, id, req, done)
		return nil
	}

	// The member must join again with this id (KIP-394).
	if len(g.classic.pendingIDs) >= s.coordinator.cfg.Limits.MemberIDs {
		return ErrNotAvailable
	}
	s.addPendingID(g, id, time.Duration(req.SessionTimeout)*time.Millisecond)
	s.Reply(func() { done(JoinResult{Member: id, Generation: -1}, ErrMemberIDRequired) })
	return nil
}

// addPendingID remembers a member id that a client has been given, until the client joins with it or lifetime has
// passed.
func (s *shard) addPendingID(g *group, id string, lifetime time.Duration) {
	now := s.coordinator.Now()
	m := &member{incarnation: incarnation{id: id}, awaited: true, deadline: now + lifetime}
	m.timer = coord.NewTimer(func(time.Duration) { s.pendingIDDue(g, m) })

	c := g.classic
	if c.pendingIDs == nil {
		c.pendingIDs = map[string]*member{}
	}
	c.pendingIDs[id] = m
	c.otherBytes += len(id)
	c.awaitedIDs++

	s.SetTimer(&m.timer, now+min(idWait, lifetime))
}

// joinKnown handles a join with a member id. It returns an error, or answers with done.
func (s *shard) joinKnown(g *group, req *JoinRequest, done func(JoinResult, error)) error {
	c := g.classic
	if req.Instance == nil && s.dropPendingID(c, req.Member) {
		s.addMember(g, req.Member, req, done)
		return nil
	}

	m, err := c.find(req.Member, req.Instance)
	if err != nil {
		return err
	}

	switch c.state {
	case PreparingRebalance:
		s.rejoin(g, m, req, done)
	case CompletingRebalance:
		if m.sameProtocols(req.Protocols) {
			// The member did not get the answer to its last join. Nothing has changed, so it gets
			// the same answer again.
			s.answerJoin(g, m, done)
			return nil
		}
		s.rejoin(g, m, req, done)
	case Stable:
		if c.leader != m.id && m.sameProtocols(req.Protocols) {
			s.answerJoin(g, m, done)
			return nil
		}
		s.rejoin(g, m, req, done) // A leader that joins again wants a new assignment.
	default:
		return ErrUnknownMember
	}
	return nil
}

// dropPendingID removes a member id that was assigned and not used yet. It returns false if there
// is no such id.
func (s *shard) dropPendingID(c *classicGroup, id string) bool {
	p := c.pendingIDs[id]
	if p == nil {
		return false
	}

	s.StopTimer(&p.timer)
	c.stopAwaiting(p)
	delete(c.pendingIDs, id)
	c.otherBytes -= len(id)
	return true
}

// stopAwaiting stops rebalances from waiting for a pending member, which has an id but has not joined.
func (c *classicGroup) stopAwaiting(m *member) {
	if m.awaited {
		m.awaited = false
		c.awaitedIDs--
	}
}

// answerJoin answers a join with the current generation, once that generation is committed.
func (s *shard) answerJoin(g *group, m *member, done func(JoinResult, error)) {
	c := g.classic
	r := c.result(m)
	s.renewSession(m)

	if c.unwrittenJoins == 0 {
		s.Reply(func() { done(r, nil) })
		return
	}
	c.onJoinsWritten = append(c.onJoinsWritten, func(err error) {
		s.Reply(func() { done(r, err) })
	})
}

// result returns the description of the current generation that a member gets. If the leader is a restarted static
// member whose new member id is not committed yet, the other members get its earlier id.
func (c *classicGroup) result(m *member) JoinResult {
	r := JoinResult{
		Generation:   c.generation,
		ProtocolType: c.protocolType,
		Protocol:     c.protocol,
		Leader:       c.leader,
		Member:       m.id,
	}

	leader := c.members[c.leader]
	leaderIDUnwritten := leader != nil && leader.written != nil
	if leaderIDUnwritten && c.unwrittenJoins == 0 && c.state == Stable {
		r.Leader = leader.written.id
	}

	if m.id == c.leader && c.state != Stable {
		r.Members = c.joinedMembers()
	}
	return r
}

// joinedMembers returns the list of members that a leader gets.
func (c *classicGroup) joinedMembers() []JoinedMember {
	out := make([]JoinedMember, 0, len(c.order))
	for _, o := range c.order {
		out = append(out, JoinedMember{ID: o.id, Instance: o.instance, Metadata: o.metadata(c.protocol)})
	}
	return out
}

// addMember adds a new member. This begins a rebalance, if none is in progress.
func (s *shard) addMember(g *group, id string, req *JoinRequest, done func(JoinResult, error)) {
	c := g.classic
	m := &member{
		instance: req.Instance,
		isNew:    true,
		joined:   s.coordinator.Now(),
		incarnation: incarnation{
			id:               id,
			clientID:         req.ClientID,
			clientHost:       req.ClientHost,
			sessionTimeout:   req.SessionTimeout,
			rebalanceTimeout: req.RebalanceTimeout,
			protocols:        req.Protocols,
		},
	}
	m.timer = s.sessionTimer(g, m)

	if len(c.members) == 0 {
		c.protocolType = req.ProtocolType
	}
	c.add(m)
	if c.leader == "" {
		c.leader = id
	}
	if c.state == PreparingRebalance && c.initial {
		c.newcomers = true
	}

	s.waitForGeneration(c, m, done)
	m.deadline = s.coordinator.Now() + newMemberTimeout
	s.SetTimer(&m.timer, m.deadline)
	s.rebalance(g, causedBy(m, adminapi.MemberJoined, req.Reason))
}

// rejoin lets a member join the next generation.
func (s *shard) rejoin(g *group, m *member, req *JoinRequest, done func(JoinResult, error)) {
	s.updateMember(g, m, req)
	s.waitForGeneration(g.classic, m, done)
	s.rebalance(g, causedBy(m, adminapi.MemberRejoined, req.Reason))
}

// updateMember updates a member from its join request.
func (s *shard) updateMember(g *group, m *member, req *JoinRequest) {
	c := g.classic
	c.count(m.protocols, -1)
	m.protocols = req.Protocols
	c.count(m.protocols, 1)

	m.sessionTimeout = req.SessionTimeout
	m.rebalanceTimeout = req.RebalanceTimeout
	if req.ClientID != "" {
		m.clientID = req.ClientID
		m.clientHost = req.ClientHost
	}
	c.recount(m)
}

// waitForGeneration keeps done until the next generation begins. If an earlier join of the member still waits, the
// client has abandoned that request, which now gets an error.
func (s *shard) waitForGeneration(c *classicGroup, m *member, done func(JoinResult, error)) {
	s.failJoin(c, m, ErrRebalanceInProgress)
	m.onJoin = done
	c.joining++
}

// failJoin answers a member's join with an error, if one waits.
func (s *shard) failJoin(c *classicGroup, m *member, err error) {
	if done := m.onJoin; done != nil {
		m.onJoin = nil
		c.joining--
		id := m.id
		s.Reply(func() { done(JoinResult{Member: id, Generation: -1}, err) })
	}
}

// failSync answers a member's sync with an error, if one waits.
func (s *shard) failSync(m *member, err error) {
	if done := m.onSync; done != nil {
		m.onSync = nil
		s.Reply(func() { done(SyncResult{}, err) })
	}
}

// failSyncAndRenew is failSync for a member that stays in the group. A member sends no heartbeats
// while its sync waits, so its session is renewed.
func (s *shard) failSyncAndRenew(m *member, err error) {
	if m.onSync != nil {
		s.renewSession(m)
	}
	s.failSync(m, err)
}

// writeGroup writes the group's generation and members. The callback then gets the outcome, with the shard's lock held.
// If the partition was unloaded meanwhile, dropped is called instead, without the lock. See coord.Shard.Append.
func (s *shard) writeGroup(g *group, then, dropped func(error)) {
	s.Append([]coord.Record{g.classic.record(g.id)}, func(_ int64, err error) {
		if err != nil {
			err = coord.ClientError(err, ErrGroupTooLarge)
			s.log.Warn("a group's metadata could not be written",
				"group", g.id, "generation", g.classic.generation, "error", err)
		}
		then(err)
		s.updateMemory(g)
	}, func(err error) { s.Reply(func() { dropped(err) }) })
}
