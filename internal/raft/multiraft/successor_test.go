package multiraft

import (
	"slices"
	"testing"

	"github.com/chronik-go/chronik/internal/raft/multiraft/leadership"
)

// newSuccession returns a sleeping Raft group, and its followers with the lower and the higher id.
func newSuccession(t *testing.T) (c *cluster, leader, low, high int32) {
	c = newSleepers(t, func(*cluster) {})
	c.leader()
	leader = c.fallAsleep()
	followers := c.others(leader)
	return c, leader, followers[0], followers[1]
}

// No tick passes in this test, so only the first campaign can win.
func TestTheSuccessorIsElectedAtOnce(t *testing.T) {
	for name, state := range map[string]leadership.NodeState{
		"the leader dies":  leadership.Down,
		"the leader hangs": leadership.Connected,
	} {
		for _, winnerNoticesFirst := range []bool{false, true} {
			t.Run(name, func(t *testing.T) {
				c, leader, low, high := newSuccession(t)
				term := c.replica(leader).Term()
				order := []int32{high, low}
				if winnerNoticesFirst {
					slices.Reverse(order)
				}

				c.kill(leader)
				for _, id := range order {
					c.nodes[id].svc.postAll(event{kind: evPeer, node: leader, peer: state})
					c.settle()
				}
				if st := c.replica(low).Status(); !st.Ready || st.Term != term+1 {
					t.Errorf("the nodes notice in the order %v, and node %d has %+v after term %d", order, low, st, term)
				}
			})
		}
	}
}

func TestAHandOverGoesToTheNamedNode(t *testing.T) {
	c, leader, _, high := newSuccession(t)
	c.replica(leader).HandOver(high)
	c.settle()
	if !c.replica(high).Status().Ready {
		t.Errorf("node %d leads, want node %d", c.leader(), high)
	}
}

// The disk of the named follower stalls just before the leader's node stops. No tick passes after that.
func TestAHandOverDoesNotWaitForAStalledSuccessor(t *testing.T) {
	c, leader, low, high := newSuccession(t)
	c.noLog[high] = true
	c.mustPropose(leader, "a")

	c.replica(leader).HandOver(high)
	c.settle()
	c.noLog[high] = false
	if st := c.replica(low).Status(); !st.Ready {
		t.Errorf("node %d has the whole log, but does not lead: %+v", low, st)
	}
}

func TestALeaderKnowsWhichNodesAreIneligible(t *testing.T) {
	c, leader, low, high := newSuccession(t)
	c.nodes[low].svc.SetIneligible(true)
	c.replica(high).SetIneligible(true) // A corrupt replica says nothing about its node.
	c.tick(2 * leadership.ReportLifetime)
	if got := c.nodes[leader].svc.IneligiblePeers(); !slices.Equal(got, []int32{low}) {
		t.Errorf("got %v, want node %d", got, low)
	}

	c.nodes[low].svc.SetIneligible(false)
	c.clock.Advance(leadership.ReportLifetime * c.nodes[leader].svc.cfg.TickInterval)
	c.tick(leadership.ReportLifetime)
	if got := c.nodes[leader].svc.IneligiblePeers(); len(got) > 0 {
		t.Errorf("got %v after the recovery", got)
	}
}
