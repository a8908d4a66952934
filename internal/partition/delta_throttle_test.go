package partition

import (
	"fmt"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/throttle"
)

// throttledCopy returns a cluster with one slot, in which node 1 catches up at *rate bytes a
// second. side is the one that throttles: "leader", "follower" or "both".
func throttledCopy(t *testing.T, side string, rate *int64) (*cluster, *stageResult) {
	c := newCluster(t, 2, func(c *cluster) { c.limits.Staging, c.throttleable = 1, true })
	read := func() int64 { return *rate }
	for i, nd := range c.nodes {
		nd.m.catchup.Throttle = &throttle.Replication{
			Node: int32(i), Leader: throttle.NewLimit(read), Follower: throttle.NewLimit(read),
			Replicas: func(string) (leader, follower throttle.Replicas) {
				if side != "follower" {
					leader = throttle.ParseReplicas("*")
				}
				if side != "leader" {
					follower = throttle.ParseReplicas("*")
				}
				return leader, follower
			},
		}
	}
	c.elect(0, false)
	c.fill(30)
	_, r := c.stage(1, 0)
	if c.advance(2 * time.Second); r.n != 0 {
		t.Fatalf("staged at a rate of %d: %v", *rate, r.err)
	}
	return c, r
}

// A replica without which the group commits, and which a throttle on either side slows down, gives
// its slot to others. Another group may be unable to commit until one of these has caught up.
func TestAThrottledReplicaHoldsNoSlot(t *testing.T) {
	for _, side := range []string{"leader", "follower"} {
		t.Run(side, func(t *testing.T) {
			rate := int64(0)
			c, r := throttledCopy(t, side, &rate)
			f := c.nodes[1]
			other, err := f.m.add(identity{topic: "other", raftGroup: 99, self: 101, logID: 99})
			if err != nil {
				t.Fatal(err)
			}
			if !f.m.takeSlot(other) {
				t.Fatal("the slot is held")
			}
			f.m.releaseSlot()
			rate = throttle.Unlimited
			c.fetched(r)
			if f.m.slots != 1 {
				t.Fatalf("%d slots", f.m.slots)
			}
		})
	}
}

// A throttle holds for as long as the group commits without the replica, and no longer.
func TestAThrottleEndsWhenTheGroupNeedsTheReplica(t *testing.T) {
	for _, side := range []string{"leader", "follower", "both"} {
		for _, rate := range []int64{0, 1} {
			t.Run(fmt.Sprint(side, " at ", rate), func(t *testing.T) {
				c, r := throttledCopy(t, side, &rate)
				f := c.nodes[1]
				had := f.p.current().State().End
				c.advance(time.Minute)
				if has := f.p.current().State().End; has != had || r.n != 0 {
					t.Fatalf("from offset %d to %d in spite of the throttle; %d answers, %v", had, has, r.n, r.err)
				}
				c.throttleable = false
				if c.advance(3 * time.Second); r.n != 1 || r.err != nil || f.m.slots != 1 {
					t.Fatalf("the group needs the replica: %d answers, %v, %d free slots", r.n, r.err, f.m.slots)
				}
			})
		}
	}
}

func TestRetentionWaitsForAFollowerThatThrottlesItself(t *testing.T) {
	rate := int64(0)
	c, _ := throttledCopy(t, "follower", &rate)
	c.advance(time.Minute)
	cfg := c.cfg
	cfg.Segment.RetentionBytes = 1
	has := c.nodes[1].p.current().State().End
	if got := c.leader.p.upkeep.retention(c.clk.Now(), &cfg); got != has {
		t.Fatalf("retention at %d, and the follower at %d", got, has)
	}
}

// Other moves use both budgets, so that these are never open at the same time.
func TestACopyGoesOnBetweenBudgetsThatOpenInTurns(t *testing.T) {
	rate := int64(100)
	c, r := throttledCopy(t, "both", &rate)
	budgets := []*throttle.Limit{c.nodes[0].m.catchup.Throttle.Leader, c.nodes[1].m.catchup.Throttle.Follower}
	for turn := 0; turn < 100 && r.n == 0; turn++ {
		for range 200 {
			if taken := budgets[turn%2]; taken.Wait(c.clk.Now()) < 300*time.Millisecond {
				taken.Spend(2 * int(rate))
			}
			c.advance(100 * time.Millisecond)
		}
	}
	if r.n != 1 || r.err != nil {
		t.Fatalf("%d answers, %v, at offset %d", r.n, r.err, c.nodes[1].p.current().State().End)
	}
}

// The leader offers another snapshot after each failed attempt, which with a full disk is many times a second.
func TestANewAttemptDoesNotEscapeTheFollowersThrottle(t *testing.T) {
	rate := int64(1)
	c, _ := throttledCopy(t, "follower", &rate)
	budget := c.nodes[1].m.catchup.Throttle.Follower
	before, _ := budget.Spent()

	for range 5 {
		c.stage(1, 0)
		c.advance(100 * time.Millisecond)
	}
	if after, _ := budget.Spent(); after != before {
		t.Fatalf("%d bytes were fetched in spite of the throttle", after-before)
	}

	c.throttleable = false
	_, r := c.stage(1, 0)
	if c.advance(100 * time.Millisecond); r.n != 1 || r.err != nil {
		t.Fatalf("the group needs the replica: %d answers, %v", r.n, r.err)
	}
}
