package quiet

import (
	"fmt"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
)

// appendTo returns an append that follows index 50.
func appendTo(to, commit uint64, entries ...*raftpb.Entry) *raftpb.Message {
	index := uint64(50)
	return &raftpb.Message{Type: raftpb.MsgApp.Enum(), To: &to, Index: &index, Commit: &commit, Entries: entries}
}

func TestOnlyNoticesAreHeldBack(t *testing.T) {
	for name, c := range map[string]struct {
		m            *raftpb.Message
		atOnce, want bool
	}{
		"a notice":            {m: appendTo(1, 5), want: true},
		"a notice, if urgent": {m: appendTo(1, 5), atOnce: true},
		"entries":             {m: appendTo(1, 5, &raftpb.Entry{})},
		"a heartbeat":         {m: &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum()}},
	} {
		n := NewNotices(c.atOnce)
		if held, needsTimer := n.Hold(c.m, 7); held != c.want || needsTimer != held || n.HeldSince(7) != held {
			t.Errorf("%s: held is %v, and needsTimer %v", name, held, needsTimer)
		}
	}
}

// A follower that was sent nothing since gets its notice, while another one has been told by an append.
func TestNoticesAreKeptForEachFollower(t *testing.T) {
	for appendedTo, want := range map[uint64]string{3: "2:5 1:6 ", 2: "1:6 "} {
		var n Notices
		for round, m := range []*raftpb.Message{appendTo(1, 5), appendTo(2, 5), appendTo(1, 6)} {
			n.Hold(m, uint64(round))
		}
		n.Sending(appendTo(appendedTo, 6, &raftpb.Entry{}))
		if !n.HeldSince(0) {
			t.Error("later notices have prolonged the wait")
		}

		var got string
		for _, m := range n.Take() {
			got += fmt.Sprintf("%d:%d ", m.GetTo(), m.GetCommit())
		}
		if got != want {
			t.Errorf("after an append to %d: got %q, want %q", appendedTo, got, want)
		}
	}
}

func TestWhenANoticeIsLeftToTheHeartbeat(t *testing.T) {
	for name, c := range map[string]struct {
		unread            bool
		acked, hurryUntil uint64
		needsTimer, sent  bool
	}{
		"it has consumers":     {acked: 50, needsTimer: true, sent: true},
		"it has all entries":   {unread: true, acked: 50},
		"it lacks an entry":    {unread: true, acked: 49, sent: true},
		"the leader hurries":   {unread: true, acked: 50, hurryUntil: 11, needsTimer: true, sent: true},
		"it hurries no longer": {unread: true, acked: 50, hurryUntil: 10},
	} {
		ack := &raftpb.Message{Type: raftpb.MsgAppResp.Enum(), From: new(uint64(2)), Index: &c.acked}
		if c.unread {
			MarkUnread([]*raftpb.Message{ack}, 2)
		}
		var n Notices
		n.Hurry(c.hurryUntil)
		n.Answered(ack, 10)

		_, needsTimer := n.Hold(appendTo(2, 50), 0)
		if sent := len(n.Take()) == 1; sent != c.sent || needsTimer != c.needsTimer {
			t.Errorf("%s: sent is %v, and needsTimer %v", name, sent, needsTimer)
		}

		n.Hold(appendTo(2, 50), 0)
		if len(n.Take()) != 1 {
			t.Errorf("%s: a repeated probe was dropped", name)
		}
	}
}

func TestWhichAppendsTellAnUnreadFollowerTheCommitIndex(t *testing.T) {
	small := &raftpb.Entry{Data: []byte("x")}
	change := &raftpb.Entry{Type: raftpb.EntryConfChangeV2.Enum(), Data: []byte("x")}
	for name, c := range map[string]struct {
		entries []*raftpb.Entry
		tells   bool
	}{
		"small entries":       {[]*raftpb.Entry{small, small}, false},
		"a large entry":       {[]*raftpb.Entry{{Data: make([]byte, bulkApplyBytes)}}, true},
		"a notice":            {nil, true},
		"a confirmation":      {[]*raftpb.Entry{small, {}}, true},
		"a membership change": {[]*raftpb.Entry{small, change}, true},
	} {
		n := Notices{unread: []unreadFollower{{id: 2}}}
		m := &raftpb.Message{Type: raftpb.MsgApp.Enum(), To: new(uint64(2)), Commit: new(uint64(5)), Entries: c.entries}
		n.Sending(m)
		if (m.GetCommit() == 5) != c.tells {
			t.Errorf("%s: the commit index is %d", name, m.GetCommit())
		}
	}
}
