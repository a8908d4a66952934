package partition

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/transport"
)

// TestRandomSourcesOfRepairs damages two to five replicas, and gives a minority of them wrong
// records, in one or two regions with separate files. Sources lag, restart, stay away and are
// throttled, but each batch keeps one right copy. A wrong one may be removed during a repair.
// The remaining replicas must end with the right records.
func TestRandomSourcesOfRepairs(t *testing.T) { runSeeds(t, runSources) }

func runSources(t *testing.T, seed uint64) {
	rng := rand.New(rand.NewPCG(seed, 0))
	n := 2 + rng.IntN(4)
	current := max(n/2+1, n-rng.IntN(3))
	var terms []int64
	for range rng.IntN(3) * rng.IntN(8) {
		terms = append(terms, 4*rng.Int64N(40))
	}
	c := withReplicas(t, n, current, terms...)
	want, bases := c.leader.values(), c.leader.p.current().Bases(0, 160)
	t.Logf("%d of %d replicas are current; terms begin at %v", current, n, terms)
	wrong, leaving := rng.Perm(current)[:(n-1)/2], -1
	switch kind := rng.IntN(3); {
	case kind == 0:
		c.plantFaults(rng, faultyRegion{bases[2], 4, rng.Perm(current)[:len(wrong)], current, leaving})
	case kind == 1 && len(wrong) > 0 && wrong[0] != c.leader.id:
		leaving = wrong[0]
		c.drop = func(env transport.Envelope) (copies int) {
			if env.Kind == transport.KindDeltaChunk && rng.IntN(4) == 0 {
				c.removed = c.nodes[leaving]
			}
			return 1
		}
	}
	c.plantFaults(rng, faultyRegion{0, 8, wrong, current, leaving})
	staying := slices.DeleteFunc(slices.Clone(c.nodes), func(nd *node) bool { return nd.id == leaving })
	for range 20 {
		switch nd := c.nodes[rng.IntN(current)]; rng.IntN(7) {
		case 0:
			c.exhaustThrottle(time.Duration(rng.IntN(30)) * time.Second)
		case 1:
			if nd.id != leaving {
				c.elect(nd.id, false)
			}
		case 2:
			if nd != c.leader {
				nd.crash(rng.Uint64(), rng.IntN(2) == 0)
				nd.apply()
				nd.scrub()
			}
		case 3:
			c.advance(time.Duration(rng.IntN(20_000)) * time.Millisecond)
		case 4:
			if nd != c.leader {
				nd.down(rng.Uint64(), false)
				c.advance(time.Duration(rng.IntN(120)) * time.Second)
				nd.open()
				nd.apply()
				nd.scrub()
			}
		default:
			for range rng.IntN(100) {
				if c.nodes[rng.IntN(n)].m.Step(); len(c.net) > 0 {
					c.deliver()
				}
			}
		}
	}
	for i := range 2 * n {
		c.elect(staying[i%len(staying)].id, false)
		c.flow()
		c.leader.scrub()
		c.advance(time.Minute)
	}
	for _, nd := range staying {
		if d := nd.p.Damage(); len(d) > 0 {
			t.Fatalf("node %d: still %+v", nd.id, d)
		} else if !maps.Equal(nd.values(), want) {
			t.Errorf("node %d has wrong records", nd.id)
		}
	}
}

// faultyRegion says where plantFaults puts wrong and damaged batches.
type faultyRegion struct {
	base    int64 // the first offset
	most    int64 // bounds the wrong batches, and the right ones in front of them
	wrong   []int // the replicas that get wrong batches
	current int   // only this many replicas have applied the records, and get damage
	leaving int   // a replica that must not hold the last right copy of a batch, or -1
}

func (c *cluster) plantFaults(rng *rand.Rand, r faultyRegion) {
	from := r.base + 4 + 4*rng.Int64N(r.most)
	to := from + 4 + 4*rng.Int64N(r.most)
	c.t.Logf("%+v: wrong in [%d, %d)", r, from, to)
	first, odds := min(1+rng.Int64N(8), 4), 2+rng.IntN(10)
	for _, i := range r.wrong {
		c.nodes[i].recut(from, to, first, 4)
	}
	for offset := r.base + 10*r.most; offset >= r.base; offset -= 4 {
		spared := r.leaving
		for spared == r.leaving || from <= offset && offset < to && slices.Contains(r.wrong, spared) {
			spared = rng.IntN(len(c.nodes))
		}
		for i, nd := range c.nodes[:r.current] {
			if i != spared && rng.IntN(odds) == 0 {
				c.t.Logf("%d is damaged at %d", i, offset)
				nd.damageAt(offset)
			}
		}
	}
}
