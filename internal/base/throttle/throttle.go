// Package throttle implements Kafka's replication quotas (KIP-73), which limit the bandwidth of
// replicas that are catching up. A node has two limits in bytes per second:
// leader.replication.throttled.rate for sending, and follower.replication.throttled.rate for
// receiving. Topic configs select the throttled replicas. Two more limits bound the new replicas of
// all reassignments.
//
// Nothing here waits or reads a clock. A sender asks how long to wait, and reports the bytes that
// it has sent. Everything is safe for concurrent use.
package throttle

import (
	"math"
	"strconv"
	"strings"
	"sync"
	"time"
)

// Unlimited is the rate without a bound. It is Kafka's default.
const Unlimited = math.MaxInt64

// maxWait is the longest time that Limit.Wait returns. Senders ask again after it, so a raised rate
// takes effect at once.
const maxWait = 500 * time.Millisecond

// Limit is a budget of bytes a second: a token bucket that holds one second's bytes. It may go into
// debt, so a piece of any size can be sent.
type Limit struct {
	rate func() int64

	mu        sync.Mutex
	perSecond int64 // the rate when it was last read
	tokens    float64
	tokensAt  time.Time
	denied    time.Time     // when Wait last returned a wait; zero once that has been counted
	bytes     int64         // spent since start
	waited    time.Duration // since start
}

// NewLimit makes a budget. rate returns its bytes a second and is called at each use. A rate of 0
// lets nothing pass.
func NewLimit(rate func() int64) *Limit { return &Limit{rate: rate, perSecond: Unlimited} }

// Wait returns how long to wait before the next piece is sent, at most maxWait. 0 means that it may
// be sent now.
func (l *Limit) Wait(now time.Time) time.Duration {
	rate := max(0, l.rate())
	l.mu.Lock()
	defer l.mu.Unlock()
	l.refill(rate, now)
	if !l.denied.IsZero() {
		// Count no more than twice maxWait: a sender that asks later than that had nothing to send
		// meanwhile.
		l.waited += max(0, min(now.Sub(l.denied), 2*maxWait))
		l.denied = time.Time{}
	}
	if l.perSecond == Unlimited || l.tokens > 0 {
		return 0
	}
	l.denied = now
	if l.perSecond == 0 {
		return maxWait
	}
	seconds := -l.tokens / float64(l.perSecond)
	if seconds >= maxWait.Seconds() {
		return maxWait
	}
	return max(time.Millisecond, time.Duration(seconds*float64(time.Second)))
}

// refill adds the tokens since the last call at the old rate, and then changes to the new one.
func (l *Limit) refill(rate int64, now time.Time) {
	old := l.perSecond
	if d := now.Sub(l.tokensAt); d > 0 {
		if old != Unlimited {
			l.tokens = min(float64(old), l.tokens+Earned(d, float64(old)))
		}
		l.tokensAt = now
	}
	switch {
	case rate == old:
	case old == Unlimited:
		l.tokens = float64(rate)
	case rate != Unlimited:
		l.tokens = min(l.tokens, float64(rate))
	}
	l.perSecond = rate
}

// Spend takes bytes out of the budget.
func (l *Limit) Spend(bytes int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.bytes += int64(bytes)
	if l.perSecond != Unlimited {
		l.tokens -= float64(bytes)
	}
}

// Rate returns the rate at the last call of Wait, in bytes a second. It is Unlimited without a
// bound.
func (l *Limit) Rate() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.perSecond
}

// Piece caps a chunk size, so that sending the chunk at the current rate takes about a second at
// most.
func (l *Limit) Piece(size int) int { return int(max(1, min(int64(size), l.rate()))) }

// Spent returns how many bytes were taken out of the budget since start, and how long senders have
// waited for it.
func (l *Limit) Spent() (bytes int64, waited time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.bytes, l.waited
}

