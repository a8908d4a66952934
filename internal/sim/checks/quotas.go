package checks

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chronik-go/chronik/internal/auth/quota"
	"github.com/chronik-go/chronik/internal/sim/engine"
)

// Quotas is the model of the quotas of clients, which an administrator changes, and of the clients'
// usage under them.
type Quotas struct {
	w        *Model
	Entities []*EntityQuotas
	// Lifted is the time when the last quota was removed, zero before that.
	Lifted time.Time
	// Unsure has the processes that have failed to send a response. It is unknown whether they counted that response
	// against a quota, so their responses are no longer checked.
	Unsure  map[*engine.Process]bool
	seen    map[*engine.Process]*quota.Set // the quotas that were last checked on each process
	sighted map[*engine.Process]quotaObservation
	usages  map[usageOf]*usage
}

// EntityQuotas has the quotas that an administrator has set for an entity: a user, a client id, or
// both. Each request of the administrator sets all kinds of quota at once.
type EntityQuotas struct {
	Of quota.Entity
	// Broad means that the quotas also apply to clients without a name of their own.
	Broad  bool
	last   quota.Values  // as last acknowledged
	asked  []*Alteration // every requested alteration
	unsure []*Alteration // alterations that may have taken effect, or still may
}

// Alteration sets all quotas of an entity.
type Alteration struct{ to quota.Values }

// NewQuotas returns Quotas for these entities.
func NewQuotas(w *Model, entities []*EntityQuotas) *Quotas {
	return &Quotas{w: w, Entities: entities, Unsure: map[*engine.Process]bool{}, seen: map[*engine.Process]*quota.Set{},
		sighted: map[*engine.Process]quotaObservation{}, usages: map[usageOf]*usage{}}
}

// ApplyToAll reports whether a quota may apply to clients without a name of their own. q may be nil.
func (q *Quotas) ApplyToAll() bool {
	return q != nil && slices.ContainsFunc(q.Entities, func(e *EntityQuotas) bool { return e.Broad })
}

// Begin notes that an alteration is about to be asked for.
func (t *EntityQuotas) Begin(v quota.Values) *Alteration {
	a := &Alteration{v}
	t.asked, t.unsure = append(t.asked, a), append(t.unsure, a)
	return a
}

// End records the response to an alteration. done says whether the alteration succeeded. An alteration may still take
// effect after later ones if it gets no response, or if the next alteration began before the response.
func (t *EntityQuotas) End(a *Alteration, done bool) {
	if done && a != t.asked[len(t.asked)-1] {
		return
	}
	t.unsure = slices.DeleteFunc(t.unsure, func(b *Alteration) bool { return a == b })
	if done {
		t.last = a.to
	}
}

func among(list []*Alteration, v quota.Values) bool {
	return slices.ContainsFunc(list, func(a *Alteration) bool { return a.to == v })
}

// Wrong says how the quotas that a node describes differ from those that were set. It returns "" if
// they are the same.
func (q *Quotas) Wrong(s *quota.Set) string {
	for _, t := range q.Entities {
		if v := s.Of(t.Of); v != t.last && !among(t.unsure, v) {
			return fmt.Sprintf("%s, where %s was acknowledged last, and %d alterations have an unknown fate",
				describeQuota(t.Of, v), describeQuota(t.Of, t.last), len(t.unsure))
		}
	}
	return q.unknown(s)
}

// unknown names an entity of a set whose quotas were never altered.
func (q *Quotas) unknown(s *quota.Set) string {
	for _, e := range s.Entities() {
		if !slices.ContainsFunc(q.Entities, func(t *EntityQuotas) bool { return t.Of == e }) {
			return describeQuota(e, s.Of(e)) + ", which nobody has set"
		}
	}
	return ""
}

// Observe checks that no node has applied a quota alteration partially, and notes when each node's
// quotas change.
func (q *Quotas) Observe() {
	if q == nil {
		return
	}
	for _, n := range q.w.Members {
		if !n.Up() || n.Process.Core == nil {
			continue
		}
		q.follow(n.Process)
		s := n.Image().Quotas
		if s == q.seen[n.Process] {
			continue
		}
		q.seen[n.Process] = s
		for _, t := range q.Entities {
			if v := s.Of(t.Of); v != (quota.Values{}) && !among(t.asked, v) {
				q.w.Fail("node %d has %s: no alteration has asked for exactly that", n.ID, describeQuota(t.Of, v))
			}
		}
		if what := q.unknown(s); what != "" {
			q.w.Fail("node %d has %s", n.ID, what)
		}
	}
}

func describeQuota(e quota.Entity, v quota.Values) string {
	var out []string
	for k, value := range v {
		if value != 0 {
			out = append(out, quota.Change{Entity: e, Kind: quota.Kind(k), Value: value}.String())
		}
	}
	if len(out) == 0 {
		return strings.TrimSuffix(quota.Change{Entity: e}.String(), ": producer_byte_rate=none") + ": no quota"
	}
	return strings.Join(out, " ")
}

// saved is the burst allowance of a quota, in seconds (see docs/quotas.md).
const saved = 10

// maxInherited is how many seconds a connection waits at most for the bytes of others.
const maxInherited = 11

