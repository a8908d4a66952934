package partition

import (
	"slices"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/partition/share"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// jobWorker is the member of a share group that begins at offset 0.
type jobWorker struct {
	c *cluster
	ShareMember
}

func newJobWorker(c *cluster, rules share.Rules) *jobWorker {
	c.leader.p.Shares().Commit(share.Op{Kind: share.Create, Group: "g", Stamp: share.Stamp{Log: 1}}, nil)
	c.flow()
	set := share.Settings{LockDuration: time.Hour, DeliveryLimit: 5, MaxLocks: 100, Rules: rules}
	return &jobWorker{c, ShareMember{Group: "g", ID: "w", Settings: set}}
}

// take returns the offsets that a fetch locks.
func (w *jobWorker) take() (offsets []int64) {
	w.c.t.Helper()
	d, err := w.c.leader.p.Shares().Lock(&w.ShareMember, &share.Acquisition{Member: w.ID, Most: 100}, 1<<20, nil)
	if err != nil {
		w.c.t.Fatal(err)
	}
	w.c.flow()
	for _, m := range d.Locked {
		for at := m.First; at < m.End; at++ {
			offsets = append(offsets, at)
		}
	}
	return offsets
}

func (w *jobWorker) takes(want ...int64) {
	w.c.t.Helper()
	if got := w.take(); !slices.Equal(got, want) {
		w.c.t.Fatalf("the worker gets %v, want %v", got, want)
	}
}

func TestAChangeOfIsolationDuringAReadSkipsNoJob(t *testing.T) {
	c, _ := newTransactional(t, 1)
	w := newJobWorker(c, share.Rules{Timed: true})
	c.sendTxn(batchSpec{producer: 7})
	c.flow()
	c.flushAll() // The read must use the file.
	later := *w
	later.Settings.Committed = true
	c.leader.fs.SetHook(func(vfs.Op, string, time.Duration) {
		c.leader.fs.SetHook(nil)
		c.leader.p.Shares().Acknowledge(&later.ShareMember, nil, false, nil)
	})
	w.takes()
	if at, _, err := c.leader.p.Shares().Progress("g"); err != nil || at.Lag != 1 {
		t.Errorf("the open transaction's job is finished: %+v, %v", at, err)
	}
}

func TestAJobForLaterThatWasCompactedFreesItsKey(t *testing.T) {
	c := newCluster(t, 1, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true, Only: true} })
	c.elect(0, false)
	w := newJobWorker(c, share.Rules{Ordered: true, Timed: true})
	later := c.clk.Now().Add(50 * time.Minute).UnixMilli()
	c.writeStamped(later, "a", []byte("replaced"))
	c.write("a", []byte("due"))
	c.write("b", []byte("replaced at work"))
	c.write("b", []byte("next"))
	for range 3 { // These end the segment.
		c.writeStamped(later, "c", make([]byte, 3000))
	}
	w.takes(2)
	c.advance(2 * time.Minute)
	if removed := c.leader.clean().Records; removed < 2 {
		t.Fatalf("compaction has removed %d records", removed)
	}
	w.takes() // A job that a worker has still holds up its key.
	c.leader.p.Shares().Acknowledge(&w.ShareMember, []share.Ack{{First: 2, Last: 2, Types: []int8{share.Accept}}}, false, nil)
	c.flow()
	w.takes(1, 3)
}

func TestAReadWithoutMemorySkipsNoJob(t *testing.T) {
	for _, rules := range []share.Rules{{}, {Ordered: true}} {
		c := newCluster(t, 1, func(c *cluster) { c.cfg.MaxMessageBytes = 2 * jobReadBytes })
		c.elect(0, false)
		w := newJobWorker(c, rules)
		large := record.NewBuilder()
		large.Add(1_700_000_000_000, nil, make([]byte, jobReadBytes))
		batch, err := large.Build()
		if err != nil {
			t.Fatal(err)
		}
		c.leader.p.Produce(batch, nil)
		c.flow()
		w.Reserve = func(int) bool { return false }
		w.takes()
		if rules.Ordered { // The job is locked after the first read, and the second read is denied.
			reads := 0
			w.Reserve = func(int) bool { reads++; return reads == 1 }
			w.takes()
		}
		w.Reserve = nil
		w.takes(0)
	}
}
