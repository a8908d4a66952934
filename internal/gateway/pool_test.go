package gateway

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"weak"
)

const mib = 1 << 20

// smallPool returns a pool of 8 MiB, and a function that makes reservations in it.
func smallPool() (*pool, func(client string) *reservation) {
	p := newBudget(256*mib, nil).jobs
	return p, func(client string) *reservation { return &reservation{pool: p, client: client, timeout: memoryTimeout} }
}

func TestOneClientLeavesMemoryToOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, enter := smallPool()
		for i, c := range []struct {
			client       string
			size, status int
		}{
			{"a", 129 * mib, 413}, {"a", 6 * mib, 200}, {"a", 50 * mib, 200}, {"a", mib, 503},
			{"b", 3 * mib, 503}, {"b", 2 * mib, 200}, {"c", mib, 503}, {"a", freeBytes, 200},
		} {
			if err := enter(c.client).add(t.Context(), c.size); statusOf(err) != c.status {
				t.Errorf("step %d: %v", i, err)
			}
		}
	})
}

func TestClientsTakeTurnsWithTheOverdraft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, enter := smallPool()
		served := make(chan string, 4)
		for _, client := range []string{"a", "a", "a", "b"} {
			go func() {
				r := enter(client)
				if err := r.add(t.Context(), 20*mib); err != nil {
					t.Error(err)
				}
				time.Sleep(time.Second)
				served <- fmt.Sprint(client, r.blocksOthers(), " ")
				r.set(0)
			}()
			synctest.Wait()
		}
		if !enter("c").tryCover(mib) {
			t.Error("a small request waits behind the large ones")
		}
		if got := <-served + <-served + <-served + <-served; got != "atrue btrue atrue afalse " {
			t.Error(got)
		}
	})
}

func TestGrowingRequestsAllFinishWithinTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const steps = 20
		p, enter := smallPool()
		buffer := make([]byte, mib)
		var all sync.WaitGroup
		for i := range 200 {
			all.Go(func() {
				r := enter(fmt.Sprint(i % 3))
				defer r.set(0)
				for range rand.IntN(steps) {
					var err error
					switch size := rand.IntN(mib); size % 5 {
					case 0:
						r.set(r.used / 2)
					case 1:
						_, err = r.measure(t.Context(), func() []byte { return buffer[size:] })
					default:
						err = r.add(t.Context(), size)
					}
					if err != nil || !r.covers(r.used) || p.inUse() > p.limit+steps*mib {
						t.Errorf("%d bytes are in use: %v", p.inUse(), err)
					}
					time.Sleep(time.Millisecond)
				}
			})
		}
		all.Wait()
		if p.used != 0 || len(p.clients) != 0 || p.overdraft != nil {
			t.Errorf("%d bytes and %d clients are left", p.inUse(), len(p.clients))
		}
	})
}

func TestGarbageIsFreedBeforeAHugeAllocation(t *testing.T) {
	_, enter := smallPool()
	runtime.GC()
	garbage := weak.Make(new([1024]byte))
	if err := enter("a").add(t.Context(), 15*mib); err != nil || garbage.Value() != nil {
		t.Errorf("the garbage is still there: %v", err)
	}
}
