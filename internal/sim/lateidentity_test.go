package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/sim/clients"
	"github.com/chronik-go/chronik/internal/sim/engine"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// Behind one address, a request for a producer id can reach the coordinator after its client has
// given it up and begun to write with another epoch. The late request fences this epoch. The writer
// then has to get a new one, as Kafka's clients do, and all clients end.
func TestWritersGoOnAfterALateRequestHasFencedThem(t *testing.T) {
	long.TestOrRace(t)
	s := newTrial(t, 3)
	for round, slow := range slices.Repeat([][2]int32{{1, 2}, {2, 3}, {3, 1}}, 4) {
		var topics []*clients.Numbered
		s.asClient(func(c *clients.Client) {
			for i := range 4 {
				topics = append(topics, c.NewNumbered(fmt.Sprintf("t%d-%d", round, i), "only life", 1, 3))
			}
		})
		delay := func(d time.Duration) {
			for _, l := range []*engine.Link{s.w.Network.Link(slow[0], slow[1]), s.w.Network.Link(slow[1], slow[0])} {
				l.Delay, l.LateHangUps = d, d > 0 // a call that is known to be given up is dropped
			}
		}
		delay(3 * time.Second) // longer than clients wait for an answer
		for _, n := range topics {
			n.Start(false)
		}
		s.must(s.Run(8 * time.Second))
		delay(0)
		for _, n := range topics {
			n.Stopped = true
			if !s.w.Run(time.Minute, n.Ended) {
				t.Fatalf("%s: these clients do not come to their end: %q (%v)", n, n.Open(), s.w.Failed)
			}
			if broken, _ := n.Violations(); len(broken) > 0 {
				t.Errorf("%q", broken)
			}
		}
		if s.w.Counts["numbered writers replaced"] > 0 {
			return
		}
	}
	t.Error("no late request has fenced a writer")
}
