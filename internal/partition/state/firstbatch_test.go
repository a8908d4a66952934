package state

import (
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/storage/record"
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
