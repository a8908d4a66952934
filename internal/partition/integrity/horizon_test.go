package integrity

import "testing"

func TestASegmentRepairUsesNoChunkBelowAHorizon(t *testing.T) {
	for _, tc := range []struct {
		name                string
		from, local, source int64
		want                bool
	}{
		{name: "no horizons", want: true},
		{name: "at both horizons", from: 50, local: 50, source: 50, want: true},
		{name: "below the local horizon", from: 49, local: 50},
		{name: "below the source's horizon", from: 49, source: 50},
		{name: "below equal horizons", from: 49, local: 50, source: 50},
	} {
		if got := mayMixWithLocal(tc.from, tc.local, chunkSource{replica: 2, horizon: tc.source}); got != tc.want {
			t.Errorf("%s: got %v", tc.name, got)
		}
	}
}

func TestAWholeLogRepairKeepsItsSourceBelowAHorizon(t *testing.T) {
	first := chunkSource{replica: 1, horizon: 50}
	for _, tc := range []struct {
		name   string
		from   int64
		source chunkSource
		want   bool
	}{
		{"the same source", 10, first, true},
		{"the same source has reset its horizon", 10, chunkSource{replica: 1}, true},
		{"the same source has raised its horizon", 10, chunkSource{replica: 1, horizon: 51}, false},
		{"the same source, above its raised horizon", 60, chunkSource{replica: 1, horizon: 60}, true},
		{"another source, below the first horizon", 49, chunkSource{replica: 2}, false},
		{"another source, at the first horizon", 50, chunkSource{replica: 2}, true},
		{"another source, below its own horizon", 50, chunkSource{replica: 2, horizon: 60}, false},
	} {
		if got := mayContinueCopy(tc.from, first, tc.source); got != tc.want {
			t.Errorf("%s: got %v", tc.name, got)
		}
	}
}
