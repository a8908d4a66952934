package succession

import "github.com/chronik-go/chronik/internal/raft/multiraft/followers"

// resignation is the wait of a leader that will step down without a transfer. Its successor may need its vote, and gets
// that only with the whole log.
type resignation struct {
	term, successor uint64
	deadline        uint64 // the tick at which the leader stops waiting for the successor
}

// Resign begins the wait of the leader of term.
func (s *State) Resign(term, successor, deadline uint64) {
	s.resignation = &resignation{term: term, successor: successor, deadline: deadline}
}

// Resigning says whether the leader waits to step down. It proposes no data meanwhile.
func (s *State) Resigning() bool { return s.resignation != nil }

// Leader describes a replica that is Resigning, as raft has it.
type Leader struct {
	Term, LastIndex     uint64
	Leads, Transferring bool
	Unfit               bool // it is corrupt, or its log hangs
}

// Advance ends the wait, and says that the leader steps down, once the successor has the whole log or the deadline has
// passed. It cancels the resignation if that is no longer needed.
func (s *State) Advance(o *followers.Observation, l Leader) (successor uint64, stepsDown bool) {
	r := s.resignation
	if !l.Unfit || !l.Leads || l.Term != r.term || l.Transferring {
		s.resignation = nil
		return 0, false
	}

	follower, known := o.Of(r.successor)
	complete := known && follower.Match >= l.LastIndex
	if o.Now < r.deadline && !complete {
		return 0, false
	}

	s.resignation = nil
	return r.successor, true
}
