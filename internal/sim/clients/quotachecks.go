package clients

import (
	"math"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/quota"
	"github.com/chronik-go/chronik/internal/sim/checks"
	"github.com/chronik-go/chronik/internal/sim/engine"
)

// This file checks the effect of quotas on every client connection. A node must throttle exactly the clients that have
// used up a quota, for exactly as long as the quota requires. It must not read from their connections during that time.

// anonymous is the user of clients that do not authenticate.
var anonymous = strings.TrimPrefix(string(auth.Anonymous), "User:")

// muting has the earliest and latest time, by the node's clock, at which the server resumes reading from a throttled
// connection. Kafka calls such a connection muted.
type muting struct {
	least, most time.Time
	held        int // how many requests the muting has delayed
}

// throttling is how long quotas should make the client of a request wait, as far as that is known
// before the answer.
type throttling struct {
	// least and most bound how long the client has to wait for its produced bytes.
	least, most time.Duration
	fetch       time.Duration // the longest wait that the client's earlier fetches can cause
	mutates     bool          // it has a quota for the creation and deletion of partitions
	begun       time.Time
	free        bool // no client had a quota any more when the request began
}

func (k *Conn) who() checks.Who { return checks.Who{User: k.user, Client: k.clientID} }

// wait records that the node mutes the connection for a time between least and most.
func (c *muting) wait(now time.Time, least, most time.Duration) {
	if t := now.Add(least); least > 0 && t.After(c.least) {
		c.least = t
	}
	if t := now.Add(most); most > 0 && t.After(c.most) {
		c.most = t
	}
}

// unsure records that the node failed to send a response, so the usage that it has counted is unknown.
func (c *muting) unsure(k *Conn) {
	if q := k.c.w.Quotas; q != nil {
		q.Unsure[k.p] = true
	}
}

// awaitQuota waits as a server does before it reads a request. It returns false if the connection
// has ended.
func (k *Conn) awaitQuota() bool {
	w := k.c.w
	before, calm, delays := k.p.Clock().Now(), !k.p.Paused && k.p.Slow == 0, k.p.Delays
	k.hold(k.ctx)
	if k.p.Dead || k.broken {
		return false
	}
	if w.Quotas == nil {
		return true
	}

	now := k.p.Clock().Now()
	held, late := now.Sub(before), ms
	if held > 0 {
		k.muted.held++ // The poller must know of the delay, even if its length can't be checked.
	}
	if w.Quotas.Unsure[k.p] {
		return true
	}

	if w.Counts[engine.FaultPrefix+"clock drift"] > 0 {
		late += held / 2 // a timer does not notice that the clock has become faster
	}
	switch {
	case now.Before(k.muted.least.Add(-ms)):
		w.Fail("node %d reads a request of user %q with client id %q %v before the client may have more", k.p.Node.ID, k.user, k.clientID, k.muted.least.Sub(now))
	case held > 0 && now.After(k.muted.most.Add(late)) && calm && k.p.Delays == delays:
		w.Fail("node %d does not read a request of user %q with client id %q for %v, and the client had to wait for %v",
			k.p.Node.ID, k.user, k.clientID, held, k.muted.most.Sub(before))
	case held > 0:
		w.Counts["requests delayed by quotas"]++
	}
	return true
}

// quotaBegun charges produced bytes to the model's quota. It is called after the broker has begun a request (Conn.read).
func (k *Conn) quotaBegun(req kmsg.Request) (b throttling) {
	q := k.c.w.Quotas
	if q == nil {
		return b
	}
	b.begun, b.free = k.p.Clock().Now(), !q.Lifted.IsZero()
	if r, ok := req.(*kmsg.ProduceRequest); ok {
		n := 0
		for i := range r.Topics {
			for j := range r.Topics[i].Partitions {
				n += len(r.Topics[i].Partitions[j].Records)
			}
		}
		b.least, b.most = q.Spend(k.p, quota.ProduceRate, k.who(), k, float64(n), b.begun)
		k.muted.wait(b.begun, b.least, b.most)
	}
	return b
}

// quotaFinishing records the state of the fetch and mutation quotas before the broker finishes a request (Conn.serve).
func (k *Conn) quotaFinishing(b *begun) {
	q := k.c.w.Quotas
	if q == nil {
		return
	}
	switch b.a.req.(type) {
	case *kmsg.FetchRequest:
		now := k.p.Clock().Now()
		least, most := q.Spend(k.p, quota.FetchRate, k.who(), k, 0, now)
		b.throttling.fetch = most
		k.muted.wait(now, least, most)
	case *kmsg.CreateTopicsRequest, *kmsg.DeleteTopicsRequest:
		b.throttling.mutates = q.Limited(k.p, quota.MutationRate, k.who())
	}
}

// checkThrottle is called when a node answers. It checks how long the node tells the client to
// wait.
func (k *Conn) checkThrottle(req kmsg.Request, resp kmsg.Response, b *throttling) {
	w := k.c.w
	q := w.Quotas
	t, ok := resp.(kmsg.ThrottleResponse)
	if q == nil || !ok || q.Unsure[k.p] {
		return
	}
	millis, _ := t.Throttle()
	told, now := time.Duration(millis)*ms, k.p.Clock().Now()
	least, most := time.Duration(0), time.Duration(0)
	switch r := resp.(type) {
	case *kmsg.ProduceResponse:
		least, most = b.least, b.most
	case *kmsg.FetchResponse:
		n := 0
		for i := range r.Topics {
			for j := range r.Topics[i].Partitions {
				n += len(r.Topics[i].Partitions[j].RecordBatches)
			}
		}
		least, most = q.Spend(k.p, quota.FetchRate, k.who(), k, float64(n), now)
		k.muted.wait(now, least, most)
		most = max(most, b.fetch)
	case *kmsg.CreateTopicsResponse, *kmsg.DeleteTopicsResponse:
		if b.mutates || q.Limited(k.p, quota.MutationRate, k.who()) {
			most = math.MaxInt64 - ms
		}
		_, _ = q.Spend(k.p, quota.MutationRate, k.who(), k, mutated(resp), b.begun) // the node has counted it at some time since then
		k.muted.wait(now, 0, told)
	}
	if b.free {
		most = 0
	}
	switch {
	case told > most+ms:
		w.Fail("node %d tells user %q with client id %q to wait for %v after %T, and its quotas are used up for %v", k.p.Node.ID, k.user, k.clientID, told, req, most)
	case told < least-ms:
		w.Fail("node %d tells user %q with client id %q to wait for %v after %T, and its quotas are used up for %v",
			k.p.Node.ID, k.user, k.clientID, told, req, least)
	case told > 0:
		w.Counts["clients told to wait"]++
	}
}

// mutated returns how many partitions were created or deleted at least.
func mutated(resp kmsg.Response) (n float64) {
	switch r := resp.(type) {
	case *kmsg.CreateTopicsResponse:
		for i := range r.Topics {
			if r.Topics[i].ErrorCode == 0 {
				n += float64(max(r.Topics[i].NumPartitions, 1))
			}
		}
	case *kmsg.DeleteTopicsResponse:
		for i := range r.Topics {
			if r.Topics[i].ErrorCode == 0 {
				n++
			}
		}
	}
	return n
}
