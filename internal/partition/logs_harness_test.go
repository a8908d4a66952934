package partition

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/storage/record"
)

// writeKeys commits one batch with a record for each key. Only the leader applies it.
func (c *cluster) writeKeys(keys ...string) {
	c.t.Helper()
	b := record.NewBuilder()
	for _, key := range keys {
		b.Add(1_700_000_000_000, []byte(key), make([]byte, 20))
	}
	batch, err := b.Build()
	if err != nil {
		c.t.Fatal(err)
	}
	c.leader.p.Produce(batch, nil)
	c.propose(false)
	c.commit()
	c.leader.apply()
}

// writeLasting commits n batches of three records that no later record replaces.
func (c *cluster) writeLasting(n int) {
	c.t.Helper()
	for range n {
		at := c.leader.p.EndOffset()
		c.writeKeys(fmt.Sprint(at), fmt.Sprint(at+1), fmt.Sprint(at+2))
	}
}

// applyAndCompact lets all replicas apply everything, and compacts those given.
func (c *cluster) applyAndCompact(nodes ...*node) {
	c.t.Helper()
	c.flow()
	c.advance(10 * time.Second)
	for _, nd := range nodes {
		nd.clean()
	}
}

// overwritten returns replicas of a compacted topic with several files. Compaction leaves nothing
// of the second one.
func overwritten(t *testing.T, replicas int) *cluster {
	c := newCluster(t, replicas, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true, Only: true} })
	c.elect(0, false)
	for i := range 110 {
		key := "often"
		if i%5 == 0 && (i < 20 || i > 50) {
			key = fmt.Sprint(i)
		}
		c.write(key, fmt.Appendf(nil, "%0100d", i))
	}
	c.flow()
	c.advance(10 * time.Second)
	return c
}

// sparse returns a cluster whose replicas have compacted away every other record of the first half.
func sparse(t *testing.T) *cluster {
	t.Helper()
	c := compactedCluster(t)
	for i := range 60 {
		c.write(fmt.Sprint("stays", i), fmt.Appendf(nil, "%0100d", i))
		c.write("k", fmt.Appendf(nil, "%0100d", i))
	}
	for i := range 100 {
		c.write(fmt.Sprint("k", i%3), fmt.Appendf(nil, "%060d", i))
	}
	c.nodes[1].apply()
	c.advance(10 * time.Second)
	c.cleanedByAll()
	c.advance(10 * time.Second)
	return c
}

// withYoungRecords returns an only replica with 25 flushed records, nine in a file. Those in
// [from, to) have the timestamp now, and the others are two hours older. The first two share a key.
func withYoungRecords(t *testing.T, from, to int64) (nd *node, now int64) {
	c := newCluster(t, 1, func(c *cluster) {
		c.cfg.Segment.SegmentBytes = 1500
		c.cfg.Compaction.Enabled = true
	})
	c.elect(0, false)
	now = c.clk.Now().UnixMilli()
	for i := range int64(25) {
		ts := now - 2*time.Hour.Milliseconds() + i
		if from <= i && i < to {
			ts = now
		}
		c.writeStamped(ts, fmt.Sprint(max(i, 1)), make([]byte, 80))
	}
	c.leap(10 * time.Second)
	c.leap(10 * time.Second)
	c.flushAll()
	return c.nodes[0], now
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
