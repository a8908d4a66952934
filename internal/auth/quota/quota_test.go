package quota

import (
	"fmt"
	"math"
	"net/netip"
	"runtime"
	"strconv"
	"testing"
	"time"
)

func set(t *testing.T, changes ...Change) *Set {
	t.Helper()
	for _, c := range changes {
		if err := c.Check(); err != nil {
			t.Fatal(err)
		}
	}
	return (*Set)(nil).With(changes...)
}

// The order of precedence is the one in Kafka's documentation. Each line takes the highest quota
// away.
func TestTheMostSpecificQuotaHolds(t *testing.T) {
	u, c := Named("ann"), Named("app")
	both, user, client := Entity{User: u, Client: c}, Entity{User: u}, Entity{Client: c}
	order := []struct{ set, budget Entity }{
		{both, both}, {Entity{User: u, Client: Default}, both}, {user, user},
		{Entity{User: Default, Client: c}, both}, {Entity{User: Default, Client: Default}, both}, {Entity{User: Default}, user},
		{client, client}, {Entity{Client: Default}, client},
	}
	var all []Change
	for i, o := range order {
		all = append(all, Change{o.set, FetchRate, float64(i + 1)})
	}
	s := set(t, all...)
	for i, o := range order {
		if got, want := s.For(FetchRate, "ann", "app"), (Limit{float64(i + 1), o.budget}); got != want {
			t.Fatalf("%+v, want %+v", got, want)
		}
		if got := s.For(ProduceRate, "ann", "app"); got.Rate != 0 {
			t.Fatalf("a quota for fetches holds for produces: %+v", got)
		}
		s = s.With(Change{o.set, FetchRate, 0})
	}
	if got := s.For(FetchRate, "ann", "app"); got != (Limit{}) || s.Len() != 0 {
		t.Errorf("without quotas: %+v, %d entities", got, s.Len())
	}
}

