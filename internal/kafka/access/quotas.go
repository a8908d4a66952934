package access

import (
	"context"
	"strings"
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/auth/quota"
	"github.com/chronik-go/chronik/internal/base/clock"
)

// A client that has used up a quota is answered as usual, and is told in the answer how long it has to
// wait (KIP-219). Until then its connection is not read, whether it obeys or not. Only requests to
// create and delete topics are rejected, and only if the client knows that error (KIP-599).
//
// Quotas apply per node. A request counts only on the node that the client is connected to.

// pause is the time until which a connection is not read. The time keeps its monotonic clock reading, because an
// operator may set the wall clock back by an hour.
type pause struct{ until atomic.Pointer[time.Time] }

func (p *pause) extend(to time.Time) {
	for {
		old := p.until.Load()
		if old != nil && !to.After(*old) || p.until.CompareAndSwap(old, &to) {
			return
		}
	}
}

// Hold waits until the client may make its next request. It ends early if the connection ends or
// the server stops.
func (s *Session) Hold(ctx context.Context) {
	clk := s.guard.cfg.Clock
	for {
		left := s.mustWait(clk.Now())
		if left <= 0 {
			return
		}
		over, stop := clock.After(clk, left)
		ended := clock.Select(clk, over, s.guard.cfg.Draining, ctx.Done()) > 0
		stop()
		if ended {
			return
		}
	}
}

// Close ends the session's part in its quotas. Any goroutine may call it.
func (s *Session) Close() { s.guard.budgets.Close(&s.debts) }

// nextTry is the shortest time that a new connection above the quota waits before it tries again.
const nextTry = 250 * time.Millisecond

// mustWait returns how long the client must wait before its next request, as far as that is known.
//
// A new connection is counted only when the quota has capacity for it. So connections that clients give
// up while they wait do not delay others.
func (s *Session) mustWait(now time.Time) time.Duration {
	if s.isNew.Rate > 0 {
		if left := s.guard.budgets.Take(now, quota.ConnectionRate, s.isNew, 1); left > 0 {
			left = max(left, nextTry)
			s.queued += left
			return left
		}
		s.isNew = quota.Limit{}
	}
	until := s.pause.until.Load()
	if until == nil {
		return 0
	}
	return until.Sub(now)
}

// Budget is one quota of one client. The zero Budget has no limit.
type Budget struct {
	guard *Guard
	conn  *quota.Conn // nil if the use belongs to no connection
	kind  quota.Kind
	limit quota.Limit
}

// Budget returns the quota that applies to a client. who and clientID may be nil.
func (g *Guard) Budget(who *Caller, clientID *string, k quota.Kind) Budget {
	quotas := g.cfg.Image().Quotas
	if quotas == nil || who == nil {
		return Budget{}
	}
	_, user, _ := strings.Cut(string(who.Principal), ":")
	client := ""
	if clientID != nil {
		client = *clientID
	}
	return Budget{guard: g, kind: k, limit: quotas.For(k, user, client)}
}

// Limited says whether the client has such a quota.
func (u Budget) Limited() bool { return u.limit.Rate > 0 }

// Wait returns how long the client must wait until it is within the quota again, or 0 if it is within the quota now.
func (u Budget) Wait() time.Duration {
	if !u.Limited() {
		return 0
	}
	return u.guard.budgets.Wait(u.guard.cfg.Clock.Now(), u.kind, u.limit, u.conn)
}

// Spend counts n against the quota. Unlike Meter.Spend it does not make the client wait.
func (u Budget) Spend(n float64) {
	if u.Limited() {
		u.guard.budgets.Spend(u.guard.cfg.Clock.Now(), u.kind, u.limit, u.conn, n)
	}
}

// Meter counts one request against the quotas of its client. The zero Meter counts nothing. It is used for forwarded
// requests, which the forwarding node has already counted.
type Meter struct {
	session  *Session
	who      *Caller
	clientID *string
	timed    bool          // the client has a quota for the time of its requests
	busy     time.Duration // the request's CPU time, if timed
	wait     time.Duration // how long the client must wait, because it has used up a quota
	cause    quota.Kind    // the quota that has caused wait
	queued   time.Duration // how long the connection has waited before this request, its first
}

