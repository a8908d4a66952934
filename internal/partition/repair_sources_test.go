package partition

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/throttle"
	"github.com/chronik-go/chronik/internal/partition/catchup"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// The replica that a repair asks first does not answer. The repair waits for it once, and not
// before each chunk.
func TestARepairWaitsOnceForASilentSource(t *testing.T) {
	c := newCluster(t, 3, func(c *cluster) { c.limits.DeltaChunkBytes = 512 })
	c.elect(0, false)
	f := c.nodes[1]
	c.fillAll(50)
	c.flushAll()
	asked := map[int]map[int64]bool{0: {}, 2: {}} // offsets, by replica
	c.drop = func(env transport.Envelope) int {
		if env.Kind != transport.KindDeltaRequest {
			return 1
		}
		q, _ := catchup.DecodeRequest(env.Body)
		if asked[int(env.To-100)][q.From] = true; env.To == 100 {
			return 0
		}
		return 1
	}
	name, _ := f.position(0)
	f.down(0, true)
	if err := f.fs.Remove(name); err != nil {
		t.Fatal(err)
	}
	f.open()
	c.advance(10 * time.Minute)
	if d := f.p.Damage(); len(d) > 0 || len(asked[0]) != 1 || len(asked[2]) < 3 {
		t.Errorf("damage %+v; the offsets that each replica was asked for: %v", d, asked)
	}
}

// After a start the metadata may be so old that they lack all other members of the group. These
// have the records, so the repair must go on soon after the metadata have caught up.
func TestARepairWaitsForMembersThatTheMetadataLack(t *testing.T) {
	c := newCluster(t, 2, nil)
	c.elect(0, false)
	f := c.nodes[1]
	c.deleteKey("gone")
	c.unlisted = c.nodes[0]
	f.damageAt(1)
	c.advance(10 * time.Second)
	if len(f.p.Damage()) == 0 {
		t.Fatal("no damage is known")
	}
	c.unlisted = nil
	c.advance(10 * time.Second)
	if d := f.p.Damage(); len(d) > 0 {
		t.Errorf("still damaged: %+v", d)
	}
}

// After a start the members are those of the checkpoint. The replica may have been alone then, and
// must fetch from a later member soon after it has applied the change again.
func TestARepairWaitsForMembersThatTheCheckpointLacks(t *testing.T) {
	c := newCluster(t, 2, nil)
	c.elect(0, false)
	nd := c.nodes[0]
	c.deleteKey("gone")
	c.flushAll()
	c.writeKeys("k")
	c.addedAt = c.lastIndex()
	nd.crash(1, true)
	nd.damageAt(1)
	c.advance(time.Second)
	if len(nd.p.Damage()) == 0 {
		t.Fatal("no damage is known")
	}
	nd.apply()
	c.advance(10 * time.Second)
	if d := nd.p.Damage(); len(d) > 0 {
		t.Errorf("still damaged: %+v", d)
	}
}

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

// The leader has wrong records, and a follower finds damage at the same offsets before the replicas
// compare them. Its repair must not take the majority from the right records.
func TestARepairDoesNotSpreadWrongRecords(t *testing.T) {
	for name, first := range map[string]int64{"other sizes": 1, "same sizes": 4} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 3, nil)
			c.elect(0, false)
			for range 40 {
				c.send(batchSpec{records: 4, value: fmt.Sprintf("%050d", 1)})
				c.flow()
			}
			c.flushAll()
			want := c.leader.values()
			c.leader.recut(8, 28, first, 4)
			c.nodes[2].damageAt(8)
			for _, leader := range []int{0, 1, 1} {
				c.elect(leader, false)
				c.flow()
				c.advance(10 * time.Second)
				c.leader.scrub()
				c.advance(10 * time.Second)
			}
			for _, nd := range c.nodes {
				if got := nd.values(); !maps.Equal(got, want) {
					t.Errorf("node %d has %q at offset 8, and %q at 27", nd.id, got[8], got[27])
				}
			}
		})
	}
}

// The leader's wrong batches fit at the follower's damage, but not at the end of its file.
func TestARepairLeavesASourceWhoseBatchesDoNotFit(t *testing.T) {
	c := withSecondTerm(t)
	want, second := c.leader.values(), c.nodes[2].bases(1, 200)[0]
	c.leader.recut(8, second+4, 1, 12)
	c.nodes[2].damageAt(8)
	c.wantOutvoted(want)
}

// The only replica with the right records has not applied them yet, and refuses them.
func TestALaggingReplicaDoesNotLetWrongRecordsSpread(t *testing.T) {
	c := withReplicas(t, 3, 2)
	want := c.leader.values()
	c.leader.recut(8, 12, 4, 4)
	c.nodes[1].damageAt(8)
	c.advance(time.Minute)
	c.nodes[2].apply()
	c.wantOutvoted(want)
}

// Two of five replicas have the same wrong records, and are asked first.
func TestTwoWrongSourcesDoNotWinAMajority(t *testing.T) {
	c := withReplicas(t, 5, 5)
	want := c.leader.values()
	c.nodes[0].recut(8, 12, 4, 4)
	c.nodes[1].recut(8, 12, 4, 4)
	c.nodes[4].damageAt(8)
	c.nodes[4].wantRepaired(want)
}
