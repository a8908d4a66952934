package partition

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/transport"
)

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

// withSecondTerm returns a cluster whose first node leads. Its second term begins at offset 8.
func withSecondTerm(t *testing.T) *cluster {
	c := newCluster(t, 3, nil)
	for _, batches := range []int{2, 58} {
		c.elect(0, false)
		for range batches {
			c.send(batchSpec{records: 4, value: fmt.Sprintf("%050d", 1)})
			c.flow()
		}
	}
	c.flushAll()
	return c
}

// wantOutvoted lets the leader compare the replicas, and expects the right records on all of them.
func (c *cluster) wantOutvoted(want map[int64]string) {
	c.t.Helper()
	for range 4 {
		c.advance(time.Minute)
		c.leader.scrub()
		c.advance(time.Minute)
		if c.leader.p.health.Unfit() {
			c.elect(1, false)
			c.flow()
		}
	}
	for _, nd := range c.nodes {
		if d := nd.p.Damage(); len(d) > 0 {
			c.t.Errorf("node %d: still %+v", nd.id, d)
		} else if got := nd.values(); !maps.Equal(got, want) {
			c.t.Errorf("node %d has wrong records, and %q at offset 8", nd.id, got[8])
		}
	}
}

// A damaged leader asks the replica with wrong records, and then hands over to the third one.
func TestTheSecondSourceIsAnotherAfterAChangeOfLeaders(t *testing.T) {
	c := withSecondTerm(t)
	want := c.leader.values()
	c.nodes[1].recut(8, 12, 4, 4)
	c.leader.damageAt(8)
	for len(c.net) == 0 && c.leader.m.Step() {
	}
	c.elect(2, false)
	c.flow()
	c.wantOutvoted(want)
}

// The leader's wrong records have an older epoch than the right ones, and begin in the file in
// front of the follower's damage.
func TestARepairLeavesASourceWithAnOlderEpoch(t *testing.T) {
	c := withSecondTerm(t)
	want, second := c.leader.values(), c.nodes[2].p.current().Bases(1, 200)[0]
	c.leader.recut(8, second+8, 4, 4)
	requests := 0
	c.drop = func(env transport.Envelope) (copies int) {
		if env.Kind == transport.KindDeltaRequest {
			if requests++; requests > 2000 {
				t.Fatalf("the repair has rebuilt files without end: %+v", c.nodes[2].p.Damage())
			}
		}
		return 1
	}
	c.nodes[2].damageAt(second)
	c.wantOutvoted(want)
}

// The leader's wrong batches fit at the follower's damage, but not at the end of its file.
func TestARepairLeavesASourceWhoseBatchesDoNotFit(t *testing.T) {
	c := withSecondTerm(t)
	want, second := c.leader.values(), c.nodes[2].p.current().Bases(1, 200)[0]
	c.leader.recut(8, second+4, 1, 12)
	c.nodes[2].damageAt(8)
	c.wantOutvoted(want)
}

// The link from the leader stalls for a few seconds, and then delivers the answers to a request and
// to its repetitions. These must not take the place of the other source's answer.
func TestRepeatedAnswersDoNotSpreadWrongRecords(t *testing.T) {
	c := withSecondTerm(t)
	want := c.leader.values()
	c.leader.recut(8, 12, 4, 4)
	link := &slowFetches{}
	c.drop = link.hold
	c.nodes[2].damageAt(8)
	c.advance(2 * time.Second)
	for c.drop, c.net = nil, link.held; len(c.net) > 0; {
		c.deliver()
	}
	c.wantOutvoted(want)
}

