package partition

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/partition/producers"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// produceFromMany sends a batch of two records from each of n producers.
func (c *cluster) produceFromMany(n int) {
	c.t.Helper()
	for i := range n {
		c.send(batchSpec{records: 2, producer: int64(1000 + i)})
		if i%500 == 499 || i == n-1 {
			c.flow()
		}
	}
}

// A retry is answered with the offset of its original, however many other producers have written
// since, and after leader changes, restarts and catch-ups.
func TestARetryIsKnownHoweverManyProducersWroteSince(t *testing.T) {
	const many = 12_000
	c := newCluster(t, 3, func(c *cluster) { c.cfg.Segment.SegmentBytes = 1 << 20 })
	c.elect(0, false)
	first := batchSpec{records: 3, producer: 7}
	c.send(first)
	c.flow()
	c.produceFromMany(many)
	end := c.leader.p.HighWatermark()
	retried := func(when string) {
		t.Helper()
		r := c.send(first)
		again := c.send(batchSpec{records: 2, producer: 1000 + many/2})
		c.flow()
		if r.n != 1 || r.res.Err != nil || r.res.BaseOffset != 0 {
			t.Fatalf("%s: the retry of the first batch got offset %d, %v", when, r.res.BaseOffset, r.res.Err)
		}
		if again.n != 1 || again.res.Err != nil || again.res.BaseOffset != 3+many {
			t.Fatalf("%s: the retry of another batch got offset %d, %v", when, again.res.BaseOffset, again.res.Err)
		}
		if hw := c.leader.p.HighWatermark(); hw != end {
			t.Fatalf("%s: the log ended at %d and ends at %d", when, end, hw)
		}
	}
	retried("at once")
	c.advance(3 * time.Minute)
	retried("after maintenance")
	c.elect(1, false)
	retried("after a change of leaders")
	for i, nd := range c.nodes {
		nd.crash(uint64(i), true)
		nd.apply()
	}
	c.elect(2, false)
	retried("after a restart")
}

// A follower that the log no longer reaches gets all producers with the leader's snapshot.
func TestProducersComeWithASnapshot(t *testing.T) {
	long.OneThread(t)
	c := newCluster(t, 2, func(c *cluster) { c.cfg.Segment.SegmentBytes = 1 << 20 })
	c.elect(0, false)
	c.send(batchSpec{producer: 7})
	for i := range 12_000 {
		c.send(batchSpec{producer: int64(1000 + i)})
		if i%500 == 499 {
			c.propose(false)
			c.commit()
			c.leader.apply()
		}
	}
	index, term, data, err := c.leader.p.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	snap := &raftpb.Snapshot{Data: data, Metadata: &raftpb.SnapshotMetadata{Index: new(index), Term: new(term)}}
	r := &stageResult{}
	f := c.nodes[1]
	f.p.Stage(snap, c.peer(1, 0), func(err error) { r.n, r.err = r.n+1, err })
	c.fetched(r)
	if err := f.install(snap); err != nil {
		t.Fatal(err)
	}
	want := 12_001
	if n := f.p.ProducerCount(); n != want {
		t.Fatalf("the follower knows %d producers, want %d", n, want)
	}
	f.crash(3, false)
	f.apply()
	c.elect(1, false)
	again := c.send(batchSpec{producer: 7})
	c.flow()
	again.want(t, 0, nil)
}

// Producers are kept for producer.id.expiration.ms of the time that nodes have been running. It
// does not matter what timestamps their batches have, which node leads, and how often nodes start.
func TestProducersExpireByTheirAge(t *testing.T) {
	c := newCluster(t, 2, func(c *cluster) {
		c.cfg.ProducerExpiry, c.cfg.ProducerCheck = time.Hour, time.Minute
		c.limits.ActiveProducers, c.limits.QuietProducers = 4, 1
	})
	c.elect(0, false)
	for i, ts := range []int64{1, 1_600_000_000_000, c.clk.Now().UnixMilli() + 3_000_000, 0} {
		c.send(batchSpec{producer: int64(i + 1), ts: ts})
		c.flow()
	}
	for i := range 20 { // so that there is an archive, whose state has the samples
		c.send(batchSpec{producer: int64(100 + i)})
		c.flow()
	}
	known := func(n int) {
		t.Helper()
		for _, nd := range c.nodes {
			if got := nd.p.ProducerCount(); got != n {
				t.Fatalf("after %v: node %d knows %d producers, want %d", c.clk.Now().Sub(time.UnixMilli(1_700_000_000_000)), nd.id, got, n)
			}
		}
	}
	live := func(d time.Duration) {
		t.Helper()
		for ; d > 0; d -= time.Minute {
			c.send(batchSpec{producer: 500, seq: int32(c.leader.p.HighWatermark()) - 24})
			c.flow()
			c.advance(time.Minute)
			c.flow()
		}
	}
	live(25 * time.Minute)
	known(25)
	for i, nd := range c.nodes { // one after the other, and both twice
		nd.crash(uint64(i), true)
		nd.apply()
	}
	c.elect(1, false)
	live(25 * time.Minute)
	known(25)
	c.elect(0, false)
	live(20 * time.Minute)
	known(1)
	c.agree()
	if f := c.nodes[0].m.Producers(); f.Known != 1 || f.Forgotten != 24 {
		t.Errorf("figures: %+v", f)
	}
}

