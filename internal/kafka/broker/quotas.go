package broker

import (
	"context"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/auth/quota"
	"github.com/chronik-go/chronik/internal/base/clock"
)

// A client that has used up a quota is answered as usual, and is told in the answer how long it has
// to wait (KIP-219). Until then its connection is not read, whether it obeys or not. Only requests
// to create and delete topics are refused, by clients that know that error (KIP-599).
//
// Quotas hold for each node, and a request counts on the one that the client is connected to.

// budgets count what clients with quotas use of this node.
type budgets struct {
	quota.Budgets
	waiting atomic.Int64 // the bytes of the requests in awaitQuota
}

// pause is the time until which a connection is not read. It has the reading of the monotonic
// clock: an operator may set the wall clock back by an hour.
type pause struct{ until atomic.Pointer[time.Time] }

func (p *pause) extend(to time.Time) {
	for {
		old := p.until.Load()
		if old != nil && !to.After(*old) || p.until.CompareAndSwap(old, &to) {
			return
		}
	}
}

// hold waits until the client may make its next request. It ends early if the connection ends or
// the server stops.
func (c *conn) hold(ctx context.Context) {
	clk := c.b.cfg.Clock
	for {
		left := c.mustWait(clk.Now())
		if left <= 0 {
			return
		}
		over, stop := clock.After(clk, left)
		ended := clock.Select(clk, over, c.b.draining.ch, ctx.Done()) > 0
		stop()
		if ended {
			return
		}
	}
}

// nextTry is the shortest time that a new connection above the quota waits before it tries again.
const nextTry = 250 * time.Millisecond

// mustWait returns how long the client must wait before its next request, as far as that is known.
//
// A new connection is counted only when the quota has room for it. So connections that clients give
// up while they wait do not delay others.
func (c *conn) mustWait(now time.Time) time.Duration {
	if c.isNew.Rate > 0 {
		if left := c.b.budgets.Take(now, quota.ConnectionRate, c.isNew, 1); left > 0 {
			return max(left, nextTry)
		}
		c.isNew = quota.Limit{}
	}
	until := c.pause.until.Load()
	if until == nil {
		return 0
	}
	return until.Sub(now)
}

// limit returns the quota that holds for the client of a request. The client of another node has
// been counted there.
func (rc *RequestContext) limit(k quota.Kind) quota.Limit {
	if rc.conn == nil {
		return quota.Limit{}
	}
	return limitOf(rc.conn.b, rc, k)
}

// limitOf is limit also for a client whose identity another node has forwarded.
func limitOf(b *Broker, rc *RequestContext, k quota.Kind) quota.Limit {
	quotas := b.cfg.Cluster.Image().Quotas
	if quotas == nil || rc.who == nil {
		return quota.Limit{}
	}
	_, user, _ := strings.Cut(string(rc.who.principal), ":")
	client := ""
	if rc.ClientID != nil {
		client = *rc.ClientID
	}
	return quotas.For(k, user, client)
}

// spend counts n against a quota of the client. If that uses it up, the client has to wait.
func (rc *RequestContext) spend(k quota.Kind, n float64) {
	if l := rc.limit(k); l.Rate > 0 {
		b := rc.conn.b
		now := b.cfg.Clock.Now()
		rc.throttle(now, b.budgets.Spend(now, k, l, n))
	}
}

const (
	// mostFirstDelay bounds the wait of a connection's first Produce request. It is well below the
	// time in which the server still takes the requests of a client that has closed its connection.
	mostFirstDelay = 15 * time.Second
	// waitingShare is the part of Config.DecodedBytes that such requests may hold: a quarter.
	waitingShare = 4
)

// awaitQuota delays the first Produce request of a connection while other connections have used up
// its quota. Otherwise a client with a new connection for each request would never wait.
//
// The request is then carried out in any case, as in Kafka. It waits for half of its timeout at
// most, because its client would give up and send the records again. It does not wait if that would
// keep much memory from other clients.
func (c *produceCall) awaitQuota(ctx context.Context) {
	b, rc, clk := c.b, c.rc, c.b.cfg.Clock
	l := rc.limit(quota.ProduceRate)
	if l.Rate <= 0 {
		return
	}
	wait := min(b.budgets.Wait(clk.Now(), quota.ProduceRate, l), c.remaining()/2, mostFirstDelay)
	if wait <= 0 {
		return
	}
	defer b.budgets.waiting.Add(-rc.memory)
	if b.budgets.waiting.Add(rc.memory) > int64(b.cfg.DecodedBytes/waitingShare) {
		return
	}
	defer rc.rest(rc.begin())
	over, stop := clock.After(clk, wait)
	defer stop()
	clock.Select(clk, over, b.draining.ch, ctx.Done())
}

// mostRequestDelay bounds how long a client waits because of the time that its requests have taken,
// as in Kafka.
const mostRequestDelay = time.Second

// begin returns when work for a request begins, and work counts it, if the client has a quota for
// that. Waiting does not count, and neither does the work of other nodes and other goroutines for
// the request.
func (rc *RequestContext) begin() (t time.Time) {
	if rc.timed {
		t = rc.conn.b.cfg.Clock.Now()
	}
	return t
}

func (rc *RequestContext) work(since time.Time) {
	if rc.timed {
		rc.busy += rc.conn.b.cfg.Clock.Now().Sub(since)
	}
}

// rest takes a wait in the middle of counted work out of it again.
func (rc *RequestContext) rest(since time.Time) {
	if rc.timed {
		rc.busy -= rc.conn.b.cfg.Clock.Now().Sub(since)
	}
}

// spendTime counts a request's processor time.
func (rc *RequestContext) spendTime() {
	if l := rc.limit(quota.RequestTime); rc.timed && l.Rate > 0 {
		b := rc.conn.b
		now := b.cfg.Clock.Now()
		rc.throttle(now, min(mostRequestDelay, b.budgets.Spend(now, quota.RequestTime, l, 100*rc.busy.Seconds())))
	}
}

// throttle makes the client wait, from now on.
func (rc *RequestContext) throttle(now time.Time, wait time.Duration) {
	if wait > 0 {
		rc.wait = max(rc.wait, wait)
		rc.conn.pause.extend(now.Add(wait))
	}
}

// errMutations refuses a change of topics.
var errMutations = coded(kerr.ThrottlingQuotaExceeded, "The throttling quota has been exceeded.")

// mayMutate returns errMutations if the client has used up its quota for the creation and deletion
// of partitions. Versions below strict do not know that error: their clients wait after the change.
func (rc *RequestContext) mayMutate(strict int16) error {
	if l := rc.limit(quota.MutationRate); l.Rate > 0 && rc.Version >= strict {
		b := rc.conn.b
		if now := b.cfg.Clock.Now(); b.budgets.Wait(now, quota.MutationRate, l) > 0 {
			rc.wait = max(rc.wait, b.budgets.Wait(now, quota.MutationRate, l))
			return errMutations
		}
	}
	return nil
}

// fetchAllowance bounds the bytes of a fetch by the client's remaining quota. If that is spent, the
// client gets an answer without records.
func (rc *RequestContext) fetchAllowance(wanted int) (bytes int, spent bool) {
	l := rc.limit(quota.FetchRate)
	if l.Rate == 0 {
		return wanted, false
	}
	b := rc.conn.b
	now := b.cfg.Clock.Now()
	if wait := b.budgets.Wait(now, quota.FetchRate, l); wait > 0 {
		rc.throttle(now, wait)
		return wanted, true
	}
	return min(wanted, max(1, int(min(b.budgets.Left(now, quota.FetchRate, l), float64(wanted))))), false
}
