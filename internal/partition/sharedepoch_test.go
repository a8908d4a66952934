package partition

import (
	"bytes"
	"fmt"
	"testing"
	"time"
)

// Two replicas believe a raised epoch, and refuse all later batches, also to each other. Only the
// third one can contradict them.
func TestOneSoundReplicaCorrectsAnEpochThatHasSpread(t *testing.T) {
	correctsSpreadEpoch(t, 3)
}

// A majority contradicts the epoch, but each of the two replicas can supply it to the other again.
func TestTwoReplicasDoNotExchangeARaisedEpochForGood(t *testing.T) {
	correctsSpreadEpoch(t, 5)
}

func correctsSpreadEpoch(t *testing.T, replicas int) {
	c := newCluster(t, replicas, func(c *cluster) {
		c.cfg.Segment.SegmentBytes = 750
		c.cfg.Compaction = Compaction{Enabled: true, DeleteRetention: 24 * time.Hour}
	})
	c.elect(0, false)
	for i := range 24 {
		c.write(fmt.Sprint(max(i, 1)), make([]byte, 60))
		c.flow()
	}
	c.advance(10 * time.Second)
	c.cleanedByAll()
	c.flushAll()
	first := c.nodes[0]
	want, last := first.contents(), first.p.current().Bases(11, 24)[0]-1
	first.changeEpoch(first.position(last))
	c.elect(0, false)
	c.nodes[1].damageAt(last)
	c.advance(time.Second)
	for range 2 {
		c.nodes[0].scrub()
		c.advance(time.Second)
		c.nodes[1].scrub()
		c.elect(2, false)
		c.flow()
		c.leader.scrub()
		c.advance(2 * time.Minute)
	}
	for _, nd := range c.nodes {
		if d := nd.p.Damage(); len(d) > 0 {
			t.Errorf("node %d: still %+v", nd.id, d)
		} else if !bytes.Equal(nd.contents(), want) {
			t.Errorf("node %d has other batches", nd.id)
		}
	}
}
