package sim

import (
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/sim/clients"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// Clients of all kinds write and read numbered records, with the nodes' own addresses and behind a
// load balancer, while partitions move, leaders change, nodes die, links fail one by one, and a
// topic is deleted and created again. Each client must get the acknowledged records once and in
// order, and nothing else. No answer may make it go back or give up.
func TestRandomClients(t *testing.T) {
	walks(t, long.Or[uint64](1, 4), func(w *walk) {
		w.start(3+w.r.IntN(3), func(s *settings) {
			s.racks, s.retention = true, 7*24*time.Hour
		})
		w.must(w.Run(time.Second))
		var stays *clients.Numbered
		w.asClient(func(c *clients.Client) { stays = c.NewNumbered("t", "only life", 2, 3) })
		stays.Start(true)
		over := false
		var again []*clients.Numbered
		w.w.NewClient(func(c *clients.Client) { again = c.Recreate("again", 3, func() bool { return over }) })
		for range 8 + w.r.IntN(20) {
			topic := []string{"t", "again"}[w.r.IntN(2)]
			switch w.r.IntN(6) {
			case 0:
				w.move(topic, w.r.Int32N(2), w.draw(3))
			case 1:
				w.move(topic, w.r.Int32N(2), nil)
			default:
				w.disturb(topic)
			}
			w.pause()
		}
		w.heal()
		over = true
		w.within(3*time.Minute, "the last topic of its name is there", func() bool { return again != nil })
		all := append(again, stays)
		for _, n := range all {
			n.Stopped = true
		}
		w.say("clients come to their end")
		for _, n := range all {
			if !w.w.Run(5*time.Minute, n.Ended) {
				w.t.Fatalf("%s: these clients do not come to their end: %q (%v)%s", n, n.Open(), w.w.Failed, w.w.Describe())
			}
			broken, acknowledged := n.Violations()
			for _, b := range broken {
				w.t.Error(b)
			}
			w.say("%s: %d records acknowledged", n, acknowledged)
		}
	})
}
