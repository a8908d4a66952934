package txn

import (
	"fmt"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/budget"
	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/partition"
)

// limits sets Config.IDBytes for so many ids, and Config.OpenBytes.
func limits(ids, openBytes int64) func(*Config) {
	return func(c *Config) {
		c.IDBytes = ids * entryBytes
		c.OpenBytes = openBytes
	}
}

// transact starts a producer, and commits a transaction.
func (w *world) transact(id string) {
	w.t.Helper()
	p := w.init(id, anew).ok()
	w.join(id, p, false, 0, 1, 2).ok()
	w.finish(id, p, true, true).ok()
}

// leaveIDsBehind creates ids until the node rejects one, and returns how many it has accepted.
func (w *world) leaveIDsBehind(name func(int) string) (n int) {
	for n < 10_000 && w.init(name(n), anew).err == nil {
		n++
	}
	w.init(name(n), anew).is(ErrNotAvailable)
	return n
}

func sinkID(i int) string { return fmt.Sprint("sink-", i) }

// holdsNothing checks that the nodes count no memory.
func (w *world) holdsNothing() {
	w.t.Helper()
	for _, c := range w.nodes {
		holdsNothing(w.t, c)
	}
}

func holdsNothing(t *testing.T, c *Coordinator) {
	t.Helper()
	b := &c.budgets
	for i, p := range []*pool{&b.stored, &b.idle, &b.busy, &b.markers} {
		if used := p.used.Load(); used != 0 {
			t.Errorf("pool %d still counts %d bytes", i, used)
		}
	}
}

func firstPartitions(n int32) (all []int32) {
	for i := range n {
		all = append(all, i)
	}
	return all
}

func TestAFullIndexRejectsOnlyNewIDs(t *testing.T) {
	w := newWorld(t, 2, limits(2000, 10_000))
	w.transact("billing")

	leftovers := w.leaveIDsBehind(sinkID)
	u := w.nodes[0].IDUsage()
	if holder := u.Largest(); leftovers != 2000 || !u.Rejecting || holder.Name != "sink-*" || holder.Items < 1900 {
		t.Errorf("%d leftovers: %+v, %+v", leftovers, u, holder)
	}
	w.transact("billing")
	w.lead(1)
	w.transact("billing")
	if listed := len(w.list(false)); listed != leftovers+1 {
		t.Errorf("%d of %d ids are listed", listed, leftovers+1)
	}

	w.clock.Advance(8 * 24 * time.Hour)
	w.holdsNothing()
	w.transact("new")
}

func TestIDsWithoutAPatternPutTheBlameOnNobodyElse(t *testing.T) {
	w := newWorld(t, 1, limits(2000, 0))
	for checkpoint := range 200 {
		w.init(fmt.Sprint("flink-0-", checkpoint), anew).ok()
	}
	w.leaveIDsBehind(func(i int) string { return fmt.Sprintf("mailer-x%xz", i) })

	if holder := w.nodes[0].IDUsage().Largest(); holder != (budget.Holder{}) {
		t.Errorf("%+v is blamed", holder)
	}
}

func TestIdleIDsAreOutsideTheCapOfAPartition(t *testing.T) {
	w := newWorld(t, 1, func(c *Config) { c.IDsPerShard = 10 })
	for i := range 100 {
		w.transact(sinkID(i))
	}
	w.nodes[0].Each(func(st coord.State) {
		if n := len(st.(*shard).ids); n != 10 {
			t.Errorf("%d ids are in memory", n)
		}
	})

	w.log.hold = true
	for i := range 10 {
		w.init(sinkID(i), anew).waits()
	}
	w.init(sinkID(10), anew).is(ErrNotAvailable)
	if u := w.nodes[0].CountUsage(); u.Used != 10 || !u.Rejecting {
		t.Errorf("%+v", u)
	}

	w.log.release(nil)
	w.transact(sinkID(10))
}

func TestIDsThatWaitForAStalledLogAreBounded(t *testing.T) {
	w := newWorld(t, 1, limits(0, 20_000))
	w.log.hold = true
	w.leaveIDsBehind(sinkID)
	if u := w.nodes[0].OpenUsage(); u.Used > u.Limit+1000 || !u.Rejecting || u.Largest().Name != "sink-*" {
		t.Errorf("%+v, %+v", u, u.Largest())
	}

	w.log.release(nil)
	w.transact("billing")
}

