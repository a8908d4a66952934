package quiet

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"
)

// Most followers have no consumers, and say so in their acknowledgements. Such a follower learns the commit index of
// small entries only from the leader's heartbeats. It then applies many entries in one step. It still
// syncs and acknowledges each entry at once.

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

// MarkUnread adds to the acknowledgements of the follower self that no consumer reads from it.
func MarkUnread(responses []*raftpb.Message, self uint64) {
	for _, m := range responses {
		if m.GetType() == raftpb.MsgAppResp && !m.GetReject() && m.GetTo() != self {
			m.Context = unreadContext
		}
	}
}

// Answered notes whether a follower's answer says that nobody reads it. If somebody does, its notice may have been left
// for the tick, and then needs the timer.
func (n *Notices) Answered(m *raftpb.Message, now uint64) (needsTimer bool) {
	if m.GetType() != raftpb.MsgAppResp {
		return false
	}
	if !slices.Equal(m.Context, unreadContext) || now < n.hurryUntil {
		n.unread = slices.DeleteFunc(n.unread, func(f unreadFollower) bool { return f.id == m.GetFrom() })
		return len(n.held) > 0
	}

	if n.unreadFollower(m.GetFrom()) == nil {
		n.unread = append(n.unread, unreadFollower{id: m.GetFrom()})
	}
	n.unreadFollower(m.GetFrom()).acked = m.GetIndex()
	return false
}

// Hurry lets no follower count as unread before a tick.
func (n *Notices) Hurry(until uint64) (needsTimer bool) {
	n.unread = nil
	n.hurryUntil = until
	return len(n.held) > 0
}

// unreadFollower returns nil unless the follower has said that nobody reads it.
func (n *Notices) unreadFollower(id uint64) *unreadFollower {
	for i := range n.unread {
		if n.unread[i].id == id {
			return &n.unread[i]
		}
	}
	return nil
}

// withholdCommit removes the commit index from an append to an unread follower, if the next heartbeat may bring it.
func (n *Notices) withholdCommit(m *raftpb.Message) {
	f := n.unreadFollower(m.GetTo())
	if f == nil {
		return
	}

	for _, e := range m.Entries {
		f.withheld += int64(len(e.Data))
	}
	if m.GetType() == raftpb.MsgApp && onlyData(m.Entries) && f.withheld < bulkApplyBytes {
		m.Commit = nil
	} else {
		f.withheld = 0
	}
}

// onlyData says whether there are entries, and all are the state machine's. A membership change or an empty entry must
// reach the follower's disk together with the commit index (multiraft.Replica.Confirm).
func onlyData(entries []*raftpb.Entry) bool {
	return len(entries) > 0 && !slices.ContainsFunc(entries, func(e *raftpb.Entry) bool {
		return e.GetType() != raftpb.EntryNormal || len(e.Data) == 0
	})
}

// leaveToHeartbeat says whether a held notice can be dropped, because its follower has all entries. That is so only
// once for each acknowledgement: raft also probes followers with empty appends, and repeats those.
func (n *Notices) leaveToHeartbeat(m *raftpb.Message) bool {
	f := n.unreadFollower(m.GetTo())
	if f == nil || f.acked == 0 || f.acked != m.GetIndex() {
		return false
	}
	f.acked = 0
	return true
}
