package partition

import (
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/partition/share"
)

func TestAWarningComesBeforeRetentionRemovesJobs(t *testing.T) {
	for name, c := range map[string]struct {
		keep, after   time.Duration
		topic, oldest Retention // oldest has the age of the oldest job, and the bytes behind it
		want          share.Risk
	}{
		"young and small":         {0, 0, Retention{100, 100}, Retention{49, 80}, share.NoRisk},
		"half of the size":        {1000, 0, Retention{100, 100}, Retention{50, 0}, share.SizeRisk},
		"old":                     {0, 0, Retention{-1, 100}, Retention{50, 81}, share.AgeRisk},
		"old and kept":            {1000, 0, Retention{-1, 100}, Retention{50, 800}, share.NoRisk},
		"too old to be kept":      {1000, 0, Retention{-1, 100}, Retention{50, 801}, share.AgeRisk},
		"the topic keeps all":     {10, 0, Retention{-1, -1}, Retention{50, 801}, share.NoRisk},
		"a delay near the age":    {0, 90, Retention{-1, 100}, Retention{0, 91}, share.NoRisk},
		"a delay beyond the age":  {0, 200, Retention{-1, 100}, Retention{0, 280}, share.NoRisk},
		"a long delay, with keep": {1000, 200, Retention{-1, 100}, Retention{}, share.NoRisk},
	} {
		removes := func(r Retention) bool {
			return r.Bytes >= 0 && c.oldest.Bytes >= r.Bytes || r.Age >= 0 && c.oldest.Age > r.Age
		}
		if got := (ShareNeeds{Keep: c.keep, Rules: share.Rules{After: c.after}}).risk(c.topic, removes); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestRetentionCountsFromTheDueTimeWithinThePolicy(t *testing.T) {
	topic := Retention{Bytes: -1, Age: 100}
	for longest, want := range map[time.Duration]time.Duration{0: 300, 150: 150, 50: 100} {
		needs := ShareNeeds{Rules: share.Rules{After: 200}, Longest: longest}
		risk := needs.risk(topic, func(Retention) bool { return false })
		if got := needs.under(topic).Age; got != want || (risk == share.DelayRisk) != (longest > 0) {
			t.Errorf("with the bound %d: kept for %d, with the risk %q", longest, got, risk)
		}
	}
}