func TestChangesAreReadableInTheLog(t *testing.T) {
	for want, c := range map[string]Change{
		"user=ann,client=*: producer_byte_rate=100000000": {Entity{User: Named("ann"), Client: Default}, ProduceRate, 1e8},
		"ip=10.0.0.1: connection_creation_rate=none":      {Entity{IP: Named("10.0.0.1")}, ConnectionRate, 0},
	} {
		if got := c.String(); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
}

func TestQuotasOfAddresses(t *testing.T) {
	s := set(t, Change{Entity{IP: Named("10.0.0.1")}, ConnectionRate, 5}, Change{Entity{IP: Default}, ConnectionRate, 7})
	for addr, want := range map[string]float64{"10.0.0.1": 5, "::ffff:10.0.0.1": 5, "10.0.0.2": 7, "fe80::1%eth0": 7} {
		if got := s.ForIP(netip.MustParseAddr(addr)); got.Rate != want {
			t.Errorf("%s: %v, want %v", addr, got.Rate, want)
		}
	}
}

func TestWrongQuotasAreRefused(t *testing.T) {
	user, ip := Entity{User: Named("ann")}, Entity{IP: Default}
	for _, e := range []Entity{{}, {IP: Default, User: Default}, {IP: Named("host")}, {User: Named(string(make([]byte, maxName+1)))}} {
		if e.Check() == nil {
			t.Errorf("%+v is accepted", e)
		}
	}
	for _, c := range []Change{
		{user, ProduceRate, -1}, {user, FetchRate, 1.5}, {user, RequestTime, math.NaN()}, {user, MutationRate, math.Inf(1)},
		{user, ConnectionRate, 1}, {ip, ProduceRate, 1}, {user, kinds, 1},
	} {
		if c.Check() == nil {
			t.Errorf("%+v is accepted", c)
		}
	}
}

// A client that obeys the waits gets its rate, whatever the size of its requests, after it has used
// what it had saved up.
func TestBudgetsHoldTheRate(t *testing.T) {
	const rate = 1000.0
	for _, size := range []float64{1, 700, 40_000} {
		var b Budgets
		var conn Conn
		l := Limit{rate, Entity{User: Named("ann")}}
		begin := time.Unix(1e9, 0)
		now, sum := begin, 0.0
		for now.Sub(begin) < 1000*time.Second {
			sum += size
			if wait := b.Spend(now, ProduceRate, l, &conn, size); wait > 0 {
				now = now.Add(wait)
			} else {
				now = now.Add(time.Millisecond / 10)
			}
		}
		most := rate*(now.Sub(begin).Seconds()+window) + size
		if sum > most || sum < 0.99*rate*now.Sub(begin).Seconds() {
			t.Errorf("requests of %.0f: %.0f in %s", size, sum, now.Sub(begin))
		}
	}
}

func TestABudgetFollowsItsQuota(t *testing.T) {
	var b Budgets
	var conn Conn
	now, of := time.Unix(1e9, 0), Entity{Client: Named("app")}
	if wait := b.Spend(now, ProduceRate, Limit{100, of}, &conn, 2000); wait != 10*time.Second {
		t.Fatalf("wait %s", wait)
	}
	if wait := b.Wait(now, ProduceRate, Limit{1000, of}, &conn); wait != time.Second {
		t.Errorf("after the quota was raised: wait %s", wait)
	}
	if left := b.Left(now.Add(6*time.Second), ProduceRate, Limit{1000, of}); left != 5000 {
		t.Errorf("%v left", left)
	}
	if wait := b.Spend(now, FetchRate, Limit{100, of}, &conn, 10); wait != 0 {
		t.Errorf("another kind shares the budget: %s", wait)
	}
}

func TestBudgetsOfClientsThatAreGoneAreForgotten(t *testing.T) {
	var b Budgets
	var conn Conn
	now := time.Unix(1e9, 0)
	for i := range 20 * minSweep {
		now = now.Add(window * time.Second / minSweep)
		b.Spend(now, ProduceRate, Limit{100, Entity{Client: Named(strconv.Itoa(i))}}, &conn, 1000)
	}
	if n := len(b.by); n > 4*minSweep {
		t.Errorf("%d budgets", n)
	}
}

// Under a default quota every client id has a budget, which outlasts the client's connection.
func TestBudgetsKeepNoLongClientIDs(t *testing.T) {
	const clients, size = 500, 32_000
	live := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	var b Budgets
	var conn Conn
	s, now := set(t, Change{Entity{Client: Default}, ProduceRate, 100}), time.Unix(1e9, 0)
	before := live()
	for _, want := range []time.Duration{0, 10 * time.Second} {
		for i := range clients {
			l := s.For(ProduceRate, "ann", fmt.Sprintf("%0*d", size, i))
			if wait := b.Spend(now, ProduceRate, l, &conn, 1000); wait != want {
				t.Fatalf("client %d waits %s, want %s", i, wait, want)
			}
		}
	}
	if kept := live() - before; kept > clients*size/10 {
		t.Errorf("%d bytes are kept", kept)
	}
	runtime.KeepAlive(&b)
}

// An operator has left out the unit of a quota, and corrects it after one batch.
func TestRaisingAQuotaShortensTheWait(t *testing.T) {
	var b Budgets
	var conn Conn
	now, of := time.Unix(1e9, 0), Entity{User: Named("billing")}
	b.Spend(now, ProduceRate, Limit{10, of}, &conn, 1<<20)
	if wait := b.Wait(now, ProduceRate, Limit{10 << 20, of}, &conn); wait > time.Second/10 {
		t.Errorf("1 MiB at 10 MiB a second: wait %s", wait)
	}
	if wait := b.Wait(now, ProduceRate, Limit{10, of}, &conn); wait > time.Second/10 {
		t.Errorf("after the quota was lowered again: wait %s", wait)
	}
}
