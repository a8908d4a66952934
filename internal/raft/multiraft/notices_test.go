package multiraft

import (
	"fmt"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/raft/transport"
)

// While there are writes, each append tells the followers what was committed before. They get an
// empty one only after the last.
func TestCommitIndexTravelsWithTheNextAppend(t *testing.T) {
	for _, atOnce := range []bool{false, true} {
		t.Run(fmt.Sprint("at once ", atOnce), func(t *testing.T) {
			c := newCluster(t, 3)
			l := c.leader()
			for _, id := range c.order {
				c.replica(id).notices.tellAtOnce = atOnce
			}
			empty, full := 0, 0
			c.seen = func(_, _ int32, env *transport.Envelope) {
				switch {
				case env.Kind != transport.KindRaft || env.Raft.GetType() != raftpb.MsgApp:
				case len(env.Raft.GetEntries()) == 0:
					empty++
				default:
					full++
				}
			}
			const count = 20
			for i := range count {
				// settle would let time pass.
				if o := c.propose(l, fmt.Sprint(i)); !c.now(func() bool { return o.done }) || o.err != nil {
					t.Fatalf("proposal %d: %+v", i, o)
				}
			}
			if full != 2*count || atOnce != (empty > count) || !atOnce && empty != 0 {
				t.Errorf("%d appends with entries and %d without for %d proposals", full, empty, count)
			}
			start := c.clock.Now()
			c.settle()
			if d := c.clock.Now().Sub(start); d > 2*noticeInterval {
				t.Errorf("the followers have the notices after %v", d)
			}
			for _, id := range c.order {
				if n := len(c.sm(id).list()); n != count {
					t.Errorf("node %d has applied %d of %d", id, n, count)
				}
			}
			if !atOnce && empty != 2 {
				t.Errorf("%d followers were told about the last entry", empty)
			}
		})
	}
}

// A follower that was sent nothing since gets its notice, while another one has been told by an
// append.
func TestNoticesAreKeptForEachFollower(t *testing.T) {
	c := newCluster(t, 3)
	r := c.replica(c.leader())
	app := func(to, commit uint64, entries ...*raftpb.Entry) *raftpb.Message {
		return &raftpb.Message{Type: raftpb.MsgApp.Enum(), To: new(to), Commit: new(commit), Entries: entries}
	}
	if r.holdBack(app(1, 5, &raftpb.Entry{})) || r.holdBack(&raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), To: new(uint64(1))}) {
		t.Error("a message was held back that says more than what is committed")
	}
	for _, m := range []*raftpb.Message{app(1, 5), app(2, 5), app(1, 6)} {
		if !r.holdBack(m) {
			t.Fatalf("%+v was not held back", m)
		}
	}
	if got := fmt.Sprint(r.notices.held[0].GetTo(), r.notices.held[0].GetCommit(), r.notices.held[1].GetTo(), r.notices.held[1].GetCommit(), len(r.notices.held)); got != "2 5 1 6 2" {
		t.Errorf("held back: %s", got)
	}
	r.supersede(2)
	if len(r.notices.held) != 1 || r.notices.held[0].GetTo() != 1 {
		t.Errorf("held back: %+v", r.notices.held)
	}
	r.notices.held = nil
}

func TestUnreadFollowersWaitForAHeartbeat(t *testing.T) {
	c := newCluster(t, 3)
	leader := c.leader()
	follower := leader%3 + 1
	for _, id := range c.order {
		c.sm(id).unread = true
	}
	expect := func(when string, applied int) {
		t.Helper()
		c.settle()
		if got := c.sm(follower).list(); len(got) != applied {
			t.Fatalf("%s the follower has applied %q, want %d entries", when, got, applied)
		}
	}
	c.propose(leader, "tells the leader")
	c.settle()
	c.tick(2)
	c.propose(leader, "waits")
	expect("before the heartbeat", 1)
	c.tick(2)
	expect("after the heartbeat", 2)

	c.sm(follower).unread = false
	c.propose(leader, "has a reader")
	expect("with a reader", 3)

	c.sm(follower).unread = true
	c.propose(leader, "tells the leader again")
	c.settle()
	learner := confChange(raftpb.ConfChangeAddLearnerNode, 99)
	c.replica(leader).ProposeConfChange(&raftpb.ConfChangeV2{Changes: []*raftpb.ConfChangeSingle{learner}}, func(error) {})
	c.settle()
	if got := c.replica(follower).MemberIDs(); len(got) != 4 {
		t.Errorf("a membership change has waited: the follower knows %v", got)
	}
}
