package testenv

import (
	"slices"
	"testing"
	"time"
)

func TestSeeds(t *testing.T) {
	for text, want := range map[string][]uint64{"": {1, 2}, "7": {7}, "0-2": {0, 1, 2}} {
		t.Setenv(seedVariable, text)

		seeds := Seeds(1, 2)
		if got := slices.Collect(seeds.All()); !slices.Equal(got, want) || seeds.Chosen != (text != "") {
			t.Errorf("%q gives %+v, want %v", text, seeds, want)
		}
	}
}

func TestDuration(t *testing.T) {
	for text, want := range map[string]time.Duration{"": time.Hour, "0m": 0, "0.5m": 30 * time.Second} {
		t.Setenv(durationVariable, text)

		if got := Duration(time.Hour); got != want {
			t.Errorf("%q gives %v, want %v", text, got, want)
		}
	}
}

func TestMalformedValuesStopTheTest(t *testing.T) {
	cases := []struct{ seed, duration string }{{seed: "x"}, {seed: "5-4"}, {seed: "1:20"}, {duration: "10"}, {duration: "-1m"}}

	for _, c := range cases {
		t.Setenv(seedVariable, c.seed)
		t.Setenv(durationVariable, c.duration)

		func() {
			defer func() {
				if recover() == nil {
					t.Errorf("%+v was accepted", c)
				}
			}()
			Seed(1)
			Duration(0)
		}()
	}
}
