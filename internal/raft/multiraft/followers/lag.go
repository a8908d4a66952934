package followers

import "slices"

// A leader knows which voters lack records. Kafka's in-sync replicas serve that purpose: tools list them, and an
// operator about to stop a node checks whether the others have everything. A voter lags if it lacks an entry that was
// committed an election timeout ago. A voter that is down lags as soon as it lacks any entry, and keeps lagging after
// its return until it has caught up.

// lag is a leader's state for finding lagging voters.
type lag struct {
	term   uint64  // the leader's term for which the rest holds
	commit uint64  // the commit index at the last check
	at     uint64  // the tick of the next check
	nodes  []int32 // the nodes of the lagging voters as last reported, ascending
}

// dueIndex returns the index that a replica must have in order not to lag at the next check.
func (l *lag) dueIndex(o *Observation) uint64 {
	if l.term != o.Term {
		return o.Commit // this leader has had no tick yet
	}
	return l.commit
}

// LagTick is called at each tick of the leader of term. Once every election timeout, and grace ticks later, it returns
// the index that every replica should have by now.
func (t *Tracker) LagTick(term, commit, now, grace uint64) (index uint64, due bool) {
	next := now + t.cfg.ElectionTicks
	if t.lag.term != term {
		t.lag = lag{term: term, commit: commit, at: next}
		return 0, false
	}
	if now < t.lag.at+grace {
		return 0, false
	}

	index = t.lag.commit
	t.lag.commit = commit
	t.lag.at = next
	return index, true
}

// CheckLag returns the nodes of the voters that lack entries up to index, and whether they have changed since the last
// check.
func (t *Tracker) CheckLag(o *Observation, index uint64) (nodes []int32, changed bool) {
	for _, r := range o.Replicas {
		if r.ID == t.cfg.Self || r.IsLearner || r.Match >= index {
			continue
		}
		if node, ok := t.cfg.Roster.NodeOf(r.ID); ok {
			nodes = append(nodes, node)
		}
	}
	slices.Sort(nodes)

	changed = !slices.Equal(nodes, t.lag.nodes)
	t.lag.nodes = nodes
	return nodes, changed
}

// LaggingVoters returns how many voters lagged at the last check.
func (t *Tracker) LaggingVoters() int { return len(t.lag.nodes) }
