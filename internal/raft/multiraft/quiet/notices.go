// Package quiet decides which messages a Raft group can do without: the commit notices of a busy group, and the
// heartbeats of an idle one. It reads no clock and sends nothing. Only the replica's shard uses its types.
package quiet

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"
)

// Raft sends each follower the new commit index in a notice, an append without entries, which the follower answers. In
// a group of three these are four messages for each entry. The next append with entries has the commit index too. So a
// leader holds such a notice back for a moment, and sends it only if no append with entries has been sent by then.
//
// No acknowledgement waits for a notice. Those for followers without consumers wait for the next tick, or are dropped
// (unread.go).

// Notices holds the notices that a leader has not sent yet. The replica takes them at each tick. If a method returns
// needsTimer, it also takes them after a round or two of its shard's timer.
type Notices struct {
	// Invariant: there is at most one for each follower, and no append was sent to that follower since.
	held  []*raftpb.Message
	round uint64 // the timer's when the first of them was held back

	unread     []unreadFollower
	hurryUntil uint64 // before this tick, no follower counts as unread

	atOnce bool
}

// NewNotices returns an empty Notices. With atOnce it never holds any back.
func NewNotices(atOnce bool) Notices { return Notices{atOnce: atOnce} }

// Hold keeps m if it only has the commit index, which a later append can carry. round is that of the timer.
func (n *Notices) Hold(m *raftpb.Message, round uint64) (held, needsTimer bool) {
	isNotice := m.GetType() == raftpb.MsgApp && len(m.Entries) == 0
	if !isNotice || n.atOnce {
		return false, false
	}

	if len(n.held) == 0 {
		n.round = round
	}
	n.supersede(m.GetTo())
	n.held = append(n.held, m)
	return true, n.unreadFollower(m.GetTo()) == nil
}

// HeldSince says whether there are notices, and the first was held back in a round.
func (n *Notices) HeldSince(round uint64) bool { return len(n.held) > 0 && n.round == round }

// Sending is called with each message that is sent to a follower. It may remove the commit index from it.
func (n *Notices) Sending(m *raftpb.Message) {
	if m.GetType() == raftpb.MsgApp {
		n.supersede(m.GetTo())
	}
	n.withholdCommit(m)
}

// supersede drops the held notice for a follower, because a newer append replaces it.
func (n *Notices) supersede(follower uint64) {
	n.held = slices.DeleteFunc(n.held, func(m *raftpb.Message) bool { return m.GetTo() == follower })
}

// Take removes the held notices, and returns those that must be sent.
func (n *Notices) Take() []*raftpb.Message {
	held := n.held
	n.held = nil
	return slices.DeleteFunc(held, n.leaveToHeartbeat)
}

// Drop removes the held notices.
func (n *Notices) Drop() { n.held = nil }
