package main

import "testing"

func TestLatencyIsSteadyOnceItStopsFalling(t *testing.T) {
	for _, c := range []struct {
		name      string
		latencies []float64
		want      bool
	}{
		{"too few runs", []float64{5, 5, 5, 5, 5, 5, 5}, false},
		{"falling", []float64{111, 60, 40, 22, 14, 9, 7, 6}, false},
		{"falling, with one slow run", []float64{20, 18, 16, 14, 12, 10, 8, 90}, false},
		{"level after a fall", []float64{111, 40, 6, 5, 7, 5, 6, 5, 5, 7}, true},
	} {
		if got := steady(c.latencies); got != c.want {
			t.Errorf("%s: steady is %v, want %v", c.name, got, c.want)
		}
	}
}

func TestEachRowHasAWarmUp(t *testing.T) {
	for _, r := range rows {
		mix, err := warmUpRows([]row{r})
		if err != nil || len(mix) == 0 {
			t.Errorf("%s is warmed with %d rows: %v", r.name, len(mix), err)
		}
	}
}
