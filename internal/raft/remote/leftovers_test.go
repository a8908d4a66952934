package remote

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// stored returns the number of objects in the bucket.
func (c *cluster) stored() (count int) {
	for range c.objects.Range {
		count++
	}
	return count
}

func TestNoObjectIsLeftAfterAFault(t *testing.T) {
	for name, inject := range map[string]func(*nodeStore){
		"none":           func(*nodeStore) {},
		"deletions fail": func(s *nodeStore) { s.delete.Store(fault(fails)) },
		"deletions hang": func(s *nodeStore) { s.delete.Store(takes(time.Hour)) },
		"uploads are answered late": func(s *nodeStore) {
			s.put.Store(takes(time.Second))
			s.storesLate.Store(1)
		},
		"uploads are stored late": func(s *nodeStore) {
			s.put.Store(takes(time.Second))
			s.storesLate.Store(int64(10 * time.Second))
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startCluster(t, 64<<20)
				inject(c.stores[0])
				c.produce(2 * time.Second)
				time.Sleep(2 * time.Minute) // The probes meet the fault too.

				c.stores[0].heal()
				time.Sleep(time.Minute)
				c.checkEnd()
				if left := c.stored(); left > 0 {
					t.Errorf("%d objects are left", left)
				}
			})
		})
	}
}

func TestAStopDeletesTheObjectsInTransfer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 64<<20)
		c.produce(500 * time.Millisecond)
		if c.stored() == 0 {
			t.Fatal("no object is being downloaded")
		}

		c.stop()
		if left := c.stored(); left > 0 {
			t.Errorf("%d objects are left", left)
		}
	})
}

func TestLeftoversNeitherFloodAFailingBucketNorDelayAStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 64<<20)
		var deletions atomic.Int64
		c.stores[0].delete.Store(fault(func(ctx context.Context) error {
			deletions.Add(1)
			return fails(ctx)
		}))

		time.Sleep(10 * time.Minute)
		uploads := c.services[0].Counters.Uploads.Load()
		if deletions.Load() > 2*uploads {
			t.Errorf("%d objects have cost %d deletions", uploads, deletions.Load())
		}

		c.stores[0].delete.Store(takes(time.Hour))
		began := time.Now()
		c.stop()
		if took := time.Since(began); took > time.Second {
			t.Errorf("the stop has taken %v", took)
		}
	})
}

func TestTheLeftoversAreBounded(t *testing.T) {
	var l leftovers
	l.add(make([]uint64, maxLeftovers-1)...)
	l.add(1, 2)
	l.add(3)

	if count := len(l.takeAll()); count != maxLeftovers {
		t.Errorf("%d ids are kept", count)
	}
}
