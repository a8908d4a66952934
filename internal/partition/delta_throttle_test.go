package partition

import (
	"errors"
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/throttle"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/partition/store"
)

// setThrottle limits catch-ups to *rate bytes a second. side is the one that throttles: "leader", "follower" or "both".
func (c *cluster) setThrottle(side string, rate *int64) {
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
}

// throttledCopy returns a cluster with one slot, in which node 1 catches up under a throttle; see setThrottle.
func throttledCopy(t *testing.T, side string, rate *int64) (*cluster, *stageResult) {
	c := newCluster(t, 2, func(c *cluster) { c.limits.Staging, c.throttleable = 1, true })
	c.setThrottle(side, rate)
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
	c.expectRetentionAtEndOf(c.nodes[1])
}

// expectRetentionAtEndOf checks that the leader's retention keeps all records that a follower lacks.
func (c *cluster) expectRetentionAtEndOf(follower *node) {
	c.t.Helper()

	cfg := c.cfg
	cfg.Segment.RetentionBytes = 1
	has := follower.p.current().State().End
	if got := c.leader.p.manager.retention(c.leader.p, c.clk.Now(), &cfg); got != has {
		c.t.Fatalf("retention at %d, and the follower at %d", got, has)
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
func TestAFullDiskDoesNotLetAFollowerExceedItsThrottle(t *testing.T) {
	rate := int64(1)
	c := newCluster(t, 2, func(c *cluster) { c.limits.Staging, c.throttleable = 1, true })
	c.setThrottle("follower", &rate)
	c.elect(0, false)
	c.fill(30)

	f := c.nodes[1]
	budget := f.m.catchup.Throttle.Follower
	budget.Wait(c.clk.Now()) // This makes it read its rate.

	full := f.fs.Inject(vfs.Fault{Ops: vfs.OpWrite, Count: -1, Err: syscall.ENOSPC})
	_, r := c.stage(1, 0)
	if c.advance(2 * time.Second); !errors.Is(r.err, store.ErrStorage) {
		t.Fatalf("the first attempt: %d answers, %v", r.n, r.err)
	}

	before, _ := budget.Spent()
	_, r = c.stage(1, 0)
	c.advance(time.Minute)
	if after, _ := budget.Spent(); after != before || f.m.slots != 1 {
		t.Fatalf("%d bytes were fetched in spite of the throttle, and %d slots are free", after-before, f.m.slots)
	}

	full.Remove()
	c.throttleable = false
	if c.advance(3 * time.Second); r.n != 1 || r.err != nil {
		t.Fatalf("the group needs the replica: %d answers, %v", r.n, r.err)
	}
}

func TestANewLeadersRetentionWaitsForAFollowerThatThrottlesItself(t *testing.T) {
	rate := int64(0)
	c := newCluster(t, 3, func(c *cluster) { c.throttleable = true })
	c.setThrottle("follower", &rate)
	c.elect(0, false)
	c.fill(30)
	c.nodes[2].apply()
	c.stage(1, 0)
	c.advance(2 * time.Second)

	c.elect(2, false)
	c.stage(1, 2)
	c.advance(5 * time.Second)
	c.expectRetentionAtEndOf(c.nodes[1])
}

// The leader keeps an offered state for only 30 seconds, so a follower must fetch it at once.
func TestAFollowersThrottleDoesNotDelayTheState(t *testing.T) {
	rate := int64(1)
	c := largeStateCluster(t)
	c.throttleable = true
	c.setThrottle("follower", &rate)
	c.stage(1, 0)
	c.advance(2 * time.Second)

	_, r := c.stage(1, 0)
	c.advance(2 * time.Minute)
	rate = throttle.Unlimited
	if c.advance(10 * time.Second); r.n != 1 || r.err != nil {
		t.Fatalf("%d answers, %v", r.n, r.err)
	}
}
