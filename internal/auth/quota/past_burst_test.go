package quota

import (
	"slices"
	"testing"
	"time"
)

// longestThrottle lets some new producers each send one batch worth a second, and returns their longest throttle.
func longestThrottle(b *Budgets, now time.Time, producers int) (longest time.Duration) {
	conns := make([]Conn, producers)
	for i := range conns {
		longest = max(longest, b.Spend(now, ProduceRate, perSecond, &conns[i], 1))
	}
	return longest
}

// The burst's connections stay open. A minute later, an application with twenty producers starts.
func TestAnIdleBurstDelaysSeveralLaterProducersByElevenSecondsAtMost(t *testing.T) {
	const producers = 20
	var b Budgets
	now := time.Unix(1e9, 0)
	burst := make([]Conn, 30)
	for i := range burst {
		b.Spend(now, ProduceRate, perSecond, &burst[i], 9)
	}

	now = now.Add(time.Minute)
	alone := longestThrottle(&Budgets{}, now, producers)
	if got := longestThrottle(&b, now, producers); got > alone+maxInherited*time.Second {
		t.Errorf("they are throttled for up to %v, and without the burst for %v", got, alone)
	}
}

// For ten minutes, workers run jobs that send one batch, serve its throttle, and close. A service that uses a hundredth
// of the quota stays connected throughout.
func TestTheDebtOfABurstEndsWhenItsConnectionsClose(t *testing.T) {
	const workers, producers = 10, 20
	const burstLength, pause = 10 * time.Minute, 5 * time.Minute
	type client struct {
		conn Conn
		next time.Time
	}

	var b Budgets
	begin := time.Unix(1e9, 0)
	later := begin.Add(burstLength + pause)
	service := &client{next: begin}
	clients := []*client{service}
	for i := range workers {
		clients = append(clients, &client{next: begin.Add(time.Duration(i) * 15 * time.Second)})
	}

	for {
		c := slices.MinFunc(clients, func(a, b *client) int { return a.next.Compare(b.next) })
		now := c.next
		if !now.Before(later) {
			break
		}
		if c == service {
			c.next = now.Add(max(b.Spend(now, ProduceRate, perSecond, &c.conn, 0.01), time.Second))
			continue
		}

		b.Close(&c.conn)
		c.next = later
		if now.Sub(begin) < burstLength {
			c.next = now.Add(b.Spend(now, ProduceRate, perSecond, &c.conn, 20))
		}
	}
	for _, c := range clients[1:] {
		b.Close(&c.conn)
	}

	alone := longestThrottle(&Budgets{}, later, producers)
	if got := longestThrottle(&b, later, producers); got > alone+maxInherited*time.Second {
		t.Errorf("%v after the burst, producers are throttled for up to %v, and without the burst for %v", pause, got, alone)
	}
}
