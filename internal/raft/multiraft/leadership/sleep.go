package leadership

// idle has a leader put its group to sleep after an election timeout without work. A follower that
// has heard nothing for half of that time wakes its leader, which may be asleep.
func (s *State) idle(o *Observation) Action {
	if o.NeverSleeps {
		return Nothing
	}
	if o.LastIndex != s.lastIndex || o.Busy || o.Outpaced() || o.Health != Eligible || s.NeedsTicks(o.Now) {
		s.lastIndex, s.idleSince = o.LastIndex, o.Now
	}
	switch {
	case !o.Leads:
		if s.silent == (s.election+1)/2 && o.StateOf(o.Leader) == Alive {
			return WakeLeader
		}
	case o.Serves && o.Now-s.idleSince >= s.election:
		if s.allHave(o) {
			return Sleep
		}
		s.idleSince += 3 // retries in three ticks, out of phase with raft's own check of the followers
	}
	return Nothing
}

// allHave says whether a majority, and every replica on a connected node, has the whole log. A node that is down is
// ignored, because the leader wakes when that node reconnects. But raft must first have marked the node's replica as
// inactive. Raft does so only while it gets ticks, and membership changes rely on knowing which replicas are active.
func (s *State) allHave(o *Observation) bool {
	if o.Joint || o.Transferring || s.Keeps(o.Now) {
		return false
	}
	voters := 0
	if o.stays(s.self) {
		voters++
	}
	for _, p := range o.Others {
		node, known := o.NodeOf(p.Replica)
		if known && o.Nodes[node] == Down && !p.Active {
			continue
		}
		// A node without pulses is silent, or runs a release that does not know of sleeping.
		if o.Nodes[node] != Alive || p.Match != o.LastIndex || !p.Active || !p.Replicating {
			return false
		}
		if !p.Learner {
			voters++
		}
	}
	return voters > len(o.Voters)/2
}