// Producers do not get older while a node is down, or if a clock was set during that time.
func TestNobodyIsForgottenForATimeThatNoNodeHasSeen(t *testing.T) {
	c := newCluster(t, 1, func(c *cluster) {
		unbuffered(c)
		c.cfg.ProducerExpiry, c.cfg.ProducerCheck = time.Hour, time.Minute
		c.limits.ActiveProducers, c.limits.QuietProducers = 2, 1
	})
	c.elect(0, false)
	for i := range 10 {
		c.send(batchSpec{producer: int64(1 + i)})
		c.flow()
	}
	c.advance(30 * time.Minute)
	c.send(batchSpec{producer: 1, seq: 1})
	c.flow()
	c.advance(time.Minute)
	nd := c.nodes[0]
	nd.down(1, true)
	c.clk.Advance(48 * time.Hour)
	nd.open()
	nd.apply()
	c.elect(0, false)
	c.advance(20 * time.Minute)
	c.flow()
	if n := nd.p.ProducerCount(); n != 10 {
		t.Fatalf("%d of 10 producers are known after 51 minutes", n)
	}
	c.advance(15 * time.Minute)
	c.flow()
	c.advance(time.Minute)
	if n := nd.p.ProducerCount(); n != 1 {
		t.Fatalf("%d producers are known after 67 minutes, one of which has been active since", n)
	}
}

// If the memory for producers is used up, new ones are refused, and known ones continue.
func TestNewProducersAreRefusedRatherThanOthersForgotten(t *testing.T) {
	c := newCluster(t, 2, func(c *cluster) {
		c.cfg.ProducerExpiry, c.cfg.ProducerCheck = time.Hour, time.Minute
		c.limits.ProducerBytes = 100 * producers.ActiveBytes
	})
	c.elect(0, false)
	for i := range 100 {
		c.send(batchSpec{producer: int64(1 + i)})
	}
	c.flow()
	refused := c.send(batchSpec{producer: 200})
	c.flow()
	refused.want(t, -1, ErrTooManyProducers)
	plain := c.send(batchSpec{})
	next, retry := c.send(batchSpec{producer: 1, seq: 1}), c.send(batchSpec{producer: 2})
	c.flow()
	plain.want(t, 100, nil)
	next.want(t, 101, nil)
	retry.want(t, 1, nil)
	if f := c.leader.m.Producers(); f.Known != 100 || f.Refused != 1 || f.Bytes != f.Limit {
		t.Errorf("figures: %+v", f)
	}
	c.advance(70 * time.Minute)
	c.flow()
	c.advance(time.Minute)
	again := c.send(batchSpec{producer: 200})
	c.flow()
	again.want(t, 102, nil)
}

// Producers are remembered after their records have been deleted, as in Kafka.
func TestProducersOutliveTheirRecords(t *testing.T) {
	c := newCluster(t, 2, nil)
	c.elect(0, false)
	c.send(batchSpec{producer: 1})
	c.fillAll(20)
	c.leader.p.DeleteRecords(-1, func(int64, error) {})
	c.flow()
	c.advance(2 * time.Minute)
	for i, nd := range c.nodes {
		nd.crash(uint64(i), true)
		nd.apply()
	}
	c.elect(1, false)
	if c.leader.p.LogStart() == 0 {
		t.Fatal("nothing was deleted")
	}
	retry, gap := c.send(batchSpec{producer: 1}), c.send(batchSpec{producer: 1, seq: 2})
	c.flow()
	retry.want(t, 0, nil)
	gap.want(t, -1, ErrOutOfOrderSequence)
}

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
	for producersOf(nd.p).ExpiredIndex() == 0 {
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
