package quota

import (
	"math"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/base/throttle"
)

const (
	// window is how long a client may save up unused quota, in seconds. Kafka averages rates over the same period.
	window = 10
	// maxInherited bounds the debt that a connection inherits from the others, in seconds. Kafka forgets traffic after
	// that time (quota.window.num).
	maxInherited = 11
	// competitorWeight is how many shares of the rate a connection leaves to each competitor. A new connection does not
	// know the muted ones yet, so its first throttles are too short. Its later ones make up for that, or jobs of a few
	// batches would exceed the quota. It costs no throughput, because no throttle outlasts the whole debt.
	competitorWeight = 3
)

// budget is the token bucket of one limit. It may go into debt, so that a request of any size is served. Kafka instead
// sums the use of the last eleven seconds, so that a client whose batches exceed the allowed sum either keeps exceeding
// its quota or gets nothing.
//
// A connection's throttle has two parts, and never exceeds the time that pays off the whole debt:
//
//  1. It inherits the debt that all connections have caused, but at most maxInherited seconds of it. So a burst delays
//     nobody else for longer, and a client that reconnects for each request is still throttled.
//  2. It pays for its own request in full, at the share of the rate that its competitors leave (see competesWith).
//     At the whole rate, N connections with large batches would get N times the quota.
type budget struct {
	kind Kind
	rate float64
	at   time.Time // of the last refill
	// tokens counts all use, except for what closed connections have not served. shared counts all use too, but its debt
	// is bounded by maxInherited. It is never below tokens.
	tokens, shared float64
	// debtors are the open connections that have added to the debt since tokens went below 0.
	debtors []*debtor
}

// debtor is one connection's part in the debt of a budget.
type debtor struct {
	budget *budget   // nil unless the connection is among its debtors
	used   float64   // since it became a debtor
	since  time.Time // when it became a debtor
	last   time.Time // of its last request
	until  time.Time // when its last throttle ends
	owed   float64   // the part of used that it serves from last to until
}

func newBudget(now time.Time, k Kind, rate float64) *budget {
	return &budget{kind: k, rate: rate, at: now, tokens: window * rate, shared: window * rate}
}

// full reports whether the token bucket has refilled, so that it is equivalent to a new one.
func (x *budget) full(now time.Time) bool {
	return x.tokens+throttle.Earned(now.Sub(x.at), x.rate) >= window*x.rate
}

// advance refills the budget up to now, and then applies the quota's present rate.
func (x *budget) advance(now time.Time, rate float64) {
	var earned float64
	if now.After(x.at) {
		earned = throttle.Earned(now.Sub(x.at), x.rate)
		x.at = now
	}

	x.tokens = rescale(x.tokens+earned, x.rate, rate)
	x.shared = rescale(x.shared+earned, x.rate, rate)
	x.rate = rate

	if x.tokens >= 0 {
		for _, d := range x.debtors {
			*d = debtor{}
		}
		x.debtors = nil
	}
}

// rescale returns the tokens of a bucket whose rate may have changed, up to the bucket's size. A credit or debt is worth
// as many seconds as before, but a debt never grows. So a higher quota shortens the wait that a far too low quota has
// caused.
func rescale(tokens, from, to float64) float64 {
	if tokens > 0 || to < from {
		tokens *= to / from
	}
	return min(tokens, window*to)
}

// subtract takes n tokens.
func (x *budget) subtract(n float64) {
	x.tokens -= n
	x.shared = max(x.shared-n, -x.maxSharedDebt())
}

// maxSharedDebt returns how many tokens of the debt a connection inherits at most.
func (x *budget) maxSharedDebt() float64 {
	// Kafka too keeps the whole debt of partition changes (KIP-599). Admin tools connect anew for each command, so a
	// debt that ended with its connection would not limit them.
	if x.kind == MutationRate {
		return math.Inf(1)
	}
	return float64(maxInherited * x.rate) // The conversion prevents a fused operation, which would round differently.
}

// spend takes n tokens for a connection, and returns its throttle.
func (x *budget) spend(d *debtor, n float64) time.Duration {
	earlier := x.timeToEarn(-x.shared)
	if d.budget == x {
		earlier = max(earlier, d.until.Sub(x.at))
	}

	x.subtract(n)
	whole := x.timeToEarn(-x.tokens)
	if n == 0 || whole == 0 {
		return min(earlier, whole)
	}

	x.charge(d, n)
	wait := whole
	if x.tokens < x.shared { // Otherwise the connection inherits the whole debt.
		wait = earlier + min(x.timeToEarn(x.cost(d, n)), whole-earlier)
	}
	d.until = x.at.Add(wait)
	return wait
}

// charge adds n to a connection's part in the debt. A connection owes one budget of each kind at most.
func (x *budget) charge(d *debtor, n float64) {
	if d.budget != x {
		d.leave(x.at)
		d.budget = x
		d.since = x.at
		x.debtors = append(x.debtors, d)
	}

	d.used += n
	d.owed = d.unserved(x.at) + n
	d.last = x.at
}

// unserved returns the part of a debtor's use whose throttle has not passed yet.
func (d *debtor) unserved(now time.Time) float64 {
	if !now.Before(d.until) {
		return 0
	}
	return d.owed * min(float64(d.until.Sub(now))/float64(d.until.Sub(d.last)), 1)
}

// cost returns the tokens whose time a debtor must wait for a request of n. They include a share for each competitor. One
// that has used less than n needs no full share.
func (x *budget) cost(d *debtor, n float64) float64 {
	var others float64
	for _, other := range x.debtors {
		if other != d && other.competesWith(d, x.at) {
			others += min(other.used, n)
		}
	}
	return n + float64(competitorWeight*others) // The conversion prevents a fused operation.
}

// competesWith reports whether a debtor takes a share of the rate from another. Silence alone does not tell a finished
// burst from steady traffic that is muted. So after maxInherited seconds of it, a debtor counts only if it has come back
// for more before, and only for those who were in debt before it fell silent.
func (d *debtor) competesWith(other *debtor, now time.Time) bool {
	silent := d.last.Add(maxInherited * time.Second)
	cameBack := d.last.After(d.since)
	return !now.After(silent) || cameBack && !other.since.After(silent)
}

// leave removes a connection from its budget's debtors. It cancels the debt that the connection has not served,
// except for the part that all inherit. The rest is paid already, and a refund would give those tokens out twice.
func (d *debtor) leave(now time.Time) {
	x := d.budget
	if x == nil {
		return
	}

	x.tokens = min(x.tokens+d.unserved(now), x.shared)
	x.debtors = slices.DeleteFunc(x.debtors, func(other *debtor) bool { return other == d })
	if len(x.debtors) == 0 {
		x.tokens = x.shared
	}
	*d = debtor{}
}

// timeToEarn returns how long the budget takes to earn some tokens, or 0 for none.
func (x *budget) timeToEarn(tokens float64) time.Duration {
	const longest = float64(math.MaxInt64 / 2)
	return time.Duration(min(max(tokens, 0)/x.rate*float64(time.Second), longest))
}
