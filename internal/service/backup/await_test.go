package backup

import (
	"errors"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/service/tier"
)

func TestAStepIsAwaitedWhileItCanSucceed(t *testing.T) {
	for name, c := range map[string]struct {
		waiting
		want error
	}{
		"a cut is lost":                 {waiting{step: tier.StepPin, lost: "x"}, errRoundInvalid},
		"an obstacle before the moment": {waiting{step: tier.StepUpload, obstacle: "x", idleTicks: 61}, nil},
		"an obstacle after it":          {waiting{step: tier.StepPin, obstacle: "x", idleTicks: 61}, errRoundInvalid},
		"a brief one":                   {waiting{step: tier.StepPin, obstacle: "x", idleTicks: 60}, nil},
		"a slow upload":                 {waiting{step: tier.StepPin, idleTicks: 1200}, nil},
		"no progress":                   {waiting{step: tier.StepUpload, idleTicks: 1201}, errStuck},
	} {
		if got := c.check(time.Second); !errors.Is(got, c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

func TestAnObstacleThatComesAndGoesIsNoProgress(t *testing.T) {
	got := answers{}
	for i, c := range []struct {
		statuses []tier.PinStatus
		want     bool
	}{
		{[]tier.PinStatus{{Steps: 3}}, true},
		{nil, false},
		{[]tier.PinStatus{{Obstacle: "x"}}, false},
		{[]tier.PinStatus{{Steps: 3}}, false},
		{[]tier.PinStatus{{Steps: 3, Uploaded: true}}, true},
	} {
		if got.update([]uint64{0}, c.statuses) != c.want {
			t.Errorf("answer %d: progress is not %v", i, c.want)
		}
	}
}
