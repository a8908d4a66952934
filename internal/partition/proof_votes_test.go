package partition

import (
	"fmt"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/partition/integrity"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// withOneFile returns a cluster whose first node leads. One comparison covers all of its records.
func withOneFile(t *testing.T, replicas int) *cluster {
	c := newCluster(t, replicas, nil)
	c.elect(0, false)
	c.fillAll(10)
	c.flushAll()
	c.settle()
	return c
}

// heldSums lets the leader scrub, and returns the followers' undelivered answers by node.
func (c *cluster) heldSums() map[int]message {
	c.leader.scrub()
	for len(c.net) > 0 {
		c.deliver()
	}
	for _, nd := range c.nodes {
		nd.p.checker.Step()
	}
	sums := map[int]message{}
	for _, m := range c.net {
		sums[m.from] = m
	}
	c.net = nil
	return sums
}

func (c *cluster) arrive(messages ...message) {
	c.net = append(c.net, messages...)
	c.settle()
}

// A move has copied the leader's wrong records to a fourth replica. It is cancelled after that
// replica has answered. Two votes of four must not count as two of three.
func TestARemovedReplicaMakesNoMajority(t *testing.T) {
	c := withOneFile(t, 4)
	want := c.leader.values()
	c.leader.forge(8)
	c.nodes[3].forge(8)
	sums := c.heldSums()
	c.arrive(sums[3], sums[1])
	c.nodes[3].stop()
	c.nodes = c.nodes[:3]
	c.arrive(sums[2])
	c.wantOutvoted(want)
}

// Both followers contradict the leader, and one is removed before the other's answer arrives.
func TestALeaderIsOutvotedWhileThreeReplicasBecomeTwo(t *testing.T) {
	c := withOneFile(t, 3)
	want := c.leader.values()
	c.leader.forge(8)
	sums := c.heldSums()
	c.arrive(sums[2])
	c.nodes[2].stop()
	c.nodes = c.nodes[:2]
	c.arrive(sums[1])
	c.wantOutvoted(want)
}

// The leader's metadata lacks the third replica. The rule for two replicas must not apply.
func TestALeaderWithOldMetadataIsNotBelieved(t *testing.T) {
	c := withOneFile(t, 3)
	want := c.leader.values()
	c.leader.forge(8)
	c.unlisted = c.nodes[2]
	c.leader.scrub()
	c.advance(time.Minute)
	c.unlisted = nil
	c.wantOutvoted(want)
}

// A follower says twice that it can't tell its sum. The leader still waits for all others.
func TestARepeatedAnswerCountsOnce(t *testing.T) {
	c := withOneFile(t, 5)
	c.drop = noChunks
	c.nodes[1].damageAt(3)
	c.nodes[4].forge(8)
	sums := c.heldSums()
	c.arrive(sums[1], sums[1], sums[2], sums[3], sums[4])
	if !c.nodes[4].p.health.Diverged() {
		t.Error("the wrong records stay")
	}
}

// A search can't explain a wrong sum where records were compacted. It is repeated ever more rarely,
// but at once for a new difference.
func TestASearchThatDecidesNothingPauses(t *testing.T) {
	c := newCluster(t, 3, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true, Only: true, MinDirtyRatio: 0.1} })
	c.elect(0, false)
	c.fillAll(100)
	c.flushAll()
	c.settle()
	c.leader.clean()
	searches := func(rounds int) (n int) {
		for range rounds {
			searched := 0
			c.drop = func(env transport.Envelope) (copies int) {
				if m, err := integrity.DecodeMessage(env.Body); env.Kind == transport.KindProof && err == nil && m.Kind == integrity.CompareRange {
					searched = 1
				}
				return 1
			}
			c.fill(1)
			c.flow()
			c.advance(30 * time.Second)
			n += searched
		}
		return n
	}
	c.nodes[1].p.machine.UpdateChecksum(func(at *integrity.Point) { at.Sum++ })
	if n := searches(50); n < 2 || n > 8 {
		t.Errorf("%d searches in 50 rounds", n)
	}
	c.nodes[1].p.machine.UpdateChecksum(func(at *integrity.Point) { at.Sum++ })
	if searches(2) == 0 {
		t.Error("no search for a new difference")
	}
}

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
		if c.leader.p.current().State().Holes == 0 {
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
