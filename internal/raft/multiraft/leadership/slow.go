package leadership

// Outpaced says whether this node's disk is stalled, and the voters on faster nodes are a majority. Without such a
// majority, another leader would commit no sooner.
func (o *Observation) Outpaced() bool { return len(o.Faster) > 0 && o.majorityOn(o.Faster) }

// leaveStalledDisk transfers the leadership of an outpaced leader. Clients are waiting, so it looks for a successor at
// every tick until it has found one.
func (s *State) leaveStalledDisk(o *Observation) Decision {
	if o.Now < s.leaveFrom {
		return Decision{}
	}
	d := s.transfer(o, anyNode, DiskStall)
	if d.Do != Nothing {
		s.leaveFrom = o.Now + yieldInterval*s.election
	}
	return d
}

// electionWrites is how many writes an election waits for in turn: the one ahead of the response to the pre-vote, the
// candidate's term, and the vote.
const electionWrites = 3

// waitsForVotes says whether a replica without a leader skips this tick. That stretches the election timeout, and its
// random part, by the time that an election waits for disks as slow as this node's. Otherwise each campaign would be
// replaced by the next before its votes are durable.
func (s *State) waitsForVotes(o *Observation) bool {
	stretch := 1 + electionWrites*o.WriteTicks/s.election
	return o.Leader == 0 && o.Now%stretch != 0
}
