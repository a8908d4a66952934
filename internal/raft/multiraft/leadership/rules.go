package leadership

import (
	"math/bits"
	"math/rand/v2"
)

// Start decides whether a replica that has just been opened campaigns at once.
func (s *State) Start(o *Observation) Decision {
	if s.onlyVoter(o) || s.campaignUntil > 0 && !s.shouldNotLead(o) {
		return Decision{Do: Campaign}
	}
	return Decision{}
}

// Tick decides whether raft gets a tick of the replica's clock. Unless the answer is Sleep,
// AfterTick follows with a new observation.
func (s *State) Tick(o *Observation) Decision {
	if s.silent++; o.Leads {
		s.silent = 0
	} else {
		s.majorityAt = o.Now // A new leader has just had the votes of a majority.
	}
	s.watchDegradedLeader(o)
	do := s.idle(o)
	switch {
	case do == Sleep:
	case s.abstains(o):
		do |= s.forgetSilentLeader(o) | s.lastResort(o)
	case s.waitsForLeader(o):
		do |= s.forgetSilentLeader(o)
	case o.Leads:
		do |= s.keepFollowers(o) | Tick
	case s.waitsForVotes(o):
	default:
		do |= Tick
	}
	return Decision{Do: do}
}

// AfterTick decides on the actions that are retried until they succeed, such as transfers and
// campaigns.
func (s *State) AfterTick(o *Observation) Decision {
	if o.Now > s.wanted.until || !o.Leads {
		s.wanted = wantedTransfer{}
	}
	switch {
	case o.Leads:
		return s.transferLeadership(o)
	case o.Leader != 0 && o.Health != Eligible && o.Now%ReportTicks == 0:
		return Decision{Do: ReportIneligible}
	case s.deposes(o):
		s.deposeFrom = o.Now + deposeInterval*s.election
		return Decision{Do: Depose}
	case o.Leader == 0 && s.campaignIsDue(o):
		return Decision{Do: Campaign}
	}
	return Decision{}
}

// LeaderGone decides what a replica does when a node has died, or the replica on that node has stopped leading. If the
// leader was on that node, its followers forget it. The remaining voters then campaign one after another, in the order
// of their ids. The first voter alone is not enough: if it has just restarted, it does not know the leader, and does
// not react.
func (s *State) LeaderGone(o *Observation, node int32) Decision {
	if on, known := o.NodeOf(o.Leader); o.Leads || !known || on != node {
		return Decision{}
	}
	s.heardTerm = 0
	if !o.stays(s.self) || s.abstains(o) {
		return Decision{Do: ForgetLeader}
	}
	var before uint64
	for _, id := range o.Voters {
		if on, known := o.NodeOf(id); known && on != node && id < s.self {
			before++
		}
	}
	// The others grant no pre-vote until they have noticed the death too. So the campaign is
	// repeated for a while.
	s.campaignFrom = o.Now + SuccessionTicks*before
	s.campaignUntil = s.campaignFrom + s.election
	if before > 0 {
		s.deferTerm = o.Term
		return Decision{Do: ForgetLeader}
	}
	return Decision{Do: ForgetLeader | Campaign}
}

// Accepts reports whether the replica accepts a leadership transfer from the replica from. An ineligible replica
// accepts only if that leader is leaving the group, because the leader has then found no eligible successor.
func (s *State) Accepts(o *Observation, from uint64) bool { return !s.abstains(o) || !o.stays(from) }

func (s *State) onlyVoter(o *Observation) bool {
	return len(o.Voters) == 1 && o.Voters[0] == s.self && !o.Joint
}

// abstains says whether the replica must not become a candidate at the moment.
func (s *State) abstains(o *Observation) bool {
	return s.shouldNotLead(o) && !o.Leads && !s.onlyVoter(o)
}

// waitsForLeader says whether the replica's silent leader counts as slow.
func (s *State) waitsForLeader(o *Observation) bool {
	late := s.silent >= s.election && s.silent < Leniency*s.election
	stillLeads := s.heardTerm != 0 && s.heardTerm == o.Term
	return late && stillLeads && o.Nodes[s.heardNode] == Alive && o.Role == Follower
}

// forgetSilentLeader makes a follower forget its leader after an election timeout of silence. It is needed while the
// raft library gets no ticks: the library would never notice the silence, and would deny other candidates its vote.
func (s *State) forgetSilentLeader(o *Observation) Action {
	if s.silent == s.election && o.Role == Follower {
		return ForgetLeader
	}
	return Nothing
}

// lastResort has an ineligible replica campaign once in each election timeout, after a long time
// without a leader. The replica picks a random tick in each timeout. With fixed ticks, two replicas
// could split the votes in every election.
func (s *State) lastResort(o *Observation) Action {
	campaignDelay := uint64(DamagedCampaignDelay)
	if o.Health != Damaged {
		campaignDelay = IneligibleCampaignDelay
	}
	round := s.silent / s.election
	if round >= campaignDelay && s.silent%s.election == rand.NewPCG(s.spread, round).Uint64()%s.election {
		return Campaign
	}
	return Nothing
}

// campaignIsDue is true at every second tick between campaignFrom and campaignUntil. Campaigns are repeated because the
// first may have been too early: the other replicas may not exist yet, or may still follow their dead leader. A
// candidate has won the pre-vote and waits for votes, which another campaign would invalidate.
func (s *State) campaignIsDue(o *Observation) bool {
	due := o.Now >= s.campaignFrom && o.Now < s.campaignUntil && (o.Now-s.campaignFrom)%2 == 0
	return due && !s.abstains(o) && o.Role != Candidate
}

// keepFollowers prevents a leader from stepping down if a majority has responded recently. Raft
// checks once in each election timeout whether a majority is active, and steps down otherwise.
func (s *State) keepFollowers(o *Observation) Action {
	if o.Now%((s.election+1)/2) != 0 {
		return Nothing
	}
	answered := bits.OnesCount64(s.answered)
	if s.answered = 0; answered >= len(o.Voters)/2 {
		s.majorityAt = o.Now
		return Nothing
	}
	if o.Now-s.majorityAt >= Leniency*s.election {
		return Nothing
	}
	s.keptAt = o.Now
	return KeepFollowers
}

// Keeps reports whether keepFollowers has marked silent followers as active within the last election timeout.
// Progress.Active is then no proof that a follower responds.
func (s *State) Keeps(now uint64) bool { return s.keptAt > 0 && now-s.keptAt <= s.election }