// Replicas is the value of a topic's leader.replication.throttled.replicas or
// follower.replication.throttled.replicas. It names the replicas whose traffic is throttled.
type Replicas struct {
	all   bool
	pairs map[pair]bool
}

type pair struct {
	partition, node int32
}

// ParseReplicas parses such a value: *, or partition:broker pairs separated by commas. Anything
// else is ignored, because it was refused when the config was set.
func ParseReplicas(value string) Replicas {
	value = strings.TrimSpace(value)
	if value == "*" {
		return Replicas{all: true}
	}
	var r Replicas
	for _, s := range strings.Split(value, ",") {
		p, n, _ := strings.Cut(strings.TrimSpace(s), ":")
		partition, err := strconv.ParseInt(p, 10, 32)
		node, err2 := strconv.ParseInt(n, 10, 32)
		if err != nil || err2 != nil {
			continue
		}
		if r.pairs == nil {
			r.pairs = map[pair]bool{}
		}
		r.pairs[pair{int32(partition), int32(node)}] = true
	}
	return r
}

// Has reports whether the partition's replica on node is throttled.
func (r Replicas) Has(partition, node int32) bool {
	return r.all || r.pairs[pair{partition, node}]
}

// Replication is a node's throttle for replicas that catch up. A nil Replication throttles nothing.
type Replication struct {
	// Node is this node's id.
	Node int32
	// Leader bounds this node's traffic to replicas that catch up, Follower the traffic that it
	// receives as one of them.
	Leader, Follower *Limit
	// Replicas returns which replicas of a topic are throttled. It is called often and must be
	// fast.
	Replicas func(topic string) (leader, follower Replicas)

	// MovesOut and MovesIn are like Leader and Follower, for the replicas for which Moves returns true. Moves may be nil.
	MovesOut, MovesIn *Limit
	Moves             func(topic string, partition, node int32) bool
}

// Self returns this node's id, -1 for a nil Replication.
func (r *Replication) Self() int32 {
	if r == nil {
		return -1
	}
	return r.Node
}

// Sends reports whether this node's traffic to a partition's replicas counts against the Leader limit.
func (r *Replication) Sends(topic string, partition int32) bool {
	if r == nil {
		return false
	}
	leader, _ := r.Replicas(topic)
	return leader.Has(partition, r.Node)
}

// Receives says whether the traffic that a node receives for its replica of a partition counts against that node's
// Follower limit.
func (r *Replication) Receives(topic string, partition, node int32) bool {
	if r == nil {
		return false
	}
	_, follower := r.Replicas(topic)
	return follower.Has(partition, node)
}

// Moving reports whether the throttle for reassignments applies to a partition's replica on a node.
func (r *Replication) Moving(topic string, partition, node int32) bool {
	return r != nil && r.Moves != nil && r.Moves(topic, partition, node)
}

// Outbound returns the limit for this node's traffic to a partition's replica on the node to, or nil. Of two limits,
// the lower one counts.
func (r *Replication) Outbound(topic string, partition, to int32) *Limit {
	listed := r.Sends(topic, partition)
	switch {
	case r.Moving(topic, partition, to) && (!listed || r.MovesOut.rate() <= r.Leader.rate()):
		return r.MovesOut
	case listed:
		return r.Leader
	}
	return nil
}

// Inbound is like Outbound, for the traffic that this node receives for its own replica.
func (r *Replication) Inbound(topic string, partition int32) *Limit {
	listed := r.Receives(topic, partition, r.Self())
	switch {
	case r.Moving(topic, partition, r.Self()) && (!listed || r.MovesIn.rate() <= r.Follower.rate()):
		return r.MovesIn
	case listed:
		return r.Follower
	}
	return nil
}

// Earned returns the tokens that a token bucket gains in the duration d, at rate tokens per second.
//
// The conversion rounds the product. Without it, Go may fuse the multiplication with the caller's
// addition, and a simulated run would differ between CPUs.
func Earned(d time.Duration, rate float64) float64 { return float64(d.Seconds() * rate) }
