package partition

import (
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/throttle"
)

// advanceThrottled lets time pass while other partitions' moves use all of the leader's throttle
// that this partition leaves. Its waiting requests have their turn first.
func (c *cluster) advanceThrottled(d time.Duration) {
	limit := throttle.NewLimit(func() int64 { return 1 << 20 })
	c.throttleable = true
	c.leader.m.catchup.Throttle = &throttle.Replication{
		Leader:   limit,
		Replicas: func(string) (leader, follower throttle.Replicas) { return throttle.ParseReplicas("*"), follower },
	}
	for range d / time.Millisecond {
		if limit.Wait(c.clk.Now()) == 0 {
			limit.Spend(1100 << 10)
		}
		c.advance(time.Millisecond)
	}
}

func TestARepairWaitsForAThrottledLeaderThatAloneHasTheRecords(t *testing.T) {
	c := withSecondTerm(t)
	c.nodes[1].damageAt(8)
	c.nodes[2].damageAt(8)
	c.advanceThrottled(time.Minute)
	for _, nd := range c.nodes {
		if d := nd.p.Damage(); len(d) > 0 {
			t.Errorf("node %d: still %+v", nd.id, d)
		}
	}
}

func TestARepairPrefersAFollowerToAThrottledLeader(t *testing.T) {
	c := withSecondTerm(t)
	c.nodes[2].damageAt(8)
	c.advanceThrottled(100 * time.Millisecond)
	if d := c.nodes[2].p.Damage(); len(d) > 0 {
		t.Errorf("still %+v", d)
	}
}

// A follower has wrong records. The other one must wait for the leader's right ones.
func TestAThrottleDoesNotSpreadWrongRecords(t *testing.T) {
	c := withSecondTerm(t)
	want := c.leader.values()
	c.nodes[1].recut(8, 12, 4, 4)
	c.nodes[2].damageAt(8)
	c.advanceThrottled(10 * time.Second)
	c.wantOutvoted(want)
}

// exhaustThrottle lets other partitions' moves use all of the leader's throttle for some time.
func (c *cluster) exhaustThrottle(d time.Duration) {
	c.advanceThrottled(time.Millisecond)
	c.leader.m.catchup.Throttle.Leader.Spend(int(d/time.Second) << 20)
}

func TestALongWaitForAThrottleDoesNotSpreadWrongRecords(t *testing.T) {
	c := withSecondTerm(t)
	want := c.leader.values()
	c.nodes[1].recut(8, 12, 4, 4)
	c.nodes[2].damageAt(8)
	c.exhaustThrottle(20 * time.Second)
	c.wantOutvoted(want)
}

func TestALongWaitForAThrottleKeepsNoChangedOffset(t *testing.T) {
	c, live := withMovedBatch(t, 2)
	c.exhaustThrottle(20 * time.Second)
	c.nodes[2].wantRepaired(live)
}

func TestARepairLeavesAThrottledLeaderWhenAFollowerHasCaughtUp(t *testing.T) {
	c, live := withMovedBatch(t, 2)
	c.exhaustThrottle(30 * time.Minute)
	c.advance(time.Minute)
	c.nodes[1].apply()
	c.nodes[2].wantRepaired(live)
}

// A follower has wrong records, and damage in the first of them. Each right batch ends within one
// of its own, and the throttle holds each answer back for longer than the repair waits for it.
func TestAThrottledRepairKeepsBatchesThatSplitWrongOnes(t *testing.T) {
	c := withReplicas(t, 2, 2)
	want, bad := c.leader.values(), c.nodes[1]
	bad.recut(8, 20, 1, 4)
	c.exhaustThrottle(0)
	c.leader.m.catchup.Throttle.Leader = throttle.NewLimit(func() int64 { return 8 })
	bad.damageAt(8)
	for range 10 {
		c.advance(time.Minute)
		c.leader.scrub()
	}
	bad.wantRepaired(want)
}
