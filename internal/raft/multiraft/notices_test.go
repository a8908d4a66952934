package multiraft

import (
	"fmt"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/raft/multiraft/quiet"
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
				c.replica(id).driver().notices = quiet.NewNotices(atOnce)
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
