package group

import (
	"bytes"
	"errors"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/coord/group/rebalances"
)

// SyncRequest requests a member's assignment. The leader's request has the assignments of all
// members.
type SyncRequest struct {
	Group      string
	Generation int32
	Member     string
	Instance   *string
	// ProtocolType and Protocol must be those of the group, if they are set (v5).
	ProtocolType, Protocol *string
	Assignments            []Assignment
}

// Assignment is the assignment of a member. The coordinator does not interpret Data.
type Assignment struct {
	Member string
	Data   []byte
}

// SyncResult has a member's assignment.
type SyncResult struct {
	ProtocolType, Protocol string
	Assignment             []byte
}

// Sync returns a member's assignment, once the leader has sent the assignments and they are
// committed.
func (c *Coordinator) Sync(req SyncRequest, done func(SyncResult, error)) {
	if req.Group == "" {
		done(SyncResult{}, ErrInvalidGroupID)
		return
	}
	ask(c, req.Group, done, func(s *shard, done func(SyncResult, error)) {
		if err := s.syncGroup(&req, done); err != nil {
			s.Reply(func() { done(SyncResult{}, err) })
		}
	})
}

// syncGroup handles a sync. It returns an error, or answers with done.
func (s *shard) syncGroup(req *SyncRequest, done func(SyncResult, error)) error {
	if g, err := s.find(req.Group); err == nil && g.consumer != nil {
		return s.syncConsumer(g, req, done)
	}

	g, m, err := s.findMember(req.Group, req.Member, req.Instance)
	if err != nil {
		return err
	}

	c := g.classic
	switch {
	case !c.isCurrent(m, req.Generation):
		return ErrIllegalGeneration
	case m.consumerEpoch > 0: // The consumer group may have told the member another protocol.
		return ErrRebalanceInProgress
	case req.ProtocolType != nil && *req.ProtocolType != c.protocolType,
		req.Protocol != nil && *req.Protocol != c.protocol:
		return ErrInconsistentProtocol
	}

	switch c.state {
	case PreparingRebalance:
		return ErrRebalanceInProgress
	case CompletingRebalance:
		if m.id == c.leader && !c.assigned && !c.assignmentsFit(s, req.Assignments) {
			return s.noMemory(g.id, "no memory for a group's assignments")
		}

		s.failSync(m, ErrRebalanceInProgress) // If an earlier sync still waits, the client has abandoned it.
		m.onSync = done
		m.synced = true
		s.renewSession(m)

		if m.id == c.leader && !c.assigned { // A repeated sync of the leader only waits for the outcome of the first.
			s.assign(g, req.Assignments)
		}
	case Stable:
		m.synced = true
		s.renewSession(m)
		r := SyncResult{c.protocolType, c.protocol, m.assignment}
		s.Reply(func() { done(r, nil) })
	default:
		return ErrUnknownMember
	}

	s.stopSyncTimerIfAllSynced(c)
	return nil
}

// stopSyncTimerIfAllSynced stops syncTimer if all members have requested their assignments.
func (s *shard) stopSyncTimerIfAllSynced(c *classicGroup) {
	for _, m := range c.order {
		if !m.synced {
			return
		}
	}
	s.StopTimer(&c.syncTimer)
}

// assign writes the leader's assignments, and then answers the waiting syncs.
func (s *shard) assign(g *group, assignments []Assignment) {
	c := g.classic
	c.assigned = true
	for _, m := range c.order {
		m.assignment = nil // A member that the leader leaves out gets nothing.
		m.previousAssignment = nil
		c.recount(m)
	}
	for _, a := range assignments {
		if m := c.members[a.Member]; m != nil {
			m.assignment = bytes.Clone(a.Data)
			c.recount(m)
		}
	}

	generation := c.generation
	s.writeGroup(g, func(err error) {
		if c.state != CompletingRebalance || c.generation != generation {
			return // The rebalance that began meanwhile has answered the syncs.
		}

		if err != nil {
			for _, m := range c.order {
				m.assignment = nil
				s.failSyncAndRenew(m, err)
			}
			s.rebalance(g, forced("the assignment could not be written"))
			return
		}

		c.setState(Stable, c.since)
		for _, m := range c.order {
			if done := m.onSync; done != nil {
				m.onSync = nil
				s.renewSession(m)
				r := SyncResult{c.protocolType, c.protocol, m.assignment}
				s.Reply(func() { done(r, nil) })
			}
		}
	}, func(error) {}) // failWaiting has answered the syncs.
}

// findMember returns a group and one of its members.
func (s *shard) findMember(id, memberID string, instance *string) (*group, *member, error) {
	g, err := s.find(id)
	if errors.Is(err, ErrGroupNotFound) {
		return nil, nil, ErrUnknownMember
	}
	if err != nil {
		return nil, nil, err
	}

	m, err := g.classic.find(memberID, instance)
	return g, m, err
}