// debt is what clients have used under one quota. It is counted in seconds: the bytes, for example,
// divided by the rate that the quota allows.
type debt struct {
	at      time.Time // by the clock of the node
	seconds float64   // the usage that the quota has not paid off yet
	rate    float64   // the quota's rate at that time
}

// advance pays off the debt for the time until now, and sets the quota to rate. A higher quota pays off a debt sooner,
// but a lower quota does not lengthen the wait.
func (d *debt) advance(now time.Time, rate float64) {
	d.seconds = max(0, d.seconds-now.Sub(d.at).Seconds())
	if d.seconds > saved && rate > d.rate {
		d.seconds = saved + (d.seconds-saved)*d.rate/rate
	}
	d.at, d.rate = now, rate
}

func (d *debt) wait() time.Duration {
	return time.Duration(max(0, d.seconds-saved) * float64(time.Second))
}

// usage is what clients have used of one quota on one process. A node applies a new rate when it next checks the debt.
// It does so at the next request that counts against the quota, or sooner, before a new connection's first write. So the
// node's debt lies between least and most.
type usage struct {
	least   debt    // with each rate applied as soon as the node has it
	most    debt    // with each rate applied at the next request that counts
	shared  debt    // like least, but only the part that every connection inherits
	largest float64 // the largest usage of a single request, in seconds
	conns   map[any]bool
	clients map[Who]bool
}

// spend adds a use of the given number of seconds at a time when the quota is rate.
func (u *usage) spend(now time.Time, rate, seconds float64) {
	for _, d := range []*debt{&u.least, &u.most, &u.shared} {
		d.advance(now, rate)
		d.seconds += seconds
	}
	u.shared.seconds = min(u.shared.seconds, saved+maxInherited)
}

// quotaObservation records which quotas a process had at a time of its clock.
type quotaObservation struct {
	quotas *quota.Set
	at     time.Time
}

// follow applies a process's new quotas to the lower bounds of the debts. The process may have had them
// since just after the last observation, so they count from then on.
func (q *Quotas) follow(p *engine.Process) {
	last, s := q.sighted[p], p.Core.Metadata().Image().Quotas
	q.sighted[p] = quotaObservation{s, p.Clock().Now()}
	if s == last.quotas {
		return
	}
	for key, u := range q.usages {
		for who := range u.clients { // All clients that still share the quota have the same rate.
			if rate, of := limit(s, key.kind, who); key.p == p && of == key.of && rate > 0 && rate != u.least.rate {
				u.least.advance(last.at, rate)
				u.shared.advance(last.at, rate)
			}
		}
	}
}

type usageOf struct {
	p    *engine.Process
	kind quota.Kind
	of   quota.Entity
}

// Who identifies a client for the purpose of quotas.
type Who struct{ User, Client string }

// limit returns the quota that holds for a client on a process, by the order in docs/quotas.md, and
// the entity whose clients share it. The rate is 0 if there is none.
func limit(s *quota.Set, k quota.Kind, who Who) (rate float64, of quota.Entity) {
	everyone := quota.Default
	user, client := quota.Named(who.User), quota.Named(who.Client)
	for _, u := range []quota.Part{user, everyone, {}} {
		for _, c := range []quota.Part{client, everyone, {}} {
			if rate = s.Of(quota.Entity{User: u, Client: c})[k]; rate == 0 {
				continue
			}
			if u.Set {
				of.User = user
			}
			if c.Set {
				of.Client = client
			}
			return rate, of
		}
	}
	return 0, of
}

// Limited says whether a client has a quota on a process.
func (q *Quotas) Limited(p *engine.Process, k quota.Kind, who Who) bool {
	rate, _ := limit(p.Core.Metadata().Image().Quotas, k, who)
	return rate > 0
}

// Spend records that a client has used n units of a quota on a process. since is the earliest time at which the node may
// have counted them. Spend returns the minimum and maximum throttle time, which are valid if since is now.
//
// A node does not read from a connection while its client is throttled. So each connection may exceed the quota by one
// request.
func (q *Quotas) Spend(p *engine.Process, k quota.Kind, who Who, conn any, n float64, since time.Time) (least, most time.Duration) {
	q.follow(p)
	rate, of := limit(p.Core.Metadata().Image().Quotas, k, who)
	if rate == 0 {
		return 0, 0
	}
	u := q.usages[usageOf{p, k, of}]
	now := p.Clock().Now()
	if u == nil {
		u = &usage{least: debt{at: now}, most: debt{at: now}, shared: debt{at: now}, conns: map[any]bool{}, clients: map[Who]bool{}}
		q.usages[usageOf{p, k, of}] = u
	}
	u.clients[who] = true
	seconds := 0.0
	if n > 0 {
		seconds = max(0, n/rate-now.Sub(since).Seconds())
		u.largest = max(u.largest, n/rate)
		u.conns[conn] = true
		q.w.Counts["requests under a quota"]++
	}
	u.spend(now, rate, seconds)
	if tolerated := saved + u.largest*float64(len(u.conns)); u.least.seconds > tolerated+1e-3 {
		q.w.Fail("node %d: user %q with client id %q has had %.3f s of %s=%v more than the time since allows, where %.3f s are tolerated",
			p.Node.ID, who.User, who.Client, u.least.seconds, k, rate, tolerated)
	}

	own := debt{seconds: seconds}
	return max(u.shared.wait(), own.wait()), u.most.wait()
}
