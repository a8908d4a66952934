package produce

import (
	"testing"
	"time"
)

func TestWhichProducersAreHeldBack(t *testing.T) {
	// sample returns ten seconds of a connection with the given means and maxima.
	sample := func(inFlight float64, mostInFlight, batch, largest int64) pipelineSample {
		const batches = 100
		return pipelineSample{period: pipelinePeriod, waited: time.Duration(inFlight * float64(pipelinePeriod)),
			mostInFlight: mostInFlight, batches: batches, bytes: batches * batch, largest: largest}
	}

	for name, c := range map[string]struct {
		sample pipelineSample
		want   bool
	}{
		"Java's defaults with a backlog":        {sample(4.9, 5, 15_500, 16_000), true},
		"one that waits for each record":        {sample(0.99, 1, 300, 320), true},
		"Java's defaults with few records":      {sample(4.6, 5, 900, 6_000), false},
		"full batches now and then":             {sample(1.5, 3, 15_500, 16_000), false},
		"large batches":                         {sample(4.9, 5, 900_000, 1_000_000), false},
		"small batches, but hundreds in flight": {sample(400, 450, 1_000, 1_000), false},
		"no batches":                            {pipelineSample{period: pipelinePeriod}, false},
	} {
		if got := c.sample.heldBack(); got != c.want {
			t.Errorf("%s: held back is %v", name, got)
		}
	}
}
