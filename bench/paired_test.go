package main

import (
	"math"
	"testing"
)

func TestPairedRatioCancelsTheMachinesDrift(t *testing.T) {
	ratio, margin := pairedRatio([]float64{97, 194, 48.5}, []float64{100, 200, 50})
	if math.Abs(ratio-0.97) > 1e-9 || margin > 1e-9 {
		t.Errorf("%v ± %v", ratio, margin)
	}
	if ratio, margin = pairedRatio([]float64{2, 1}, []float64{1, 2}); ratio != 1 || margin < 1 {
		t.Errorf("noise gives %v ± %v", ratio, margin)
	}
}
