package txn

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/budget"
)

// transact starts a producer, and commits a transaction.
func (w *world) transact(id string) {
	w.t.Helper()
	p := w.init(id, anew).ok()
	w.join(id, p, false, 0, 1, 2).ok()
	w.finish(id, p, true, true).ok()
}

// leaveIDsBehind creates ids until the node rejects one, and returns how many it has accepted.
func (w *world) leaveIDsBehind() (n int) {
	for n < 10_000 && w.init(fmt.Sprint("sink-", n), anew).err == nil {
		n++
	}
	w.init(fmt.Sprint("sink-", n), anew).is(ErrNotAvailable)
	return n
}

func TestLeftoverIDsLockNoOtherApplicationOut(t *testing.T) {
	w := newWorld(t, 2)
	w.nodes[0].budgets.setLimits(100_000, 50_000)
	w.nodes[1].budgets.setLimits(10_000, 5_000)
	w.transact("billing")

	leftovers := w.leaveIDsBehind()
	u := w.nodes[0].IDUsage()
	if holder := u.Largest(); u.Used > u.Limit || !u.Rejecting || holder.Name != "sink-*" || holder.Items != leftovers {
		t.Errorf("%d leftovers: %+v, %+v", leftovers, u, holder)
	}
	w.transact("billing")
	for checkpoint := range 10 {
		w.transact(fmt.Sprint("flink-0-", checkpoint))
	}

	w.lead(1) // This node loads ten times its budget.
	if loaded := w.nodes[1].CountUsage().Used; int(loaded) != leftovers+11 {
		t.Errorf("%d of %d ids are loaded", loaded, leftovers+11)
	}
	w.transact("billing")

	w.clock.Advance(8 * 24 * time.Hour)
	for i, c := range w.nodes {
		if c.IDUsage().Used != 0 || c.OpenUsage().Used != 0 {
			t.Errorf("node %d after the expiry: %+v, %+v", i, c.IDUsage(), c.OpenUsage())
		}
	}
}

func TestIDCountLimitRejectsOnlyNewIDs(t *testing.T) {
	w := newWorld(t, 1)
	w.nodes[0].cfg.IDsPerShard = 10
	w.transact("billing")
	w.leaveIDsBehind()

	w.transact("billing")
	if u := w.nodes[0].CountUsage(); u.Used != 10 || !u.Rejecting {
		t.Errorf("%+v", u)
	}
}

func TestAbandonedTransactionsLockNoOtherApplicationOut(t *testing.T) {
	w := newWorld(t, 2)
	w.nodes[0].budgets.setLimits(100_000, 50_000)
	for i := range 100 {
		id := fmt.Sprint("sink-", i)
		w.join(id, w.init(id, anew).ok(), false, 0, 1, 2, 3, 4, 5, 6, 7)
	}

	full := w.nodes[0].OpenUsage()
	if full.Used > full.Limit || !full.Rejecting || full.Largest().Name != "sink-*" {
		t.Errorf("%+v, %+v", full, full.Largest())
	}
	w.nodes[0].budgets.open.Limit = full.Used
	w.transact("billing")

	w.lead(1)
	loaded := w.nodes[1].OpenUsage().Used
	w.clock.Advance(2 * time.Minute)
	if left := w.nodes[0].OpenUsage().Used + w.nodes[1].OpenUsage().Used; loaded != full.Used || left != 0 {
		t.Errorf("%d of %d bytes are loaded, and %d are left after the timeouts", loaded, full.Used, left)
	}
}

func TestCountedMemoryOfIDsCoversTheHeap(t *testing.T) {
	heap := func() int64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}

	s := &shard{coordinator: &Coordinator{}, ids: map[string]*transaction{}, held: map[budget.Account]int{}}
	before := heap()
	for i := range 30_000 {
		s.add(fmt.Sprint("sink-", i))
	}
	taken := heap() - before

	if counted := s.coordinator.budgets.ids.Used(); taken > counted {
		t.Errorf("%d ids take %d bytes, and %d are counted", len(s.ids), taken, counted)
	}
}

func TestIDCountLimitLocksNoOtherApplicationOut(t *testing.T) {
	w := newWorld(t, 1)
	w.nodes[0].cfg.IDsPerShard = 100
	w.transact("flink-0-0")
	w.leaveIDsBehind()

	for checkpoint := range 10 {
		w.transact(fmt.Sprint("flink-0-", checkpoint))
	}

	for i := range 100 {
		w.init(fmt.Sprintf("app%d-writer", i), anew)
	}
	if ids := w.nodes[0].CountUsage().Used; ids != 125 {
		t.Errorf("the limit and its reserve admit %d ids", ids)
	}
}

func TestAWeekOfAFlinkJobFitsASmallNode(t *testing.T) {
	const subtasks = 8
	const checkpoints = int64(7 * 24 * time.Hour / (10 * time.Second))
	const id = "orders-sink-7-60480"

	var b budgets
	b.setLimits(256<<20, 0)
	if !b.ids.Admits(accountOf(id), subtasks*checkpoints*idSize(id)) {
		t.Errorf("%d ids do not fit into %d bytes", subtasks*checkpoints, b.ids.Limit)
	}
}
