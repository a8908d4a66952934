package partition

import (
	"fmt"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/partition/integrity"
	"github.com/chronik-go/chronik/internal/transport"
	"github.com/chronik-go/chronik/internal/vfs"
)

func (c *cluster) beginSearch() {
	differs := integrity.Message{Kind: integrity.PointDiffers, To: c.leader.p.HighWatermark()}
	c.leader.p.Receive(transport.Envelope{Kind: transport.KindProof, Body: differs.Encode()}, c.peer(c.leader.id, 1))
}

// The leader compacts while its search reads. The sum of the remaining batches condemns no replica.
func TestCompactionDuringASearchCondemnsNoReplica(t *testing.T) {
	for replicas := 2; replicas <= 3; replicas++ {
		c := newCluster(t, replicas, func(c *cluster) {
			c.cfg.Compaction = Compaction{Enabled: true, Only: true, MinDirtyRatio: 0.1}
		})
		c.elect(0, false)
		for i := range 200 {
			c.write(fmt.Sprint(i%7), fmt.Appendf(nil, "%050d", i))
		}
		c.flow()
		c.flushAll()
		c.settle()
		c.beginSearch()
		c.leader.fs.SetHook(func(op vfs.Op, _ string, _ time.Duration) {
			if op == vfs.OpRead {
				c.leader.fs.SetHook(nil)
				c.leader.clean()
			}
		})
		c.drop = noChunks
		c.settle()
		if c.leader.p.current().CleanPoint().Holes == 0 {
			t.Fatal("nothing was compacted: the test tests nothing")
		}
		for _, nd := range c.nodes {
			if d := nd.p.Damage(); len(d) > 0 {
				t.Errorf("node %d of %d: %+v", nd.id, replicas, d)
			}
		}
	}
}

// Each search reads the log up to the leader's damage, and the follower reports the same
// difference again.
func TestASearchThatEndsEarlyIsRepeatedEverMoreRarely(t *testing.T) {
	c := withSecondTerm(t)
	c.drop = noChunks
	c.leader.damageAt(200)
	searches := map[int]bool{}
	for i := range 32 {
		c.advance(10 * time.Second)
		c.leader.fs.SetHook(func(op vfs.Op, _ string, _ time.Duration) {
			if op == vfs.OpRead {
				searches[i] = true
			}
		})
		c.beginSearch()
		c.settle()
		c.leader.fs.SetHook(nil)
	}
	if n := len(searches); n < 2 || n > 8 {
		t.Errorf("32 reports led to %d searches", n)
	}
}
