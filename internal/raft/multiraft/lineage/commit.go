package lineage

import "go.etcd.io/raft/v3/raftpb"

// A replica can be the only one that knows that it has left the Raft group: the others may lose the
// new commit index in a power cut. Then they still need its vote. It refuses the vote if its log is
// longer than theirs, and does not stand for election itself. So it adds its commit index to each
// refusal (TellCommit). The candidate has the committed entry, because every log that can be
// elected has it, and applies the membership change (Learn).

// TellCommit adds the commit index and the term of its entry to the refused votes of a replica that is no voter.
func (c *Checker) TellCommit(responses []*raftpb.Message, commit uint64) {
	for _, m := range responses {
		if !isRefusal(m) {
			continue
		}
		if term, ok := c.termOf(commit); ok {
			m.Index = new(commit)
			m.LogTerm = new(term)
		}
	}
}

func isRefusal(m *raftpb.Message) bool {
	return m.GetReject() && (m.GetType() == raftpb.MsgVoteResp || m.GetType() == raftpb.MsgPreVoteResp)
}

// The replica with the longest log can also be the only one that does not know of a committed change. It refuses its
// vote, and can't be elected itself: it believes that it is a learner, or asks for the votes of a joint configuration
// that has ended. So a request for a pre-vote names the candidate's commit index (OfferCommit), and such a replica
// adopts that index (Learn).

// OfferCommit adds the commit index to a request for a pre-vote, and the term of its entry as the RejectHint. A corrupt
// log refuses writes before the replica is fenced, so it may still have an entry that the committed one has replaced.
func (c *Checker) OfferCommit(m *raftpb.Message, commit uint64) {
	if m.GetType() != raftpb.MsgPreVote || c.log.Damage() != nil {
		return
	}
	if term, ok := c.termOf(commit); ok {
		m.Commit = new(commit)
		m.RejectHint = new(term)
	}
}

// Standing is a replica's place in its group.
type Standing struct {
	Commit                  uint64
	Votes, Joint, HasLeader bool
}

// Commit is an entry that another replica knows to be committed.
type Commit struct {
	Index, Term uint64
	// SenderTerm is the term that the other replica is in. This one must move on to it, because the leader of an
	// earlier term may lack the entry.
	SenderTerm uint64
}

// Learn returns the entry that m names as committed, if the log has it and the replica should commit it now.
//
// A refusal counts while there is no leader. A request for a pre-vote counts if this replica is no voter, or is in a
// joint configuration and has no leader. For other voters it does not, because it would end their own campaigns. A
// learner does not wait until it has no leader: it has no election timeout at which to forget a silent leader.
func (c *Checker) Learn(m *raftpb.Message, s Standing) (commit Commit, ok bool) {
	switch {
	case isRefusal(m) && !s.HasLeader:
		commit = Commit{Index: m.GetIndex(), Term: m.GetLogTerm(), SenderTerm: m.GetTerm()}
	case m.GetType() == raftpb.MsgPreVote && (!s.Votes || s.Joint && !s.HasLeader):
		// A pre-vote carries the candidate's next term.
		commit = Commit{Index: m.GetCommit(), Term: m.GetRejectHint(), SenderTerm: m.GetTerm() - 1}
	}
	if commit.Index <= s.Commit {
		return Commit{}, false
	}

	own, known := c.termOf(commit.Index)
	return commit, known && own == commit.Term
}

// termOf returns the term of an entry. As for raft, index 0 has none once the log has entries.
func (c *Checker) termOf(index uint64) (term uint64, ok bool) {
	if index == 0 && c.log.LastIndex() > 0 {
		return 0, false
	}

	term, err := c.log.Term(index)
	return term, err == nil
}
