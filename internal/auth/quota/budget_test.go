package quota

import (
	"slices"
	"testing"
	"time"
)

// perSecond is a quota of one unit a second, so that sizes are in seconds.
var perSecond = Limit{Rate: 1, Of: Entity{User: Named("ann")}}

// sender is a steady client that obeys its throttles.
type sender struct {
	size       float64       // of each request
	pause      time.Duration // between a throttle's end and the next request
	reconnects bool          // for each request, so that it waits only for what it inherits
	fetches    bool          // so that a request over quota gets nothing

	conn    Conn
	next    time.Time
	waited  bool // its new connection has waited for the inherited debt
	longest time.Duration
}

// runSenders lets the senders use perSecond for some time, and returns the sum of their requests.
func runSenders(senders []*sender, length time.Duration) (sum float64) {
	var b Budgets
	begin := time.Unix(1e9, 0)
	for _, s := range senders {
		s.next = begin
	}

	for {
		s := slices.MinFunc(senders, func(a, b *sender) int { return a.next.Compare(b.next) })
		now := s.next
		if now.Sub(begin) >= length {
			return sum
		}

		if s.reconnects && !s.waited {
			s.waited = true
			s.next = now.Add(b.Wait(now, ProduceRate, perSecond, &s.conn))
			continue
		}

		if wait := b.Wait(now, ProduceRate, perSecond, &s.conn); s.fetches && wait > 0 {
			s.next = now.Add(wait)
			continue
		}

		wait := b.Spend(now, ProduceRate, perSecond, &s.conn, s.size)
		s.longest = max(s.longest, wait)
		sum += s.size
		if s.reconnects {
			b.Close(&s.conn)
			s.waited = false
			wait = 0
		}
		s.next = now.Add(wait + s.pause + time.Millisecond)
	}
}

func several(n int, like sender) (senders []*sender) {
	for range n {
		s := like
		senders = append(senders, &s)
	}
	return senders
}

func TestSteadyTrafficKeepsToItsQuota(t *testing.T) {
	const length = 100_000 * time.Second
	for name, senders := range map[string][]*sender{
		"one connection":                    several(1, sender{size: 0.7}),
		"one connection with large batches": several(1, sender{size: 40}),
		"many connections":                  several(200, sender{size: 0.7}),
		"many with large batches":           several(10, sender{size: 40}),
		"many that pause between batches":   several(30, sender{size: 9, pause: time.Minute}),
		"large batches beside small ones":   append(several(1, sender{size: 40}), several(1, sender{size: 0.2})...),
		"large batches beside a trickle":    append(several(2, sender{size: 100}), several(5, sender{size: 0.1, pause: 3 * time.Second})...),
		"many consumers":                    several(6, sender{size: 4.5, fetches: true}),
		"many consumers of large batches":   several(6, sender{size: 40, fetches: true}),
		"a connection for each request":     several(1, sender{size: 9, reconnects: true}),
	} {
		// Each connection may be three requests ahead, because it does not pay for what was sent before its first.
		most := length.Seconds() + window + maxInherited
		for _, s := range senders {
			most += 3 * s.size
		}

		if sum := runSenders(senders, length); sum > most || sum < 0.99*length.Seconds() {
			t.Errorf("%s: %.0f in %.0f seconds", name, sum, length.Seconds())
		}
	}
}

func TestSmallRequestsPassBesideSteadyLargeOnes(t *testing.T) {
	small := &sender{size: 0.001, pause: time.Second}
	runSenders(append(several(30, sender{size: 9}), small), time.Hour)
	if small.longest > (maxInherited+1)*time.Second {
		t.Errorf("a small request is throttled for %v", small.longest)
	}
}

// Thirty connections each use nine seconds of a quota at once. Then another connection makes a request.
func TestWhatAConnectionInheritsFromABurst(t *testing.T) {
	const second = time.Second
	for name, c := range map[string]struct {
		kind   Kind
		closed bool
		after  time.Duration
		size   float64
		want   time.Duration
	}{
		"at once":                        {kind: ProduceRate, closed: true, want: 11 * second},
		"at once, with a batch":          {kind: ProduceRate, closed: true, size: 9, want: 20 * second},
		"later":                          {kind: ProduceRate, closed: true, after: 15 * second, size: 1},
		"later, with a large batch":      {kind: ProduceRate, closed: true, after: 15 * second, size: 40, want: 36 * second},
		"beside open connections":        {kind: ProduceRate, want: 11 * second},
		"later, beside open connections": {kind: ProduceRate, after: 15 * second},
		"a small batch beside open ones": {kind: ProduceRate, after: 11 * second, size: 0.125, want: second / 8},
		"a large batch beside open ones": {kind: ProduceRate, after: 15 * second, size: 9, want: 5 * second},
		"fetches":                        {kind: FetchRate, closed: true, after: 15 * second, size: 1},
		"request time":                   {kind: RequestTime, closed: true, after: 15 * second, size: 1},
		"partition changes, as in Kafka": {kind: MutationRate, closed: true, after: 15 * second, want: 245 * second},
	} {
		var b Budgets
		now := time.Unix(1e9, 0)
		burst := make([]Conn, 30)
		for i := range burst {
			b.Spend(now, c.kind, perSecond, &burst[i], 9)
		}
		if c.closed {
			for i := range burst {
				b.Close(&burst[i])
			}
		}

		if wait := b.Spend(now.Add(c.after), c.kind, perSecond, &Conn{}, c.size); wait != c.want {
			t.Errorf("%s: a throttle of %v, want %v", name, wait, c.want)
		}
	}
}

func TestAConnectionServesItsWholeThrottle(t *testing.T) {
	var b Budgets
	var own, other Conn
	now := time.Unix(1e9, 0)
	if wait := b.Spend(now, FetchRate, perSecond, &own, 110); wait != 100*time.Second {
		t.Fatalf("a throttle of %v", wait)
	}

	now = now.Add(time.Minute)
	if wait := b.Wait(now, FetchRate, perSecond, &own); wait != 40*time.Second {
		t.Errorf("after a minute it waits for %v", wait)
	}
	if wait := b.Wait(now, FetchRate, perSecond, &other); wait != 0 {
		t.Errorf("after a minute another connection waits for %v", wait)
	}
}

func TestBudgetsKeepNoClosedConnections(t *testing.T) {
	var b Budgets
	now := time.Unix(1e9, 0)
	for range 100 {
		var c Conn
		b.Spend(now, ProduceRate, perSecond, &c, 20)
		b.Spend(now, ProduceRate, Limit{Rate: 1, Of: Entity{User: Named("bob")}}, &c, 20)
		b.Spend(now, FetchRate, perSecond, nil, 20)
		b.Close(&c)
	}

	for key, x := range b.by {
		if len(x.debtors) > 0 {
			t.Errorf("%v has %d debtors", key.of, len(x.debtors))
		}
	}
}