// Meter returns the meter for the session's next request.
func (s *Session) Meter(clientID *string) Meter {
	m := Meter{session: s, who: s.who, clientID: clientID, queued: s.queued}
	s.queued = 0
	m.timed = m.Budget(quota.RequestTime).Limited()
	return m
}

// Budget returns the quota that applies to the request.
func (m *Meter) Budget(k quota.Kind) Budget {
	if m.session == nil {
		return Budget{}
	}
	u := m.session.guard.Budget(m.who, m.clientID, k)
	u.conn = &m.session.debts
	return u
}

// Throttle returns how long the answer must tell the client to wait.
func (m *Meter) Throttle() time.Duration { return m.wait }

// Cause returns the quota that has caused Throttle.
func (m *Meter) Cause() quota.Kind { return m.cause }

// Queued returns how long the quota for new connections has delayed the request.
func (m *Meter) Queued() time.Duration { return m.queued }

// throttle raises the time that the response tells the client to wait.
func (m *Meter) throttle(cause quota.Kind, wait time.Duration) {
	if wait > m.wait {
		m.wait = wait
		m.cause = cause
	}
}

func (m *Meter) now() time.Time { return m.session.guard.cfg.Clock.Now() }

// Spend counts n against a quota of the client. If the quota is then exhausted, the client has to wait.
func (m *Meter) Spend(k quota.Kind, n float64) {
	if u := m.Budget(k); u.Limited() {
		now := m.now()
		m.delay(now, k, u.guard.budgets.Spend(now, k, u.limit, u.conn, n))
	}
}

// mostRequestDelay bounds how long a client waits because of the time that its requests have taken,
// as in Kafka.
const mostRequestDelay = time.Second

// Begin returns the start time of an interval, to be passed to Work or ExcludeWait. It returns the zero time if the client has
// no request time quota. That quota counts neither waiting nor the work that other nodes and goroutines do for the
// request.
func (m *Meter) Begin() (t time.Time) {
	if m.timed {
		t = m.now()
	}
	return t
}

// Work counts the time since Begin as CPU time.
func (m *Meter) Work(since time.Time) {
	if m.timed {
		m.busy += m.now().Sub(since)
	}
}

// ExcludeWait subtracts a wait from the work time that is being counted.
func (m *Meter) ExcludeWait(since time.Time) {
	if m.timed {
		m.busy -= m.now().Sub(since)
	}
}

// SpendTime counts the request's CPU time against the client's quota.
func (m *Meter) SpendTime() {
	if u := m.Budget(quota.RequestTime); m.timed && u.Limited() {
		now := m.now()
		m.delay(now, u.kind, min(mostRequestDelay, u.guard.budgets.Spend(now, u.kind, u.limit, u.conn, 100*m.busy.Seconds())))
	}
}

// delay makes the client wait, from now on.
func (m *Meter) delay(now time.Time, cause quota.Kind, wait time.Duration) {
	if wait > 0 {
		m.throttle(cause, wait)
		m.session.pause.extend(now.Add(wait))
	}
}

// Exhausted says whether the client has used up a quota. The answer then tells it how long to wait,
// but its connection is still read.
func (m *Meter) Exhausted(k quota.Kind) bool {
	wait := m.Budget(k).Wait()
	m.throttle(k, wait)
	return wait > 0
}

// FetchAllowance bounds the bytes of a fetch by the client's remaining quota. spent is true if the quota is exhausted.
// The client then gets a response without records.
func (m *Meter) FetchAllowance(wanted int) (bytes int, spent bool) {
	u := m.Budget(quota.FetchRate)
	if !u.Limited() {
		return wanted, false
	}
	now := m.now()
	if wait := u.guard.budgets.Wait(now, u.kind, u.limit, u.conn); wait > 0 {
		m.delay(now, u.kind, wait)
		return wanted, true
	}
	return min(wanted, max(1, int(min(u.guard.budgets.Left(now, u.kind, u.limit), float64(wanted))))), false
}
