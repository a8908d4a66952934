package proxy

import (
	"math"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
)

func TestGaps(t *testing.T) {
	clk := clock.NewSim(time.Unix(1_700_000_000, 0))
	empty := func() *Routes { return &Routes{Clock: clk, Incarnations: &Incarnations{}} }
	seq := func(base int32) Sequence { return Sequence{1, 0, base} }
	var landed *Sequence
	written := func(s Sequence) bool { return landed != nil && !landed.Before(s) }
	const top = math.MaxInt32

	c := empty()
	c.RecordGap(9, seq(3)) // the second is refused at once ...
	c.RecordGap(9, seq(2)) // ... and then the first fails
	c.RecordGap(9, seq(4))
	for _, s := range []int32{3, 4, 5} {
		if c.Blocked(9, seq(s), written) == "" {
			t.Errorf("sequence %d passes the gap at 2", s)
		}
	}
	if c.Blocked(8, seq(3), written) != "" || c.Blocked(9, Sequence{2, 0, 3}, written) != "" || c.Blocked(9, Sequence{Producer: -1}, written) != "" {
		t.Error("the gap concerns others")
	}
	if c.Blocked(9, seq(2), written) != "" || c.Blocked(9, seq(3), written) != "" {
		t.Error("once it came again the gap is closed")
	}

	c = empty()
	c.RecordGap(9, seq(2))
	if c.Blocked(9, Sequence{1, 1, 0}, written) != "" || c.Blocked(9, seq(3), written) != "" {
		t.Error("another epoch ends the gap")
	}

	c = empty() // sequences wrap at 2^31
	c.RecordGap(9, seq(top-1))
	if c.Blocked(9, seq(1), written) == "" || c.Blocked(9, seq(top), written) == "" {
		t.Error("sequences after the wrap pass the gap before it")
	}

	c = empty()
	c.RecordGap(9, seq(2))
	clk.Advance(gapAge)
	for _, s := range []int32{3, 4} {
		if c.Blocked(9, seq(s), written) == "" {
			t.Errorf("sequence %d passes an old gap at its first attempt", s)
		}
		c.RecordGap(9, seq(s))
	}
	if c.Blocked(9, seq(3), written) != "" || len(c.gaps) != 0 {
		t.Error("the gap does not end")
	}

	c = empty() // bounded
	for g := range uint64(maxGaps + 10) {
		c.RecordGap(g, seq(2))
	}
	if len(c.gaps) != maxGaps {
		t.Errorf("%d gaps held", len(c.gaps))
	}
	clk.Advance(gapAge)
	c.RecordGap(1<<40, seq(2))
	if len(c.gaps) != 1 {
		t.Errorf("%d gaps held after they were over", len(c.gaps))
	}

	c = empty() // the failed batch has reached the partition on another connection
	c.RecordGap(9, seq(2))
	if c.Blocked(9, seq(3), written) == "" {
		t.Error("sequence 3 passes the gap at 2")
	}
	landed = &Sequence{1, 0, 2}
	if c.Blocked(9, seq(3), written) != "" || len(c.gaps) != 0 {
		t.Error("the gap outlives what it waits for")
	}
}

func TestRouteHoldsBatchesBehindOneThatDidNotGetThrough(t *testing.T) {
	rs := &Routes{Clock: clock.System{}, Incarnations: &Incarnations{}}
	i1, ok1, _ := rs.Enter(9, Leader{2, 5})
	i2, ok2, _ := rs.Enter(9, Leader{2, 5})
	if !ok1 || !ok2 || i1 != i2 {
		t.Fatal("two batches on one way")
	}
	over := func(wait <-chan struct{}) bool {
		select {
		case <-wait:
			return true
		default:
			return false
		}
	}
	rs.Break(9, i1, false)
	_, _, wait := rs.Enter(9, Leader{2, 5})
	if wait == nil || over(wait) {
		t.Error("a batch passed behind one that did not get through")
	}
	if _, ok, wait := rs.Enter(8, Leader{2, 5}); !ok || wait != nil {
		t.Error("another partition is not concerned")
	}
	rs.Leave(9)
	if over(wait) {
		t.Error("one batch is not settled, and the next goes on")
	}
	rs.Fail(9) // the second is answered with an error
	if !over(wait) {
		t.Error("a batch waits behind one that failed for good")
	}
	if _, ok, wait := rs.Enter(9, Leader{2, 5}); ok || wait != nil {
		t.Error("a batch passed behind a failed one")
	}
	rs.Leave(9)
	rs.Leave(9)
	i4, ok, _ := rs.Enter(9, Leader{2, 5})
	if !ok || i4 == i1 {
		t.Errorf("after all were answered: %v, incarnation %d again", ok, i4)
	}
	rs.Break(9, i1, false) // a late failure of the earlier route
	if _, ok, _ := rs.Enter(9, Leader{2, 5}); !ok {
		t.Error("a former route's failure broke this one")
	}
	if _, _, wait := rs.Enter(9, Leader{1, 6}); wait == nil {
		t.Error("a batch took another way while others are on theirs")
	}
}
