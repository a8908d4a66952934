package leadership

import "slices"

// anyNode leaves the choice of the follower to takesOverBefore.
const anyNode int32 = -1

// TransferAsked decides about a request to transfer the leadership to the replica on a node.
//
// If there is no suitable successor now, AfterTick retries for an election timeout. The lack may be brief: once in each
// timeout raft marks all followers as inactive until they answer again, and a node may have just started.
func (s *State) TransferAsked(o *Observation, node int32, why Reason) Decision {
	d := s.transfer(o, node, why)
	if o.Leads && d.Do == Nothing {
		s.wanted = wantedTransfer{node: node, why: why, until: o.Now + s.election}
	}
	return d
}

// HealthChanged is called when the replica has become eligible or ineligible to lead. An ineligible leader tries to
// transfer its leadership.
func (s *State) HealthChanged(o *Observation) Decision {
	s.silent, s.yieldedAt = 0, 0
	if o.Health != Eligible && o.Leads {
		return s.yield(o)
	}
	return Decision{}
}

// transferLeadership is AfterTick for a leader. A transfer that was asked for comes first.
func (s *State) transferLeadership(o *Observation) (d Decision) {
	switch {
	case o.Outpaced():
		d = s.leaveStalledDisk(o)
	case o.Now > s.yieldedAt+yieldInterval*s.election || s.degradedLeader == 1:
		d = s.yield(o)
	}
	if s.wanted.until > 0 {
		if asked := s.transfer(o, s.wanted.node, s.wanted.why); asked.Do != Nothing {
			s.wanted, d = wantedTransfer{}, asked
		}
	}
	return d
}

// yield transfers the leadership of an ineligible or sidelined replica if an eligible follower keeps up. Otherwise
// the replica goes on leading, because a transfer that fails stops the group's writes for nothing.
func (s *State) yield(o *Observation) Decision {
	var why Reason
	switch {
	case o.Health == Damaged:
		why = Corruption
	case o.Health == NodeIneligible:
		why = Ineligible
	case o.sidelined(s.self):
		why = Degraded
	default:
		return Decision{}
	}
	s.yieldedAt = o.Now
	keepsUp := func(p Progress) bool {
		return !p.Learner && o.stays(p.Replica) && p.Active && p.Replicating && !s.passesOver(o, p.Replica)
	}
	if !slices.ContainsFunc(o.Others, keepsUp) {
		return Decision{}
	}
	return s.transfer(o, anyNode, why)
}

// transfer chooses the successor: the best active voter on the given node, or on any node with anyNode. A tie goes to
// Observation.Successor, or else to the lowest id. An ineligible or sidelined voter is chosen only if its node was named
// and this leader is leaving the group.
func (s *State) transfer(o *Observation, node int32, why Reason) (d Decision) {
	var best Progress
	for _, p := range o.Others {
		on, known := o.NodeOf(p.Replica)
		switch {
		case p.Learner || !p.Active || !o.stays(p.Replica):
		case !known || node != anyNode && on != node:
		case s.passesOver(o, p.Replica) && (on != node || o.stays(s.self)):
		case d.Do == Nothing || o.takesOverBefore(p, best):
			d = Decision{Do: Transfer, To: p.Replica, Why: why}
			best = p
		}
	}
	return d
}

// takesOverBefore reports whether follower a is a better target for a leadership transfer than b. Raft notices a dead
// follower only after an election timeout, so those on connected nodes come first. Among them the longest log wins,
// because writes pause until the target has caught up, and a follower that is behind may have just stalled.
func (o *Observation) takesOverBefore(a, b Progress) bool {
	aDown := o.StateOf(a.Replica) == Down
	bDown := o.StateOf(b.Replica) == Down
	switch {
	case aDown != bDown:
		return bDown
	case a.Match != b.Match:
		return a.Match > b.Match
	}
	return a.Replica == o.Successor
}
