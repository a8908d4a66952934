package caching

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"
)

// UncleanAfter is for how many election timeouts a candidate with doubtful votes waits for the
// other voters. Then it warns, and goes on without them if the Cacher allows that.
const UncleanAfter = 10

// Election has the votes, or the pre-votes, that this replica was granted in one term.
type Election struct {
	term uint64

	// Invariant: each has a voter at most once, and the voters of doubtful are in granted.
	granted  []uint64
	doubtful []*raftpb.Message

	counted bool // the doubtful votes were passed to raft
}

// IsVote says whether m answers a request for a vote or a pre-vote.
func IsVote(m *raftpb.Message) bool {
	return m.GetType() == raftpb.MsgVoteResp || m.GetType() == raftpb.MsgPreVoteResp
}

// IsRefused says whether a vote is really refused, and not just sent as a rejection (Tell).
func IsRefused(vote *raftpb.Message) bool { return vote.GetReject() && vote.GetRejectHint() == 0 }

// Granted records a vote that is not refused. term is the candidate's, and lastTerm that of its last entry. It returns
// the vote's election, or nil if the vote is outdated. certain is the vote to give to raft, or nil if it is doubtful.
func (s *State) Granted(m *raftpb.Message, term, lastTerm uint64) (e *Election, certain *raftpb.Message) {
	e = &s.votes
	if m.GetType() == raftpb.MsgPreVoteResp {
		e = &s.preVotes
	}

	// A vote for a term beyond the next one responds to a request from before a power failure, in which this replica
	// lost its latest term. That vote must not displace the ballots of the present election.
	if m.GetTerm() < e.term || m.GetTerm() > term+1 {
		return nil, nil
	}
	if m.GetTerm() > e.term {
		*e = Election{term: m.GetTerm()}
	}

	if !slices.Contains(e.granted, m.GetFrom()) {
		e.granted = append(e.granted, m.GetFrom())
	}
	e.doubtful = slices.DeleteFunc(e.doubtful, func(d *raftpb.Message) bool { return d.GetFrom() == m.GetFrom() })

	vote := &raftpb.Message{Type: m.Type, From: m.From, To: m.To, Term: m.Term} // as it was granted
	if forgot := m.GetRejectHint(); forgot != 0 && lastTerm <= forgot {
		e.doubtful = append(e.doubtful, vote)
		return e, nil
	}
	return e, vote
}

// Doubtful returns the doubtful votes of an election that is still open, if they count now. Once in a long wait, it
// returns the nodes of the absent voters instead, of which the operator must be warned.
func (s *State) Doubtful(e *Election, conf *raftpb.ConfState, now uint64) (votes []*raftpb.Message, warnOf []int32) {
	if len(e.doubtful) == 0 {
		return nil, nil
	}

	absent := s.absentNodes(e, conf)
	if len(absent) == 0 {
		e.counted = true
		return e.doubtful, nil
	}

	if s.waitingSince == 0 {
		s.waitingSince = now + 1
		s.waiting.Store(true)
	}
	switch {
	case now < s.waitingSince+UncleanAfter*s.cfg.ElectionTicks:
	case s.cfg.Cacher != nil && s.cfg.Cacher.UncleanElections():
		e.counted = true
		return e.doubtful, nil
	case !s.warned:
		s.warned = true
		return nil, absent
	}
	return nil, nil
}

// absentNodes returns the nodes of the voters that have not granted their votes.
func (s *State) absentNodes(e *Election, conf *raftpb.ConfState) (absent []int32) {
	for _, id := range slices.Concat(conf.GetVoters(), conf.GetVotersOutgoing()) {
		node, _ := s.cfg.Roster.NodeOf(id)
		if !slices.Contains(e.granted, id) && !slices.Contains(absent, node) {
			absent = append(absent, node)
		}
	}
	return absent
}

// Won says that the last vote of an election has made this replica the leader.
func (s *State) Won(e *Election, conf *raftpb.ConfState) {
	voters := len(conf.GetVoters())
	mayLackEntries := len(e.granted) < voters || len(e.doubtful) > voters/2
	if e.counted && mayLackEntries {
		s.lossyTerm = e.term
	}
}

// LeaderReady is called before the replica begins to serve as the leader of term.
func (s *State) LeaderReady(term uint64) {
	if s.cfg.Cacher != nil && s.lossyTerm == term {
		s.cfg.Cacher.MayHaveLost(term)
	}
}

// LeaderKnown ends the wait for voters.
func (s *State) LeaderKnown() {
	s.waitingSince = 0
	s.warned = false
	s.waiting.Store(false)
}

// NeedsAllVotes says whether doubtful votes have lacked a voter since the last leader. Any goroutine may call it.
func (s *State) NeedsAllVotes() bool { return s.waiting.Load() }
