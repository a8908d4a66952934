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
	if m.Term < r.hard.Term {
		return false
	}
	index := h.contradiction(r, m)
	if index == 0 {
		return false
	}
	reason := fmt.Sprintf("the leader of term %d lacks this replica's entry %d: the other replicas have lost cached records, or are earlier copies", m.Term, index)
	r.svc.cfg.Log.MarkDamaged(r.logID, wal.Damage{Reason: reason}, nil)
	r.fence(&DamagedError{Group: r.raftGroup, Reason: reason})
	return true
}

// contradiction returns the index of an entry that m contradicts, 0 if there is none.
func (h *history) contradiction(r *Replica, m *raftpb.Message) uint64 {
	switch {
	case m.Type == raftpb.MsgSnap && m.Snapshot != nil:
		if md := &m.Snapshot.Metadata; h.committedOther(r, md.Index, md.Term) {
			return md.Index
		}
	case m.Type == raftpb.MsgApp:
		if h.committedOther(r, m.Index, m.LogTerm) {
			return m.Index
		}
		for i := range m.Entries {
			if e := &m.Entries[i]; h.committedOther(r, e.Index, e.Term) || h.inheritedOther(r, e) {
				return e.Index
			}
		}
	}
	return 0
}

// committedOther says whether the entry at index is committed here, and known to be of another
// term.
func (h *history) committedOther(r *Replica, index, term uint64) bool {
	if index > r.hard.Commit {
		return false
	}
	if own, err := r.log.Term(index); err == nil {
		return own != term
	}
	latest, err := r.log.Term(r.hard.Commit)
	return err == nil && term > latest
}

// inheritedOther says whether the replica was started with an entry that has e's index and term,
// but other data. It may read the disk on the shard (rule 10), which is rare: a leader must repeat
// an entry from before the start.
func (h *history) inheritedOther(r *Replica, e *raftpb.Entry) bool {
	if e.Index > h.inherited {
		return false
	}
	if term, err := r.log.Term(e.Index); err != nil || term != e.Term {
		return false
	}
	own, err := r.log.Entries(e.Index, e.Index+1, math.MaxUint64)
	return err == nil && len(own) == 1 && !bytes.Equal(own[0].Data, e.Data)
}

// answersInPart responds to an append that ends before the committed entries that the replica was
// started with, and returns true in that case. Raft would acknowledge all of those entries without
// comparing them. This response makes the leader send the rest, and includes the commit index for
// followerIsAhead. It does not wait for the log, so it must not cover entries that were committed
// after the start.
func (h *history) answersInPart(r *Replica, m *raftpb.Message) bool {
	end := m.Index + uint64(len(m.Entries))
	if m.Type != raftpb.MsgApp || m.Term != r.hard.Term || end >= h.committed || end < r.log.FirstIndex()-1 {
		return false
	}
	r.send(raftpb.Message{Type: raftpb.MsgAppResp, From: r.id, To: m.From, Term: m.Term, Index: end, Commit: r.hard.Commit})
	return true
}

// followerIsAhead returns true if a follower's answer names an entry beyond this replica's log. The answer must not
// count. The follower can't see where its leader's log ends. So the leader sends an empty append that claims an
// impossible term for that entry. The follower detects the contradiction and fences itself (diverges).
func (h *history) followerIsAhead(r *Replica, m *raftpb.Message) bool {
	index := max(m.Index, m.Commit)
	if m.Type != raftpb.MsgAppResp || m.Reject || index <= r.log.LastIndex() {
		return false
	}
	if v := r.view.Load(); v.isLeader && v.term == m.Term {
		r.send(raftpb.Message{Type: raftpb.MsgApp, From: r.id, To: m.From, Term: v.term, Index: index, LogTerm: v.term + 1})
	}
	return true
}
