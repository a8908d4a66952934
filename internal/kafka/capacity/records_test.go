package capacity

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
)

func TestAllowance(t *testing.T) {
	for _, c := range []struct{ pool, others, want int64 }{
		{1600, 0, 300},
		{1600, 400, 200},
		{1600, 1200, 0},
		{1600, 5000, 0},
	} {
		if got := allowance(c.pool, c.others); got != c.want {
			t.Errorf("%+v: %d", c, got)
		}
	}
}

func TestPace(t *testing.T) {
	const quickly, slowly = quickWithin, quickWithin + 1
	slowAt := time.Unix(1000, 0)
	for _, c := range []struct {
		before      Pace
		since, took time.Duration
		want        Pace
	}{
		{Unknown, 0, quickly, Quick},
		{Unknown, 0, slowly, Slow},
		{Quick, 0, quickly, Quick},
		{Quick, 0, slowly, Slow},
		{Slow, slowFor - 1, quickly, Slow},
		{Slow, slowFor, quickly, Quick},
		{Slow, slowFor, slowly, Slow},
		{Peer, 0, slowly, Peer},
	} {
		r := Reader{Pace: c.before, slowAt: slowAt}
		r.Note(slowAt.Add(c.since), c.took)
		if r.Pace != c.want {
			t.Errorf("%+v: %d", c, r.Pace)
		}
	}
}

// Any number of responses that are never read exceed their pool by one batch at most, and leave the other pools alone.
func TestLeasesStayWithinTheirPool(t *testing.T) {
	const largest = 16 << 20
	rng := rand.New(rand.NewPCG(1, 2))
	memory := NewRecordMemory(clock.System{}, 48<<20, nil)
	pool := memory.Pool(Slow)

	var leases []*Lease
	for range 5000 {
		l := new(memory.Lease(&Reader{Pace: Slow}))
		leases = append(leases, l)

		offered := l.Offer(largest)
		if offered < UnreservedBytes {
			t.Fatalf("only %d bytes are offered", offered)
		}
		batch := rng.IntN(largest >> rng.IntN(12))
		if batch <= offered || l.Reserve(batch) {
			l.Use(batch)
		}
		l.Trim()

		if pool.InUse() > pool.Size()+largest || memory.InUse() != pool.InUse() {
			t.Fatalf("%d bytes are held of a pool of %d, and %d in all", pool.InUse(), pool.Size(), memory.InUse())
		}
		if rng.IntN(3) == 0 {
			leases[rng.IntN(len(leases))].Release()
		}
	}

	for _, l := range leases {
		l.Release()
	}
	if memory.InUse() != 0 {
		t.Errorf("%d bytes were never given back", memory.InUse())
	}
}
