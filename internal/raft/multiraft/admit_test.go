package multiraft

import (
	"errors"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/raft/multiraft/leadership"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

func TestABacklogWaitsBeforeItIsProposed(t *testing.T) {
	for _, transfers := range []bool{false, true} {
		c := newCluster(t, 3)
		leader := c.leader()
		r := c.replica(leader)
		c.noApply[leader] = true
		var values []string
		for i := range 10 {
			values = append(values, strings.Repeat(string(rune('a'+i)), 200<<10))
			c.propose(leader, values[i])
			c.settle()
		}
		if n := r.waiters.Count(); n != 2 {
			t.Errorf("%d entries are in flight", n)
		}
		if transfers { // The backlog must reach the next leader, because producers with acks=0 do not retry.
			r.TransferFor(leadership.Shutdown, -1)
			c.settle()
		}
		c.noApply[leader] = false
		c.settle()
		c.expect(values...)
	}
}

func TestAPlannedTransferLeavesTheBacklogToTheCaller(t *testing.T) {
	c := newCluster(t, 3)
	leader := c.leader()
	r := c.replica(leader)
	c.noApply[leader] = true

	refused := 0
	for range 10 {
		r.Enqueue(&RawProposal{Data: make([]byte, 200<<10), OnDone: func(err error) {
			if errors.Is(err, ErrNotLeader) {
				refused++
			}
		}})
		c.settle()
	}

	announced := false
	c.seen = func(_, _ int32, _ *transport.Envelope) { announced = announced || r.Status().Transferring }
	r.TransferLeadership(-1)
	c.settle()

	if refused != 8 || !announced || r.Status().Transferring {
		t.Errorf("%d of the 8 proposals beyond the window were refused; announced: %v; %+v", refused, announced, r.Status())
	}
}

// No transfer chooses a voter on an ineligible node, so a corrupt leader steps down instead.
func TestABacklogSurvivesAStepDown(t *testing.T) {
	c := newCluster(t, 3)
	leader := c.leader()
	for _, id := range c.order {
		c.nodes[id].svc.SetIneligible(id != leader)
	}
	c.tick(30)
	c.mustPropose(leader, "first")
	c.noApply[leader] = true
	values := []string{"first"}
	for i := range 10 {
		values = append(values, strings.Repeat(string(rune('a'+i)), 200<<10))
		c.propose(leader, values[i+1])
		c.settle()
	}
	c.replica(leader).SetIneligible(true)
	c.replica(leader).StepDown()
	c.settle()
	c.noApply[leader] = false
	c.tick(200)
	next := c.leader()
	if stored := len(c.sm(next).list()); next == leader || stored != 11 {
		t.Errorf("node %d leads after node %d, and has %d of 11 proposals", next, leader, stored)
	}
	c.expect(values...)
}

func TestPulsesMeasureTheRoundTrip(t *testing.T) {
	const ms = time.Millisecond
	var here, there distance
	there.decode(time.Hour+15*ms, here.encode(100*ms, 0, 0))
	here.decode(300*ms, there.encode(time.Hour+185*ms, 7*ms, ms))
	here.decode(400*ms, make([]byte, pulseBytes-1)) // A short pulse is ignored.
	if len(there.roundTrips) != 0 || len(here.roundTrips) != 1 || here.roundTrips[0] != 30*ms || here.sync != 7*ms || here.backlog != ms {
		t.Errorf("here %+v, there %+v", here, there)
	}
}

func TestAnUnreadFollowerNeedsNoNotices(t *testing.T) {
	c := newCluster(t, 3)
	leader := c.leader()
	for _, id := range c.order {
		c.sm(id).unread = true
	}
	c.mustPropose(leader, "a")
	c.tick(2)
	c.seen = func(_, _ int32, env *transport.Envelope) {
		if env.Kind == transport.KindRaft && env.Raft.GetType() == raftpb.MsgApp && len(env.Raft.GetEntries()) == 0 {
			t.Error("a notice was sent")
		}
	}
	c.mustPropose(leader, "b")
	c.tick(2)
	c.expect("a", "b")
}

func TestAFollowersFirstConsumerWaitsForNoHeartbeat(t *testing.T) {
	c := newCluster(t, 3)
	leader := c.leader()
	follower := leader%3 + 1
	c.sm(follower).unread = true
	c.mustPropose(leader, "a")
	c.tick(2)

	c.mustPropose(leader, "b")
	applied := func() bool { return len(c.sm(follower).list()) == 2 }
	if c.now(applied) {
		t.Fatal("an unread follower was told the commit index")
	}

	c.sm(follower).unread = false
	c.replica(follower).RequestCommit()
	if !c.now(applied) {
		t.Error("the follower waits for a heartbeat")
	}
}
