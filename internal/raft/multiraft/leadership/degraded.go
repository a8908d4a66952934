package leadership

import "slices"

// NodeHealth lists the nodes that the cluster considers degraded (gray failure) and healthy. A node
// that is down is in neither list.
type NodeHealth struct {
	Degraded, Healthy []int32
	// Faster lists the nodes that are doing much better while this node's disk is stalled. Otherwise it is empty.
	Faster []int32
}

// deposeInterval is the least time between two attempts of a follower to depose a degraded leader,
// in election timeouts. A degraded replica is elected again if no other can be, and must then be
// left to serve.
const deposeInterval = 30

// sidelined says whether a replica is on a degraded node, and the voters on healthy nodes are a
// majority without it.
func (o *Observation) sidelined(replica uint64) bool {
	return len(o.Degraded) > 0 && o.isOn(replica, o.Degraded) && o.majorityOn(o.Healthy)
}

// majorityOn says whether a majority of the voters is on these nodes.
func (o *Observation) majorityOn(nodes []int32) bool {
	voters := 0
	for _, id := range o.Voters {
		if o.isOn(id, nodes) {
			voters++
		}
	}
	return voters > len(o.Voters)/2
}

func (o *Observation) isOn(replica uint64, nodes []int32) bool {
	node, _ := o.NodeOf(replica)
	return slices.Contains(nodes, node)
}

// shouldNotLead says whether this replica is ineligible, sidelined or outpaced.
func (s *State) shouldNotLead(o *Observation) bool {
	return o.Health != Eligible || o.sidelined(s.self) || o.Outpaced()
}

// passesOver reports whether another replica is ineligible or sidelined, as far as this leader
// knows. An outpaced leader also passes over those that are no faster.
func (s *State) passesOver(o *Observation, replica uint64) bool {
	return s.Ineligible(replica, o.Now) || o.sidelined(replica) || o.Outpaced() && !o.isOn(replica, o.Faster)
}

// watchDegradedLeader counts the ticks for which the leader has been sidelined.
func (s *State) watchDegradedLeader(o *Observation) {
	if o.sidelined(o.Leader) {
		s.degradedLeader++
		return
	}
	if s.degradedLeader >= s.election-SuccessionTicks && o.Leader == 0 && o.Role == Follower {
		// Another follower has deposed the leader, but loses the election if this replica has the longer log. So this
		// replica prepares to campaign too.
		s.campaignFrom = o.Now + SuccessionTicks
		s.campaignUntil = s.campaignFrom + s.election
	}
	s.degradedLeader = 0
}

// deposes says whether this follower takes the leadership from a sidelined leader now. That leader has had an election
// timeout to transfer leadership. The transfer fails if its entries reach no follower, although its heartbeats do. The
// healthy voters try in the order of their ids.
func (s *State) deposes(o *Observation) bool {
	if s.degradedLeader < s.election || o.Now < s.deposeFrom || s.shouldNotLead(o) || !o.stays(s.self) {
		return false
	}
	turn := s.election
	for _, id := range o.Voters {
		if id < s.self && o.isOn(id, o.Healthy) {
			turn += SuccessionTicks
		}
	}
	return s.degradedLeader >= turn
}
