package multiraft

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/raft/multiraft/leadership"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// silence has all messages of Raft groups lost between a node and the others. Pulses get through.
func (c *cluster) silence(node int32) {
	c.cut = func(from, to int32, env *transport.Envelope) bool {
		return (from == node || to == node) && env.Group != 0
	}
}

// A leader whose messages are late keeps its term while its node lives, and is replaced if they
// never come.
func TestSlowLeaderIsKept(t *testing.T) {
	for _, test := range []struct {
		name     string
		timeouts int
		kept     bool
	}{{"it is slow", leadership.Leniency - 1, true}, {"it is broken", leadership.Leniency + 4, false}} {
		t.Run(test.name, func(t *testing.T) {
			c := newSleepers(t)
			l := c.leader()
			c.mustPropose(l, "a")
			term := c.replica(l).Term()
			c.silence(l)
			c.tick(test.timeouts * 10)
			if st := c.replica(l).Status(); test.kept != (st.IsLeader && st.Term == term) {
				t.Fatalf("term %d became %+v", term, st)
			}
			c.cut = nil
			c.tick(3)
			if test.kept {
				c.mustPropose(l, "b")
				if now := c.replica(l).Term(); now != term {
					t.Fatalf("term %d became %d", term, now)
				}
				c.expect("a", "b")
			} else if c.leader() == l {
				t.Fatal("nobody has replaced it")
			}
		})
	}
}

// The other voters are slow, and a learner is not. The leader keeps its term as it would without
// the learner.
func TestALearnerDoesNotEndTheWaitForSlowVoters(t *testing.T) {
	c := newSleepersOf(t, 4)
	l := c.leader()
	learner := c.others(l)[0]
	c.change(l, &raftpb.ConfChangeV2{Changes: []*raftpb.ConfChangeSingle{confChange(raftpb.ConfChangeAddLearnerNode, replicaOf(learner))}})
	c.mustPropose(l, "a")
	term := c.replica(l).Term()
	c.cut = func(from, to int32, env *transport.Envelope) bool {
		return env.Group != 0 && (from == l && to != learner || to == l && from != learner)
	}
	c.tick((leadership.Leniency - 1) * 10)
	if st := c.replica(l).Status(); !st.IsLeader || st.Term != term {
		t.Fatalf("term %d became %+v", term, st)
	}
}

// A follower that waits for a slow leader votes for others, who may not hear from that node at all.
func TestWhoWaitsForASlowLeaderVotes(t *testing.T) {
	c := newSleepers(t)
	l := c.leader()
	c.silence(l)
	c.tick(12)
	deaf := c.others(l)[0]
	c.nodes[deaf].svc.HandlePeerDown(l)
	c.awaitOther(l, 25)
}

// A leader that takes no further part is not waited for.
func TestLeaderThatLeavesIsReplacedAtOnce(t *testing.T) {
	c := newSleepers(t)
	l := c.leader()
	c.tick(3)
	c.replica(l).fence(errPlanted)
	c.awaitOther(l, 4)
}

// Neither is one that a membership change has removed.
func TestLeaderThatIsRemovedIsReplacedAtOnce(t *testing.T) {
	c := newSleepers(t)
	l := c.leader()
	c.tick(3)
	for _, cc := range []*raftpb.ConfChangeV2{
		{Transition: raftpb.ConfChangeTransitionJointExplicit.Enum(), Changes: []*raftpb.ConfChangeSingle{confChange(raftpb.ConfChangeRemoveNode, replicaOf(l))}}, {},
	} {
		var err error
		c.replica(l).ProposeConfChange(cc, func(e error) { err = e })
		if c.settle(); err != nil {
			t.Fatal(err)
		}
	}
	c.awaitOther(l, 4)
}

// What has overloaded this node may overload the others too. So their pulses may be missing for
// longer.
func TestOverloadedNodeGivesTheOthersTime(t *testing.T) {
	for _, late := range []bool{false, true} {
		c := newSleepers(t)
		l := c.fallAsleep()
		term := c.replica(l).Term()
		if late {
			c.clock.Advance(time.Second / 2)
			c.tick(1)
		}
		c.cut = func(_, _ int32, env *transport.Envelope) bool { return env.Kind == transport.KindPulse }
		c.tick(30)
		if slept := c.asleep() == 3 && c.replica(l).Term() == term; slept != late {
			t.Errorf("late %v: %d of 3 replicas sleep, term %d became %d", late, c.asleep(), term, c.replica(l).Term())
		}
	}
}
