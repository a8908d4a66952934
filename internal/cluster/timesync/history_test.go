package timesync

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/testutil/long"
)

// One clock jumps, runs fast and stands still, while all nodes stop and start.
func TestNothingIsEarlyInRandomHistories(t *testing.T) {
	long.Test(t)
	for seed := range uint64(300) {
		r := rand.New(rand.NewPCG(seed, 0))
		c := newCluster(t)
		wrong := c.nodes[1+r.Int32N(3)]
		for step := range 25 {
			c.randomStep(r, wrong)
			c.pass(interval)
			c.pass(interval)
			for id, m := range c.nodes {
				if m.Monitor != nil && len(m.Status().Nodes) > 1 { // A single node has no quorum.
					c.wantNothingEarly(id)
				}
			}
			if t.Failed() {
				t.Fatalf("seed %d, step %d", seed, step)
			}
		}
	}
}

func (c *cluster) randomStep(r *rand.Rand, wrong *member) {
	skews := []time.Duration{-year, -longOutage, -day, -time.Minute, 0, time.Minute, day, longOutage, year}
	switch r.IntN(7) {
	case 0:
		wrong.skew = skews[r.IntN(len(skews))]
	case 1:
		c.correct = c.correct.Add(time.Hour)
		wrong.drift -= time.Hour
	case 2:
		for range 10 {
			wrong.drift += interval / 12
			c.pass(interval)
		}
	case 3:
		wrong.drift += time.Hour
		c.pass(12 * time.Hour)
	default:
		if id := 1 + r.Int32N(3); c.nodes[id].Monitor == nil {
			c.start(id)
		} else {
			c.stop(id)
		}
	}
}
