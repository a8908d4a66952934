package partition

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// TestRandomSourcesOfRepairs damages two to five replicas, of which a minority has wrong records.
// Sources lag, restart and are throttled, but all answer, and each batch keeps one right copy.
// All replicas must end with the right records.
func TestRandomSourcesOfRepairs(t *testing.T) { runSeeds(t, runSources) }

func runSources(t *testing.T, seed uint64) {
	rng := rand.New(rand.NewPCG(seed, 0))
	n := 2 + rng.IntN(4)
	current := max(n/2+1, n-rng.IntN(3))
	c := withReplicas(t, n, current)
	want, wrong := c.leader.values(), rng.Perm(current)[:(n-1)/2]
	from := 4 + 4*rng.Int64N(8)
	to := from + 4 + 4*rng.Int64N(8)
	t.Logf("%d of %d replicas are current; %v are wrong in [%d, %d)", current, n, wrong, from, to)
	for _, i := range wrong {
		c.nodes[i].recut(from, to, min(1+int64(seed%8), 4), 4)
	}
	odds := 2 + rng.IntN(10)
	for offset := int64(80); offset >= 0; offset -= 4 {
		spared := rng.IntN(n)
		for from <= offset && offset < to && slices.Contains(wrong, spared) {
			spared = rng.IntN(n)
		}
		for i, nd := range c.nodes[:current] {
			if i != spared && rng.IntN(odds) == 0 {
				t.Logf("%d is damaged at %d", i, offset)
				nd.damageAt(offset)
			}
		}
	}
	for range 20 {
		switch nd := c.nodes[rng.IntN(current)]; rng.IntN(6) {
		case 0:
			c.exhaustThrottle(time.Duration(rng.IntN(30)) * time.Second)
		case 1:
			c.elect(nd.id, false)
		case 2:
			if nd != c.leader {
				nd.crash(rng.Uint64(), rng.IntN(2) == 0)
				nd.apply()
				nd.scrub()
			}
		case 3:
			c.advance(time.Duration(rng.IntN(20_000)) * time.Millisecond)
		default:
			for range rng.IntN(100) {
				if c.nodes[rng.IntN(n)].m.Step(); len(c.net) > 0 {
					c.deliver()
				}
			}
		}
	}
	for i := range 2 * n {
		c.elect(i%n, false)
		c.flow()
		c.leader.scrub()
		c.advance(time.Minute)
	}
	for _, nd := range c.nodes {
		if d := nd.p.Damage(); len(d) > 0 {
			t.Fatalf("node %d: still %+v", nd.id, d)
		} else if !maps.Equal(nd.values(), want) {
			t.Errorf("node %d has wrong records", nd.id)
		}
	}
}