// withReplicas returns a cluster of n replicas. Only the first ones have applied its records.
// New terms begin at the given offsets.
func withReplicas(t *testing.T, n, current int, terms ...int64) *cluster {
	c := newCluster(t, n, nil)
	for offset := int64(0); offset < 160; offset += 4 {
		if offset == 0 || slices.Contains(terms, offset) {
			c.elect(0, false)
		}
		c.send(batchSpec{records: 4, value: fmt.Sprintf("%050d", 1)})
		c.propose(false)
		c.commit()
		for _, nd := range c.nodes[:current] {
			nd.apply()
		}
	}
	c.advance(10 * time.Second)
	return c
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

// Both followers doubt the leader, which alone has the batch at offset 20.
func TestADoubtedSourceSuppliesWhatNoOtherHas(t *testing.T) {
	c := withReplicas(t, 3, 3)
	want := c.leader.values()
	c.leader.recut(8, 16, 4, 4)
	for i, nd := range c.nodes[1:] {
		nd.damageAt(20)
		nd.damageAt(8 + 4*int64(i))
	}
	c.wantOutvoted(want)
}

// The leader's wrong batches end within a follower's sound one, which is the last right copy.
func TestAWrongSourceCostsNoSoundBatch(t *testing.T) {
	c := withReplicas(t, 3, 3)
	want := c.leader.values()
	c.leader.recut(8, 16, 3, 4)
	c.nodes[1].damageAt(8)
	c.nodes[2].damageAt(12)
	for range 100 { // this repair begins first
		c.nodes[1].m.Step()
		if c.leader.m.Step(); len(c.net) > 0 {
			c.deliver()
		}
	}
	c.wantOutvoted(want)
}

// A wrong source's batch ends within the only right copy of another batch, and no replica has a
// batch that begins there. That copy must stay readable.
func TestAWrongSourceDoesNotMakeASoundBatchCountAsDamaged(t *testing.T) {
	c := withReplicas(t, 3, 3)
	want := c.leader.values()
	c.nodes[1].recut(24, 56, 3, 4)
	c.nodes[0].damageAt(24)
	c.nodes[1].damageAt(31)
	c.nodes[2].damageAt(28)
	for i := range 1000 {
		c.nodes[0].m.Step()
		if i%10 == 0 { // the others repair more slowly
			c.nodes[1].m.Step()
			c.nodes[2].m.Step()
		}
		if len(c.net) > 0 {
			c.deliver()
		}
		for _, d := range c.nodes[0].p.Damage() {
			if d.To > 28 {
				t.Fatalf("sound records count as damaged: %+v", d)
			}
		}
	}
	c.advance(time.Minute)
	c.wantOutvoted(want)
}

// One wrong source's batch ends where no right one begins, and a second wrong source supplies the
// next batch. The repair must doubt the first source too. No replica is sound and could take over.
func TestARepairLeavesTwoSourcesWhoseBatchesDoNotFit(t *testing.T) {
	c := withReplicas(t, 5, 5)
	want := c.leader.values()
	c.nodes[0].recut(8, 32, 3, 3)
	c.nodes[1].recut(8, 32, 3, 3)
	for i, offsets := range [][]int64{{26, 23, 14, 11}, {26, 14}, {8}, {8}, {20}} {
		for _, offset := range offsets {
			c.nodes[i].damageAt(offset)
		}
	}
	for range 3 {
		c.advance(time.Minute)
		c.leader.scrub()
	}
	for _, nd := range c.nodes[2:] {
		if d := nd.p.Damage(); len(d) > 0 {
			t.Errorf("node %d: still %+v", nd.id, d)
		}
	}
	c.elect(2, false)
	c.flow()
	c.wantOutvoted(want)
}

// A replica supplies wrong records, and is removed before the rebuild ends. The only source that
// is left has the right ones.
func TestARemovedSupplierDoesNotSpreadWrongRecords(t *testing.T) {
	c := withReplicas(t, 3, 3)
	want, bad := c.leader.values(), c.nodes[1]
	bad.recut(8, 12, 4, 4)
	c.leader.damageAt(8)
	c.drop = func(env transport.Envelope) (copies int) {
		if env.Kind == transport.KindDeltaChunk {
			c.removed = bad
		}
		return 1
	}
	c.advance(time.Minute)
	c.leader.scrub()
	c.advance(time.Minute)
	for _, nd := range []*node{c.leader, c.nodes[2]} {
		if got := nd.values(); !maps.Equal(got, want) {
			t.Errorf("node %d has %q at offset 8", nd.id, got[8])
		}
	}
}

// A follower has damage where the leader has wrong records, and is outvoted in another file. The
// damaged file's sum still shows which source is right.
func TestAReplicaThatDivergedInAnotherFileDoesNotSpreadWrongRecords(t *testing.T) {
	c := withReplicas(t, 3, 3)
	want, nd := c.leader.values(), c.nodes[2]
	c.leader.recut(8, 12, 4, 4)
	nd.recut(120, 124, 4, 4)
	c.drop = func(env transport.Envelope) (copies int) {
		if env.Kind == transport.KindDeltaRequest {
			return 0
		}
		return 1
	}
	nd.damageAt(8)
	c.leader.scrub()
	c.settle()
	if !nd.p.health.Diverged() {
		t.Fatal("the follower was not outvoted")
	}
	c.drop = nil
	c.wantOutvoted(want)
}

// Each source is wrong at another one of a follower's damaged batches. A copy of either would
// outvote the last right copy of one batch.
func TestSourcesThatDifferFromEachOtherAreNoMajority(t *testing.T) {
	c := withReplicas(t, 3, 3)
	want := c.leader.values()
	offsets := []int64{24, 8}
	for i, offset := range offsets {
		c.nodes[i].recut(offset, offset+4, 4, 4)
		c.nodes[2].damageAt(offset)
	}
	for i := range 4 {
		c.advance(time.Minute)
		c.elect(i%2, false)
		c.flow()
		c.leader.scrub()
	}
	for i, offset := range offsets {
		if got := c.nodes[1-i].values()[offset]; got != want[offset] {
			t.Errorf("node %d has %q at offset %d", 1-i, got, offset)
		}
	}
}

// Only the wrong replica has the batch at offset 28. Its later batches do not fit, and must come
// from another source.
func TestADoubtedSourceIsLeftAfterTheBatchThatOnlyItHas(t *testing.T) {
	c := withReplicas(t, 3, 3)
	want := c.leader.values()
	c.nodes[2].recut(32, 60, 1, 3)
	for i, offsets := range [][]int64{{64, 44, 40, 32, 28}, {52, 36, 28}, {54, 42, 39}} {
		for _, offset := range offsets {
			c.nodes[i].damageAt(offset)
		}
	}
	c.wantOutvoted(want)
}

// The first node's wrong records have an older epoch than the right ones. The contradiction must
// not make the last right copy of a batch count as damaged.
func TestAnOlderEpochCostsNoSoundBatch(t *testing.T) {
	for name, damage := range map[string][][]int64{
		"in a source":            {nil, {8}, {16}},
		"at two damaged batches": {nil, {16, 8}, nil},
	} {
		for _, silence := range []time.Duration{0, 7 * time.Second} {
			t.Run(fmt.Sprint(name, " ", silence), func(t *testing.T) {
				c := withSecondTerm(t)
				want := c.leader.values()
				c.leader.recut(8, 24, 4, 4)
				for i, offsets := range damage {
					for _, offset := range offsets {
						c.nodes[i].damageAt(offset)
					}
				}
				c.drop = func(env transport.Envelope) (copies int) {
					if env.From == 101 {
						return 0
					}
					return 1
				}
				c.advance(silence)
				c.drop = nil
				c.wantOutvoted(want)
			})
		}
	}
}

// The replica with the older epoch repairs first, and alone has the right batch at offset 24.
func TestAReplicaWithAnOlderEpochStillSuppliesItsLaterBatches(t *testing.T) {
	c := withSecondTerm(t)
	want := c.leader.values()
	c.leader.recut(8, 24, 4, 4)
	for i, offset := range []int64{8, 24, 24} {
		c.nodes[i].damageAt(offset)
	}
	c.drop = func(env transport.Envelope) (copies int) {
		if env.Kind == transport.KindDeltaRequest && env.From != 100 {
			return 0
		}
		return 1
	}
	c.advance(time.Second)
	c.drop = nil
	c.wantOutvoted(want)
}