// HeartbeatRequest is a heartbeat of a member.
type HeartbeatRequest struct {
	Group      string
	Generation int32
	Member     string
	Instance   *string
}

// Heartbeat renews a member's session. ErrRebalanceInProgress tells the member to join again.
func (c *Coordinator) Heartbeat(req HeartbeatRequest, done func(error)) {
	if req.Group == "" {
		done(ErrInvalidGroupID)
		return
	}

	askError(c, req.Group, c.heartbeatAge(), func(err error) {
		if errors.Is(err, ErrLoading) {
			err = nil // Once the group is loaded, the member has a full new session.
		}
		done(err)
	}, func(s *shard, done func(error)) {
		if g, err := s.find(req.Group); err == nil && g.consumer != nil {
			s.heartbeatConsumer(g, &req, done)
			return
		}
		err := s.heartbeat(&req)
		s.Reply(func() { done(err) })
	})
}

// heartbeat handles the heartbeat of a classic group's member, and returns the error for the response.
func (s *shard) heartbeat(req *HeartbeatRequest) error {
	g, m, err := s.findMember(req.Group, req.Member, req.Instance)
	switch {
	case err != nil:
		return err
	case !g.classic.isCurrent(m, req.Generation):
		return ErrIllegalGeneration
	case g.classic.state == PreparingRebalance:
		s.renewSession(m)
		return ErrRebalanceInProgress
	case g.classic.state == Empty:
		return ErrUnknownMember
	}

	s.renewSession(m)
	return nil
}

// LeaveMember identifies a member that leaves. A static member may be identified by its instance id
// alone.
type LeaveMember struct {
	Member   string
	Instance *string
	Reason   string // the client's explanation (KIP-800)
	// Found, if not nil, is called with the client id and the address of the member that Member names, if there is one.
	Found func(clientID, clientHost string)
}

// reportClients calls Found for the members of a request.
func (g *group) reportClients(members []LeaveMember) {
	for _, l := range members {
		if l.Found == nil {
			continue
		}

		if g.consumer != nil {
			if m := g.consumer.state.Identity(l.Member); m.Version != nil {
				l.Found(m.ClientID, m.ClientHost)
			}
		} else if m := g.classic.members[l.Member]; m != nil {
			l.Found(m.clientID, m.clientHost)
		}
	}
}

// Leave removes members from a group. done gets an error for the request, or one for each member.
func (c *Coordinator) Leave(id string, members []LeaveMember, done func(each []error, err error)) {
	if id == "" {
		done(nil, ErrInvalidGroupID)
		return
	}

	ask(c, id, done, func(s *shard, done func([]error, error)) {
		each := make([]error, len(members))
		g, err := s.find(id)
		if err == nil {
			g.reportClients(members)
		}

		switch {
		case errors.Is(err, ErrGroupNotFound):
			for i := range each {
				each[i] = ErrUnknownMember
			}
		case err != nil:
			s.Reply(func() { done(nil, err) })
			return
		case g.consumer != nil:
			s.leaveConsumer(g, members, done)
			return
		default:
			s.leaveGroup(g, members, each)
		}
		s.Reply(func() { done(each, nil) })
	})
}

// leaveGroup removes members from a classic group, and stores the outcome for members[i] in each[i].
func (s *shard) leaveGroup(g *group, members []LeaveMember, each []error) {
	c := g.classic
	left := false
	idDropped := false
	var cause rebalances.Event

	for i, l := range members {
		if l.Instance == nil && s.dropPendingID(c, l.Member) {
			idDropped = true
			continue
		}

		m, err := c.find(l.Member, l.Instance)
		if l.Member == "" && l.Instance != nil && c.instances[*l.Instance] != nil {
			// An administrator removes the member that has this instance id now.
			m = c.instances[*l.Instance]
			err = nil
		}
		each[i] = err
		if err == nil {
			s.removeMember(g, m, ErrUnknownMember)
			left = true
			cause = causedBy(m, adminapi.MemberLeft, l.Reason)
		}
	}

	switch {
	case left:
		c.updateOrder()
		s.rebalance(g, cause)
	case idDropped:
		s.completeJoinIfReady(g)
	}
	s.discardUnused(g)
}

// checkClassicCommit returns nil if the sender of a commit may commit offsets of a classic group.
// It renews the session of a member.
func (s *shard) checkClassicCommit(g *group, req *CommitRequest) error {
	c := g.classic
	if req.Generation < 0 && c.state == Empty {
		return nil // The sender is an administrator, or a consumer that does not use membership.
	}
	if req.Generation < 0 && req.Member == "" && req.Instance == nil {
		return ErrUnknownMember
	}

	m, err := c.find(req.Member, req.Instance)
	switch {
	case err != nil:
		return err
	case !c.isCurrent(m, req.Generation):
		return ErrIllegalGeneration
	case c.state == CompletingRebalance:
		s.renewSession(m)
		return ErrRebalanceInProgress
	}

	s.renewSession(m)
	return nil
}
