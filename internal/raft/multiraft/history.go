package multiraft

import (
	"bytes"
	"fmt"
	"math"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/storage/wal"
)

// Raft relies on two things: a leader has all committed entries, and index and term identify an entry. The first
// assumption fails if the voters of an election have lost cached entries. Both fail if the voters were restored from
// older disk copies than another replica, because a term can then have two leaders. Raft would not notice, and the
// replicas would differ. So the replica that contradicts its leader is fenced.

// history is the state with which a replica detects such divergence. Only the shard uses it.
type history struct {
	inherited uint64 // the log's last index when the replica was started
	committed uint64 // its commit index then: these entries are on disk, and are never replaced
}

// diverges fences the replica, and returns true, if a leader's message contradicts its log.
func (h *history) diverges(r *Replica, m *raftpb.Message) bool {
	if m.GetTerm() < r.hard.GetTerm() {
		return false
	}
	index := h.contradiction(r, m)
	if index == 0 {
		return false
	}
	reason := fmt.Sprintf("the leader of term %d lacks this replica's entry %d: the other replicas have lost cached records, or are earlier copies",
		m.GetTerm(), index)
	r.svc.cfg.Log.MarkDamaged(r.logID, wal.Damage{Reason: reason}, nil)
	r.fence(&DamagedError{Group: r.raftGroup, Reason: reason})
	return true
}

// contradiction returns the index of an entry that m contradicts, 0 if there is none.
func (h *history) contradiction(r *Replica, m *raftpb.Message) uint64 {
	switch {
	case m.GetType() == raftpb.MsgSnap && m.Snapshot != nil:
		if md := m.Snapshot.GetMetadata(); h.committedOther(r, md.GetIndex(), md.GetTerm()) {
			return md.GetIndex()
		}
	case m.GetType() == raftpb.MsgApp:
		if h.committedOther(r, m.GetIndex(), m.GetLogTerm()) {
			return m.GetIndex()
		}
		for i := range m.Entries {
			if e := m.Entries[i]; h.committedOther(r, e.GetIndex(), e.GetTerm()) || h.inheritedOther(r, e) {
				return e.GetIndex()
			}
		}
	}
	return 0
}

// committedOther says whether the entry at index is committed here, and known to be of another
// term.
func (h *history) committedOther(r *Replica, index, term uint64) bool {
	if index > r.hard.GetCommit() {
		return false
	}
	if own, err := r.log.Term(index); err == nil {
		return own != term
	}
	latest, err := r.log.Term(r.hard.GetCommit())
	return err == nil && term > latest
}

// inheritedOther says whether the replica was started with an entry that has e's index and term,
// but other data. It may read the disk on the shard (rule 10), which is rare: a leader must repeat
// an entry from before the start.
func (h *history) inheritedOther(r *Replica, e *raftpb.Entry) bool {
	if e.GetIndex() > h.inherited {
		return false
	}
	if term, err := r.log.Term(e.GetIndex()); err != nil || term != e.GetTerm() {
		return false
	}
	own, err := r.log.Entries(e.GetIndex(), e.GetIndex()+1, math.MaxUint64)
	return err == nil && len(own) == 1 && !bytes.Equal(own[0].Data, e.Data)
}

// answersInPart responds to an append that ends before the committed entries that the replica was
// started with, and returns true in that case. Raft would acknowledge all of those entries without
// comparing them. This response makes the leader send the rest, and includes the commit index for
// followerIsAhead. It does not wait for the log, so it must not cover entries that were committed
// after the start.
func (h *history) answersInPart(r *Replica, m *raftpb.Message) bool {
	end := m.GetIndex() + uint64(len(m.Entries))
	if m.GetType() != raftpb.MsgApp || m.GetTerm() != r.hard.GetTerm() || end >= h.committed || end < r.log.FirstIndex()-1 {
		return false
	}

	response := r.message(raftpb.MsgAppResp, m.GetFrom(), m.GetTerm())
	response.Index = new(end)
	response.Commit = r.hard.Commit
	r.send(response)
	return true
}

// followerIsAhead returns true if a follower's answer names an entry beyond this replica's log. The answer must not
// count. The follower can't see where its leader's log ends. So the leader sends an empty append that claims an
// impossible term for that entry. The follower detects the contradiction and fences itself (diverges).
func (h *history) followerIsAhead(r *Replica, m *raftpb.Message) bool {
	index := max(m.GetIndex(), m.GetCommit())
	if m.GetType() != raftpb.MsgAppResp || m.GetReject() || index <= r.log.LastIndex() {
		return false
	}
	if v := r.view.Load(); v.isLeader && v.term == m.GetTerm() {
		claim := r.message(raftpb.MsgApp, m.GetFrom(), v.term)
		claim.Index = new(index)
		claim.LogTerm = new(v.term + 1)
		r.send(claim)
	}
	return true
}
