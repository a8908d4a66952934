package partition

import (
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/record"
)

// A topic is deleted and created again while more producers write to it than a partition remembers
// attempts of. All of them send the refused batch again every 100 ms, and get through in the end.
func TestManyForgottenProducersAllGoOn(t *testing.T) {
	clk := clock.NewSim(time.Unix(1_700_000_000, 0))
	var e earlyBatches
	left := map[int64]bool{}
	for id := range int64(maxEarly + maxEarly/4) {
		left[id] = true
	}
	for range 100 {
		for id := range int64(maxEarly + maxEarly/4) {
			if left[id] && e.check(&record.Header{ProducerID: id, BaseSequence: 50}, clk) == nil {
				delete(left, id)
			}
		}
		clk.Advance(100 * time.Millisecond)
	}
	if len(left) > 0 {
		t.Errorf("%d producers are refused for ever", len(left))
	}
}

// Sequences begin again at 0 after 2^31 - 1. The batch with 0 is not the first one of a forgotten
// producer whose sequences have just come to their end.
func TestAForgottenProducersSequencesMayWrap(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.elect(0, false)
	all := []int32{0x7ffffffe, 0x7fffffff, 0}
	for _, seq := range all {
		c.send(batchSpec{producer: 7, seq: seq}).wantAfter(c, ErrEarlyBatch)
	}
	for i, seq := range all {
		c.send(batchSpec{producer: 7, seq: seq}).wantAt(c, int64(i))
	}
}

func (r *result) wantAt(c *cluster, base int64) {
	c.t.Helper()
	c.flow()
	r.want(c.t, base, nil)
}
