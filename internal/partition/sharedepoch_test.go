package partition

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/throttle"
)

// Two replicas believe a raised epoch, and refuse all later batches, also to each other. Only the
// third one can contradict them.
func TestOneSoundReplicaCorrectsAnEpochThatHasSpread(t *testing.T) {
	correctsSpreadEpoch(t, 3, func(*node, int64) {})
}

// A majority contradicts the epoch, but each of the two replicas can supply it to the other again.
func TestTwoReplicasDoNotExchangeARaisedEpochForGood(t *testing.T) {
	correctsSpreadEpoch(t, 5, func(*node, int64) {})
}

// The answer that contradicts the epoch uses up the throttle for longer than SourceTimeout.
func TestAThrottledReplicaCorrectsAnEpochThatHasSpread(t *testing.T) {
	correctsSpreadEpoch(t, 3, func(sound *node, _ int64) {
		sound.c.throttleable = true
		sound.m.catchup.Throttle = &throttle.Replication{
			Leader:   throttle.NewLimit(func() int64 { return 12 }),
			Replicas: func(string) (leader, follower throttle.Replicas) { return throttle.ParseReplicas("*"), follower },
		}
	})
}

// The sound replica has removed some or all records of the batch at which the raised epoch begins.
func TestACompactedReplicaCorrectsAnEpochThatHasSpread(t *testing.T) {
	for _, removed := range []int64{1, 2, 12} {
		t.Run(fmt.Sprint(removed), func(t *testing.T) {
			correctsSpreadEpoch(t, 3, func(sound *node, raised int64) {
				for i := range removed {
					sound.c.writeKeys(fmt.Sprint(raised + i))
				}
				sound.c.writeLasting(12)
				sound.c.flow()
				sound.c.advance(10 * time.Second)
				sound.clean()
			})
		})
	}
}

// correctsSpreadEpoch calls meanwhile once the batch at raised has a raised epoch on two replicas.
func correctsSpreadEpoch(t *testing.T, replicas int, meanwhile func(sound *node, raised int64)) {
	c := newCluster(t, replicas, func(c *cluster) {
		c.cfg.Segment.SegmentBytes = 750
		c.cfg.Compaction = Compaction{Enabled: true, DeleteRetention: 24 * time.Hour}
	})
	c.elect(0, false)
	for i := range 24 {
		c.writeKeys(fmt.Sprint(max(2*i, 1)), fmt.Sprint(2*i+1))
		c.flow()
	}
	c.advance(10 * time.Second)
	c.cleanedByAll()
	c.flushAll()
	first := c.nodes[0]
	last := first.p.current().Bases(21, 48)[0] - 2
	first.changeEpoch(first.position(last))
	c.elect(0, false)
	c.nodes[1].damageAt(last)
	c.advance(time.Second)
	meanwhile(c.nodes[2], last)
	want := c.nodes[2].contents()
	for range 2 {
		c.nodes[0].scrub()
		c.advance(time.Second)
		c.nodes[1].scrub()
		c.elect(2, false)
		c.flow()
		c.leader.scrub()
		c.advance(10 * time.Minute)
	}
	for _, nd := range c.nodes {
		if d := nd.p.Damage(); len(d) > 0 {
			t.Errorf("node %d: still %+v", nd.id, d)
		} else if !bytes.Equal(nd.contents(), want) {
			t.Errorf("node %d has other batches", nd.id)
		}
	}
}
