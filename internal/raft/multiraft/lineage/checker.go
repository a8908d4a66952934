// Package lineage compares what other replicas say with this replica's log, where raft does not. It finds logs that
// contradict each other, and commit indexes that no leader can announce. It only reads the log, and sends nothing. The
// rules' numbers are those of docs/internals/raft.md.
package lineage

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

// Log is a replica's log, as in wal.Group.
type Log interface {
	FirstIndex() uint64
	LastIndex() uint64
	Term(index uint64) (uint64, error)
	Entries(lo, hi, maxBytes uint64) ([]*raftpb.Entry, error)
	Damage() *wal.Damage
}

// Checker knows a log, and what it had when its replica was started. It never changes.
type Checker struct {
	log       Log
	inherited uint64 // the log's last index then
	committed uint64 // its commit index then: these entries are on disk, and are never replaced
}

// New returns the Checker of a replica that starts with a log, in which commit is stored.
func New(log Log, commit uint64) Checker {
	return Checker{log: log, inherited: log.LastIndex(), committed: commit}
}

// Distrust returns why a leader's message shows that this replica's log can't be trusted, or "". term and commit are
// this replica's.
func (c *Checker) Distrust(m *raftpb.Message, term, commit uint64) (reason string) {
	if m.GetTerm() < term {
		return ""
	}
	if m.GetType() == raftpb.MsgHeartbeat {
		return c.lostEntries(m)
	}

	index := c.contradiction(m, commit)
	if index == 0 {
		return ""
	}
	return fmt.Sprintf("the leader of term %d lacks this replica's entry %d: "+
		"the other replicas have lost cached records, or are earlier copies", m.GetTerm(), index)
}

// lostEntries returns a reason if a heartbeat shows that this replica has acknowledged more entries than its log has. A
// leader's heartbeat names an index that is committed and that this replica has acknowledged.
//
// Recovery after a restart can't tell a corrupt end of the log from a write that a power cut
// interrupted. So this corruption is found only here. The lost entries may have been committed
// because this replica acknowledged them. If it voted, a candidate without them could win.
func (c *Checker) lostEntries(heartbeat *raftpb.Message) (reason string) {
	last := c.log.LastIndex()
	if heartbeat.GetCommit() <= last {
		return ""
	}
	return fmt.Sprintf("the log ends at index %d, although this replica has acknowledged all entries up to %d "+
		"to the leader of term %d", last, heartbeat.GetCommit(), heartbeat.GetTerm())
}

// contradiction returns the index of an entry that m contradicts, 0 if there is none.
func (c *Checker) contradiction(m *raftpb.Message, commit uint64) uint64 {
	switch {
	case m.GetType() == raftpb.MsgSnap && m.Snapshot != nil:
		if md := m.Snapshot.GetMetadata(); c.committedOther(md.GetIndex(), md.GetTerm(), commit) {
			return md.GetIndex()
		}
	case m.GetType() == raftpb.MsgApp:
		if c.committedOther(m.GetIndex(), m.GetLogTerm(), commit) {
			return m.GetIndex()
		}
		for _, e := range m.Entries {
			if c.committedOther(e.GetIndex(), e.GetTerm(), commit) || c.inheritedOther(e) {
				return e.GetIndex()
			}
		}
	}
	return 0
}

// committedOther says whether the entry at index is committed here, and known to be of another
// term.
func (c *Checker) committedOther(index, term, commit uint64) bool {
	if index > commit {
		return false
	}
	if own, err := c.log.Term(index); err == nil {
		return own != term
	}
	latest, err := c.log.Term(commit)
	return err == nil && term > latest
}

// inheritedOther says whether the replica was started with an entry that has e's index and term,
// but other data. It may read the disk on the shard (rule 10), which is rare: a leader must repeat
// an entry from before the start.
func (c *Checker) inheritedOther(e *raftpb.Entry) bool {
	if e.GetIndex() > c.inherited {
		return false
	}
	if term, err := c.log.Term(e.GetIndex()); err != nil || term != e.GetTerm() {
		return false
	}
	own, err := c.log.Entries(e.GetIndex(), e.GetIndex()+1, math.MaxUint64)
	return err == nil && len(own) == 1 && !bytes.Equal(own[0].Data, e.Data)
}

// PartialAnswer returns the response to an append that ends before the committed entries that the replica was started
// with, and nil for any other message. Raft would acknowledge all of those entries without comparing them. This
// response makes the leader send the rest, and includes the commit index for IsAhead. It does not wait for the log, so
// it must not cover entries that were committed after the start.
func (c *Checker) PartialAnswer(m *raftpb.Message, term, commit uint64) *raftpb.Message {
	end := m.GetIndex() + uint64(len(m.Entries))
	isCurrentAppend := m.GetType() == raftpb.MsgApp && m.GetTerm() == term
	if !isCurrentAppend || end >= c.committed || end < c.log.FirstIndex()-1 {
		return nil
	}

	response := reply(m, raftpb.MsgAppResp)
	response.Index = new(end)
	response.Commit = new(commit)
	return response
}

// IsAhead says whether a follower's answer names an entry beyond this replica's log. Such an answer must not count.
func (c *Checker) IsAhead(m *raftpb.Message) bool {
	return m.GetType() == raftpb.MsgAppResp && !m.GetReject() && highestIndex(m) > c.log.LastIndex()
}

// Refutation returns the leader's response to an answer that IsAhead. The follower can't see where its leader's log
// ends. So the leader sends an empty append that claims an impossible term for that entry. The follower detects the
// contradiction (Distrust), and fences itself.
func Refutation(answer *raftpb.Message) *raftpb.Message {
	claim := reply(answer, raftpb.MsgApp)
	claim.Index = new(highestIndex(answer))
	claim.LogTerm = new(answer.GetTerm() + 1)
	return claim
}

func highestIndex(answer *raftpb.Message) uint64 { return max(answer.GetIndex(), answer.GetCommit()) }

// reply returns a message to the sender of m, in the same term.
func reply(m *raftpb.Message, kind raftpb.MessageType) *raftpb.Message {
	return &raftpb.Message{Type: &kind, From: new(m.GetTo()), To: new(m.GetFrom()), Term: new(m.GetTerm())}
}