// Three nodes lead one partition each, and admit ids until they are nearly full. Then one node leads all partitions.
func TestWhatAClusterHasAdmittedFitsAfterTheLossOfNodes(t *testing.T) {
	logs := []*memLog{{term: 1, leader: 0}, {term: 1, leader: 1}, {term: 1, leader: 2}}
	var nodes int
	w := newWorld(t, 3, limits(3000, 0), func(c *Config) {
		replicas := []*replica{{logs[0], nodes}, {logs[1], nodes}, {logs[2], nodes}}
		nodes++
		c.Partitions = func() int32 { return 3 }
		c.Log = func(p int32) (coord.Log, bool) { return replicas[p], true }
	})
	transact := func(id string) {
		w.leader = logs[coord.PartitionOf(id, 3)].leader
		w.transact(id)
	}
	for i := range 2800 {
		transact(sinkID(i))
	}
	before := max(w.nodes[0].IDUsage().Used, w.nodes[1].IDUsage().Used, w.nodes[2].IDUsage().Used)

	for _, l := range logs {
		l.leader = 0
		l.term++
	}
	w.settle()
	if u := w.nodes[0].IDUsage(); u.Used != before || w.nodes[0].budgets.stored.used.Load() > u.Limit {
		t.Errorf("%d bytes before the failover, and then %+v", before, u)
	}
	for i := range 40 {
		transact(sinkID(2800 + i))
	}
}

// A checkpoint commits nothing until every subtask has written to all its partitions. A limit on open transactions would
// make the last subtasks wait for the first ones, which wait for the checkpoint.
func TestAWideCheckpointDoesNotDeadlock(t *testing.T) {
	const subtasks, partitions, openBytes = 40, 100, 50_000
	var unanswered []func(error)
	w := newWorld(t, 1, limits(0, openBytes), func(c *Config) {
		c.End = func(_ Partition, _ partition.Ending, done func(error)) { unanswered = append(unanswered, done) }
	})
	b := &w.nodes[0].budgets

	var producers []who
	for i := range subtasks {
		producers = append(producers, w.init(sinkID(i), anew).ok())
	}
	for p := range int32(partitions) {
		for i := range subtasks {
			w.join(sinkID(i), producers[i], false, p).ok()
		}
	}
	for i := range subtasks {
		w.finish(sinkID(i), producers[i], true, false).ok()
	}

	markers := 0
	for ; len(unanswered) > 0; markers++ {
		if used := b.idle.used.Load() + b.markers.used.Load(); used > openBytes+partitions*markerBytes {
			t.Fatalf("%d bytes are in use", used)
		}
		done := unanswered[0]
		unanswered = unanswered[1:]
		done(nil)
		w.step()
	}
	if stats := w.nodes[0].Stats(); markers != subtasks*partitions || stats.Committed != subtasks || stats.Open != 0 {
		t.Errorf("%d markers, %+v", markers, stats)
	}
}

func TestWideTransactionsWithOfflinePartitionsDelayNoSmallOne(t *testing.T) {
	w := newWorld(t, 1, limits(0, 10_000), func(c *Config) {
		end := c.End
		c.End = func(p Partition, e partition.Ending, done func(error)) {
			if p.Index > 2 {
				done(ErrNotAvailable)
				return
			}
			end(p, e, done)
		}
	})
	for i := range 5 {
		p := w.init(sinkID(i), anew).ok()
		w.join(sinkID(i), p, false, firstPartitions(100)...).ok()
		w.finish(sinkID(i), p, true, false).ok()
	}
	if u := w.nodes[0].OpenUsage(); u.Used < u.Limit || u.Largest().Name != sinkID(0) {
		t.Errorf("%+v, %+v", u, u.Largest())
	}

	w.transact("billing")
	w.stateIs("billing", CompleteCommit)
}

func TestAbandonedTransactionsLockNobodyOut(t *testing.T) {
	w := newWorld(t, 2, limits(0, 10_000))
	for i := range 100 {
		w.join(sinkID(i), w.init(sinkID(i), anew).ok(), false, firstPartitions(50)...).ok()
	}
	w.transact("billing")
	w.lead(1)
	w.transact("flink-0-1")
	if open := w.nodes[1].Stats().Open; open != 100 {
		t.Errorf("%d transactions are open after the failover", open)
	}

	w.clock.Advance(time.Minute)
	if stats := w.nodes[1].Stats(); stats.Open != 0 || stats.TimedOut != 100 {
		t.Errorf("after their timeout: %+v", stats)
	}
}
