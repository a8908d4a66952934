package partition

import (
	"slices"
	"testing"
)

// awaitChange returns a waiter that fires at a partition's next change with records, or at an urgent one.
func awaitChange(p *Partition, committed bool) *Waiter {
	w := NewWaiter()
	p.Watchers().Add(new(Watch), w, p.Watchers().Version(), committed)
	w.Await(0)
	return w
}

func fired(w *Waiter) bool {
	select {
	case <-w.C():
		return true
	default:
		return false
	}
}

func TestWaitersFire(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.elect(0, false)
	p := c.leader.p
	early := p.Watchers().Version()

	w := awaitChange(p, false)
	c.send(batchSpec{records: 2})
	c.propose(false)
	if fired(w) {
		t.Fatal("fired before the commit")
	}
	c.flow()
	if !fired(w) {
		t.Fatal("records must fire")
	}

	w = NewWaiter()
	p.Watchers().Add(new(Watch), w, early, false)
	w.Await(1 << 20)
	if !fired(w) {
		t.Fatal("a change before the watch was added must fire at once")
	}

	w = awaitChange(p, false)
	p.DeleteRecords(1, func(int64, error) {})
	c.flow()
	if !fired(w) || len(w.Changed()) != 1 {
		t.Fatal("a new log start must fire")
	}

	w = awaitChange(p, false)
	c.elect(0, false)
	if !fired(w) {
		t.Fatal("a change of leadership must fire")
	}

	w = awaitChange(p, false)
	if err := p.Close(); err != nil {
		t.Fatal(err)
	}
	if !fired(w) || p.Watchers().Len() > 0 {
		t.Fatal("closing must fire, and leave no watch")
	}
}

func TestAWaiterCountsTheBytesOfAllItsPartitions(t *testing.T) {
	var lists [3]Watchers
	var watches [3]Watch
	w := NewWaiter()
	for i := range lists {
		lists[i].Add(&watches[i], w, 0, i == 2)
	}

	w.Await(100)
	lists[1].Notify(Change{Bytes: 40})
	lists[2].Notify(Change{Bytes: 1000, StableBytes: 20})
	lists[1].Notify(Change{Bytes: 40})
	if fired(w) {
		t.Fatal("fired at 100 bytes")
	}
	lists[1].Notify(Change{Bytes: 1})
	if !fired(w) {
		t.Fatal("did not fire at 101 bytes")
	}
	if !slices.Equal(w.Changed(), []*Watch{&watches[1], &watches[2]}) {
		t.Error("each changed partition must be reported once")
	}

	// While nobody waits, a watch reports one change and leaves its partition.
	lists[0].Notify(Change{Bytes: 1})
	watches[2].Stop()
	lists[2].Notify(UrgentChange)
	if fired(w) || lists[0].Len() > 0 || !slices.Equal(w.Changed(), []*Watch{&watches[0]}) {
		t.Error("a change between waits must be reported without a wake-up, unless its watch was stopped")
	}
}

func TestChangeBetween(t *testing.T) {
	for name, c := range map[string]struct {
		before, after visibleOffsets
		appended      int
		want          Change
	}{
		"records":                   {visibleOffsets{0, 5, 5, 0}, visibleOffsets{0, 7, 7, 0}, 90, Change{90, 90}},
		"a transaction begins":      {visibleOffsets{0, 5, 5, 0}, visibleOffsets{0, 5, 7, 0}, 90, Change{90, 0}},
		"a transaction ends":        {visibleOffsets{0, 5, 7, 0}, visibleOffsets{0, 8, 8, 0}, 78, Change{78, unmeasured}},
		"the log start moves":       {visibleOffsets{0, 5, 5, 0}, visibleOffsets{3, 5, 5, 0}, 0, UrgentChange},
		"a segment begins":          {visibleOffsets{0, 5, 5, 0}, visibleOffsets{0, 7, 7, 5}, 90, UrgentChange},
		"records without an append": {visibleOffsets{0, 5, 5, 0}, visibleOffsets{0, 9, 9, 0}, 0, UrgentChange},
	} {
		if got := changeBetween(c.before, c.after, c.appended); got != c.want {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}
