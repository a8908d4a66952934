package partition

import (
	"runtime"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/long"
	"github.com/chronik-go/chronik/internal/record"
)

// Thousands of producers expire at once, and the node stops before it has removed them from the
// archive. After the restart they are removed, although no other producer expires. Otherwise their
// memory is used up for good, and new producers are refused.
func TestExpiredProducersLeaveTheMemoryAfterARestart(t *testing.T) {
	c := newCluster(t, 1, func(c *cluster) {
		c.cfg.ProducerExpiry, c.cfg.ProducerCheck = time.Hour, time.Minute
		c.limits.ActiveProducers, c.limits.QuietProducers = 4, 1
	})
	c.elect(0, false)
	c.produceFromMany(100)
	nd := c.nodes[0]
	for nd.p.st.producers.expired == 0 {
		c.advance(time.Minute)
		c.propose(false)
		c.commit()
		nd.apply()
	}
	nd.p.upkeep.flush()
	if n := nd.p.ProducerCount(); n < 90 {
		t.Fatalf("%d producers are left before the restart", n)
	}
	nd.crash(1, true)
	nd.apply()
	c.settle()
	if n := nd.p.ProducerCount(); n != 0 {
		t.Errorf("%d expired producers are still there", n)
	}
}

// Partitions that once had many producers take no more memory than others.
func TestExpiredProducersGiveTheirMemoryBack(t *testing.T) {
	long.OneThread(t)
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	before, all := heap(), make([]*producerTable, 10)
	for i := range all {
		all[i] = newProducerTable()
		for id := range int64(3 * activeProducers) {
			all[i].observe(&record.Header{ProducerID: id, BaseOffset: id}, uint64(id+1))
		}
		all[i].expire(3 * activeProducers)
		for !all[i].sweep(sweptAtOnce) {
		}
	}
	if left := (heap() - before) / int64(len(all)); left > 100<<10 {
		t.Errorf("%d bytes are left of the producers of each partition", left)
	}
	runtime.KeepAlive(all)
}

// The producers of a partition without writes expire although its nodes start more often than
// that. Otherwise they fill the memory for good, and new producers are refused.
func TestProducersOfAnIdlePartitionExpireAcrossRestarts(t *testing.T) {
	c := newCluster(t, 2, func(c *cluster) {
		c.cfg.ProducerExpiry, c.cfg.ProducerCheck = time.Hour, time.Minute
		c.limits.ActiveProducers, c.limits.QuietProducers = 4, 1
	})
	c.elect(0, false)
	c.produceFromMany(100)
	run := func(minutes, want int) {
		t.Helper()
		for range minutes {
			c.advance(time.Minute)
			c.flow()
		}
		for _, nd := range c.nodes {
			if n := nd.p.ProducerCount(); n != want {
				t.Fatalf("node %d knows %d producers, want %d", nd.id, n, want)
			}
		}
	}
	run(40, 100)
	for _, nd := range c.nodes {
		nd.crash(1, true)
		nd.apply()
	}
	c.elect(1, false)
	run(15, 100)
	run(20, 0)
	last := c.lastIndex()
	if run(10, 0); c.lastIndex() != last {
		t.Errorf("%d entries were written without any producers", c.lastIndex()-last)
	}
}
