package multiraft

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// Most followers have no consumers, and say so in their acknowledgements. Such a follower learns the commit index of
// small entries only from the leader's heartbeats. It then applies many entries in one step, and writes them to its
// segment in one piece. It still syncs and acknowledges each entry at once.

// ReaderAware is implemented by a StateMachine that need not be current on every follower.
type ReaderAware interface {
	// Unread says that nobody reads this replica while it follows. The shard calls it.
	Unread() bool
}

// unreadContext is the context of the MsgAppResp of a follower that no consumer reads from. Raft ignores it.
var unreadContext = []byte{1}

// bulkApplyBytes is how much an unread follower is sent before an append tells it the commit index. It bounds the
// memory of the unapplied entries.
const bulkApplyBytes = 64 << 10

// unreadFollower is a leader's knowledge of a follower without consumers.
type unreadFollower struct {
	id       uint64
	acked    uint64 // the index of its last acknowledgement, or 0 if that has already saved a notice
	withheld int64  // the bytes that it was sent since it was last told the commit index
}

// tellUnread adds unreadContext to this follower's acknowledgements if no consumer reads from it.
func (r *Replica) tellUnread(responses []*raftpb.Message) {
	if sm, ok := r.sm.(ReaderAware); !ok || !sm.Unread() {
		return
	}
	for i := range responses {
		if m := responses[i]; m.GetType() == raftpb.MsgAppResp && !m.GetReject() && m.GetTo() != r.id {
			m.Context = unreadContext
		}
	}
}

// RequestCommit asks the leader for the commit index, because this follower has got its first consumer. It does not
// block. The request is a MsgReadIndex that raft never sees. If it is lost, the next heartbeat brings the commit index.
func (r *Replica) RequestCommit() {
	r.shard.post(event{replica: r, kind: evFunc, fn: func() {
		st := r.rn.BasicStatus()
		follows := st.Lead != raft.None && st.Lead != r.id
		if follows && st.GetCommit() < r.log.LastIndex() {
			r.send(r.message(raftpb.MsgReadIndex, st.Lead, st.GetTerm()))
		}
	}})
}

// commitRequested responds to a follower's RequestCommit with the heartbeat that raft would send at the next tick.
func (r *Replica) commitRequested(follower uint64) {
	st := r.rn.BasicStatus()
	if st.RaftState != raft.StateLeader {
		return
	}

	r.hurryNotices() // Acknowledgements that are under way still say that nobody reads the follower.
	r.rn.WithProgress(func(id uint64, _ raft.ProgressType, pr raftProgress) {
		if id == follower {
			heartbeat := r.message(raftpb.MsgHeartbeat, id, st.GetTerm())
			heartbeat.Commit = new(min(st.GetCommit(), pr.Match))
			r.send(heartbeat)
		}
	})
}

// heardReaders notes whether a follower's answer says that nobody reads it.
func (r *Replica) heardReaders(m *raftpb.Message) {
	n := &r.notices
	if m.GetType() != raftpb.MsgAppResp {
		return
	}
	if !slices.Equal(m.Context, unreadContext) || r.tickCount < n.hurryUntil {
		n.unread = slices.DeleteFunc(n.unread, func(f unreadFollower) bool { return f.id == m.GetFrom() })
		if len(n.held) > 0 { // Its notice may have been left for the tick.
			r.listNotices()
		}
		return
	}
	if n.unreadFollower(m.GetFrom()) == nil {
		n.unread = append(n.unread, unreadFollower{id: m.GetFrom()})
	}
	n.unreadFollower(m.GetFrom()).acked = m.GetIndex()
}

// unreadFollower returns nil unless the follower has said that nobody reads it.
func (n *notices) unreadFollower(id uint64) *unreadFollower {
	for i := range n.unread {
		if n.unread[i].id == id {
			return &n.unread[i]
		}
	}
	return nil
}

// withholdCommit removes the commit index from an append to an unread follower, if the next heartbeat may bring it.
func (n *notices) withholdCommit(m *raftpb.Message) {
	f := n.unreadFollower(m.GetTo())
	if f == nil {
		return
	}
	f.withheld += entryBytes(m.Entries)
	if m.GetType() == raftpb.MsgApp && onlyData(m.Entries) && f.withheld < bulkApplyBytes {
		m.Commit = nil
	} else {
		f.withheld = 0
	}
}

// onlyData says whether there are entries, and all are the state machine's. A membership change or an empty entry must
// reach the follower's disk together with the commit index (Replica.Confirm).
func onlyData(entries []*raftpb.Entry) bool {
	return len(entries) > 0 && !slices.ContainsFunc(entries, func(e *raftpb.Entry) bool {
		return e.GetType() != raftpb.EntryNormal || len(e.Data) == 0
	})
}

// leaveToHeartbeat says whether a held notice can be dropped, because its follower has all entries. That is so only
// once for each acknowledgement: raft also probes followers with empty appends, and repeats those.
func (n *notices) leaveToHeartbeat(m *raftpb.Message) bool {
	f := n.unreadFollower(m.GetTo())
	if f == nil || f.acked == 0 || f.acked != m.GetIndex() {
		return false
	}
	f.acked = 0
	return true
}
