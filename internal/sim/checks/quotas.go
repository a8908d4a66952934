package checks

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chronik-go/chronik/internal/quota"
	"github.com/chronik-go/chronik/internal/sim/engine"
)

// Quotas is the model of the quotas of clients, which an administrator changes, and of the clients'
// usage under them.
type Quotas struct {
	w        *Model
	Entities []*EntityQuotas
	// Lifted is the time when the last quota was removed, zero before that.
	Lifted time.Time
	// Unsure are processes that have failed to send an answer. It is unknown whether they have
	// counted it, so their answers to clients are not checked any more.
	Unsure map[*engine.Process]bool
	seen   map[*engine.Process]*quota.Set // which was checked last
	usages map[usageOf]*usage
}

// EntityQuotas has the quotas that an administrator has set for an entity: a user, a client id, or
// both. Each request of the administrator sets all kinds of quota at once.
type EntityQuotas struct {
	Of quota.Entity
	// Broad: they hold for clients without a name of their own, too.
	Broad  bool
	last   quota.Values  // as last acknowledged
	asked  []*Alteration // all of them
	unsure []*Alteration // may have been made, and may still be
}

// Alteration sets all quotas of an entity.
type Alteration struct{ to quota.Values }

// NewQuotas returns Quotas for these entities.
func NewQuotas(w *Model, entities []*EntityQuotas) *Quotas {
	return &Quotas{w: w, Entities: entities, Unsure: map[*engine.Process]bool{}, seen: map[*engine.Process]*quota.Set{}, usages: map[usageOf]*usage{}}
}

// Begin notes that an alteration is about to be asked for.
func (t *EntityQuotas) Begin(v quota.Values) *Alteration {
	a := &Alteration{v}
	t.asked, t.unsure = append(t.asked, a), append(t.unsure, a)
	return a
}

// End notes the answer to an alteration. Without it, or if the next one has begun before, it may be
// made after later ones.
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
			return fmt.Sprintf("%s, where %s was acknowledged last, and %d alterations have an unknown fate", describeQuota(t.Of, v), describeQuota(t.Of, t.last), len(t.unsure))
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

// Observe checks that no node has ever made a part of an alteration.
func (q *Quotas) Observe() {
	if q == nil {
		return
	}
	for _, n := range q.w.Members {
		if !n.Up() || n.Process.Core == nil {
			continue
		}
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

// saved is how much of a quota clients may save up, in seconds, as docs/quotas.md says.
const saved = 10

// usage is the clients' use of a process under one quota. It is counted in seconds: the bytes, for
// example, divided by the rate that the quota allows.
type usage struct {
	at      time.Time // by the clock of the node
	seconds float64   // that the quota has not made up for yet
	largest float64   // of one request
	rate    float64   // of the quota at that time
	conns   map[any]bool
}

// advance lets the time pass until now, when the quota is rate. A higher quota makes up for a debt
// sooner; a lower one does not lengthen the wait.
func (u *usage) advance(now time.Time, rate float64) {
	u.seconds = max(0, u.seconds-now.Sub(u.at).Seconds())
	if u.seconds > saved && rate > u.rate {
		u.seconds = saved + (u.seconds-saved)*u.rate/rate
	}
	u.at, u.rate = now, rate
}

type usageOf struct {
	p    *engine.Process
	kind quota.Kind
	of   quota.Entity
}

// Who is a client as quotas know it.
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

// Spend notes a client's use of a process since a time at which the node may have counted it. It
// returns how long the client has to wait for more, if that time is now.
//
// A connection is not read while the client has to wait. So each connection may bring one request
// that the quota does not cover.
func (q *Quotas) Spend(p *engine.Process, k quota.Kind, who Who, conn any, n float64, since time.Time) time.Duration {
	rate, of := limit(p.Core.Metadata().Image().Quotas, k, who)
	if rate == 0 {
		return 0
	}
	u := q.usages[usageOf{p, k, of}]
	now := p.Clock().Now()
	if u == nil {
		u = &usage{at: now, conns: map[any]bool{}}
		q.usages[usageOf{p, k, of}] = u
	}
	u.advance(now, rate)
	if n > 0 {
		u.seconds, u.largest, u.conns[conn] = u.seconds+max(0, n/rate-now.Sub(since).Seconds()), max(u.largest, n/rate), true
		q.w.Counts["requests under a quota"]++
	}
	if most := saved + u.largest*float64(len(u.conns)); u.seconds > most+1e-3 {
		q.w.Fail("node %d: user %q with client id %q has had %.3f s of %s=%v more than the time since allows, where %.3f s are tolerated", p.Node.ID, who.User, who.Client, u.seconds, k, rate, most)
	}
	return time.Duration(max(0, u.seconds-saved) * float64(time.Second))
}
