package multiraft

import (
	"testing"

	"github.com/chronik-go/chronik/internal/raft/multiraft/leadership"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// newSuccession returns a sleeping Raft group whose planned successor is the follower with the higher id. With
// oldFollower, the other follower runs a release that knows no successors.
func newSuccession(t *testing.T, oldFollower bool) (c *cluster, leader, low, high int32) {
	isOld := func(node int32) bool { return oldFollower && node == low }
	c = newSleepers(t, func(c *cluster) {
		c.tune = func(cfg *Config) {
			self := cfg.NodeID
			cfg.PeerVersion = func(node int32) uint32 {
				if isOld(self) || isOld(node) {
					return transport.SuccessorVersion - 1
				}
				return transport.SuccessorVersion
			}
			cfg.Successor = func(uint64, int32) int32 {
				if isOld(self) {
					return noNode
				}
				return high
			}
		}
	})

	c.leader()
	leader = c.fallAsleep()
	followers := c.others(leader)
	low = followers[0]
	high = followers[1]
	return c, leader, low, high
}

// No tick passes in this test, so only the first campaign can win.
func TestTheSuccessorIsElectedAtOnce(t *testing.T) {
	for _, test := range []struct {
		name        string
		state       leadership.NodeState
		oldFollower bool
	}{
		{"the leader dies", leadership.Down, false},
		{"the leader hangs", leadership.Connected, false},
		{"beside an earlier release the lowest id is", leadership.Down, true},
	} {
		for _, winnerNoticesFirst := range []bool{false, true} {
			t.Run(test.name, func(t *testing.T) {
				c, leader, low, high := newSuccession(t, test.oldFollower)
				term := c.replica(leader).Term()
				winner, voter := high, low
				if test.oldFollower {
					winner, voter = low, high
				}
				order := []int32{voter, winner}
				if winnerNoticesFirst {
					order = []int32{winner, voter}
				}

				c.kill(leader)
				for _, id := range order {
					c.nodes[id].svc.postAll(event{kind: evPeer, node: leader, peer: test.state})
					c.settle()
				}
				if st := c.replica(winner).Status(); !st.Ready || st.Term != term+1 {
					t.Errorf("the nodes notice in the order %v, and node %d has %+v after term %d", order, winner, st, term)
				}
			})
		}
	}
}

func TestAnIneligibleLeaderYieldsToTheSuccessor(t *testing.T) {
	c, leader, _, high := newSuccession(t, false)
	c.nodes[leader].svc.SetIneligible(true)
	c.settle()
	if !c.replica(high).Status().Ready {
		t.Errorf("node %d leads, want node %d", c.leader(), high)
	}
}
