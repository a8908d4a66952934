package leadership

// waitsFor reports whether another voter campaigns before this replica when their leader has failed. The voters must
// agree on that order, or they split the vote. Observation.Successor is the first, unless it is known that it won't
// campaign. The others follow in the order of their ids.
func (s *State) waitsFor(o *Observation, voter uint64) bool {
	first := o.Successor
	down := first != s.self && o.StateOf(first) == Down
	if down || !o.stays(first) || o.sidelined(first) {
		return voter < s.self
	}
	return s.self != first && (voter == first || voter < s.self)
}

// takesOverBefore reports whether follower a is a better target for a leadership transfer than b. Raft notices a dead
// follower only after an election timeout, so those on connected nodes come first. Among them it is
// Observation.Successor if that keeps up, and otherwise the one with the longest log.
func (s *State) takesOverBefore(o *Observation, a, b Progress, why Reason) bool {
	aDown := o.StateOf(a.Replica) == Down
	bDown := o.StateOf(b.Replica) == Down
	switch {
	case aDown != bDown:
		return bDown
	case a.Replica == o.Successor:
		return a.Match >= b.Match || s.isCloseBehind(a, why)
	case b.Replica == o.Successor:
		return a.Match > b.Match && !s.isCloseBehind(b, why)
	}
	return a.Match > b.Match
}

// isCloseBehind reports whether a follower lacks only entries of the last two ticks. Writes pause until it has them.
// That is too long after a disk stall, because the clients have waited already.
func (s *State) isCloseBehind(p Progress, why Reason) bool {
	return why != DiskStall && p.Replicating && p.Match >= s.earlierIndex
}
