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
)

// budget is the token bucket of one limit. It may go into debt, so that a request of any size is served. Kafka instead
// sums the use of the last eleven seconds, so that a client whose batches exceed the allowed sum either keeps exceeding
// its quota or gets nothing.
//
// All connections inherit the bucket's debt, which is bounded by maxInherited seconds. That alone would let many
// connections with large batches exceed the quota. So each also keeps an account of its own (debtor), and its throttle is
// the larger of the two debts.
type budget struct {
	kind   Kind
	rate   float64
	at     time.Time // of the last refill
	tokens float64

	// spent and earned count all tokens since the budget last had no debtors.
	spent, earned float64
	debtors       []*debtor
}

// debtor is the account of an open connection that has been throttled. From then on it pays for the traffic of all
// connections, but for no more than if each had used as much as itself. So the largest senders keep the total within
// the quota, small ones pass, and nobody pays for what happened before, apart from the inherited debt.
type debtor struct {
	budget *budget // nil unless the connection is among its debtors

	// The budget's debt and counters when the account was opened.
	inherited, spentBefore, earnedBefore float64

	used      float64 // by this connection since then
	spentLast float64 // budget.spent after its last request
}

func newBudget(now time.Time, k Kind, rate float64) *budget {
	return &budget{kind: k, rate: rate, at: now, tokens: window * rate}
}

// full reports whether the token bucket has refilled and has no debtors, so that it is equivalent to a new one.
func (x *budget) full(now time.Time) bool {
	return len(x.debtors) == 0 && x.tokens+throttle.Earned(now.Sub(x.at), x.rate) >= window*x.rate
}

// advance refills the budget up to now, and then applies the quota's present rate. A new rate closes all accounts.
func (x *budget) advance(now time.Time, rate float64) {
	var earned float64
	if now.After(x.at) {
		earned = throttle.Earned(now.Sub(x.at), x.rate)
		x.at = now
	}
	x.earned += earned
	x.tokens = rescale(x.tokens+earned, x.rate, rate)

	for rate != x.rate && len(x.debtors) > 0 {
		x.debtors[len(x.debtors)-1].leave()
	}
	x.rate = rate

	if len(x.debtors) == 0 {
		x.spent = 0
		x.earned = 0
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
	x.spent += n
	x.tokens = max(x.tokens-n, -x.maxSharedDebt())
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
	savedUp := d.budget == x && x.debt(d) <= -window*x.rate
	if savedUp {
		d.leave()
	}
	if d.budget != x && n > 0 && n > x.tokens {
		x.open(d)
	}
	x.subtract(n)

	if d.budget != x {
		return x.timeToEarn(-x.tokens)
	}
	if n > 0 {
		d.used += n
		d.spentLast = x.spent
	}
	return x.timeToEarn(max(x.debt(d), -x.tokens))
}

// open begins a connection's account. A connection owes one budget of each kind at most.
func (x *budget) open(d *debtor) {
	d.leave()
	*d = debtor{budget: x, inherited: -x.tokens, spentBefore: x.spent, earnedBefore: x.earned}
	x.debtors = append(x.debtors, d)
}

// debt returns the tokens that a debtor owes. It may be negative.
func (x *budget) debt(d *debtor) float64 {
	senders := 1.0 // The connections without an account count as one.
	for _, other := range x.debtors {
		if other == d || other.spentLast > d.spentBefore {
			senders++
		}
	}

	charged := min(x.spent-d.spentBefore, float64(senders*d.used)) // The conversion prevents a fused operation.
	return d.inherited + charged - (x.earned - d.earnedBefore)
}

// leave closes a connection's account, if it has one.
func (d *debtor) leave() {
	if x := d.budget; x != nil {
		x.debtors = slices.DeleteFunc(x.debtors, func(other *debtor) bool { return other == d })
		*d = debtor{}
	}
}

// timeToEarn returns how long the budget takes to earn some tokens, or 0 for none.
func (x *budget) timeToEarn(tokens float64) time.Duration {
	const longest = float64(math.MaxInt64 / 2)
	return time.Duration(min(max(tokens, 0)/x.rate*float64(time.Second), longest))
}
