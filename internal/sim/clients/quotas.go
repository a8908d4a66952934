package clients

import (
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/quota"
	"github.com/chronik-go/chronik/internal/sim/checks"
	"github.com/chronik-go/chronik/internal/sim/engine"
)

// quotaAdmin is an administrator that sets, changes and removes quotas: of spenders, and of all
// other clients.
type quotaAdmin struct {
	*aclAdmin
	over bool
}

// spender is a client that reads and writes more than its quotas allow.
type spender struct {
	*Client
	who    checks.Who
	conn   *Conn
	obeys  bool // it waits as long as it is told to
	writes checks.Sender
}

// spenders is the number of spender clients.
const spenders = 3

// spenderPatience is how long a spender waits for a response. It is long to allow for throttling.
const spenderPatience = 4 * RequestTimeout

// StartQuotas starts an administrator that changes quotas, and clients that use them up.
func (w *Load) StartQuotas() {
	w.Log("clients have quotas")
	users := []string{"spender0", "spender1"}
	if w.Workload.Closed > 0 {
		users = []string{anonymous} // The ACLs would deny the named users everything.
	}
	var entities []*checks.EntityQuotas
	for _, u := range append([]quota.Part{{}, quota.Default}, named(users)...) {
		for _, c := range append([]quota.Part{{}, quota.Default}, named([]string{"spends0", "spends1"})...) {
			if e := (quota.Entity{User: u, Client: c}); e != (quota.Entity{}) {
				entities = append(entities, &checks.EntityQuotas{Of: e, Broad: (u.Name == "" || u.Name == anonymous) && c.Name == ""})
			}
		}
	}
	w.Quotas = checks.NewQuotas(w.Model, entities)
	t := &quotaAdmin{aclAdmin: &aclAdmin{}}
	t.Client = w.NewClient(func(*Client) { t.run() })
	w.quotaAdmin = t
	for i := range spenders {
		s := &spender{who: checks.Who{User: users[i%len(users)], Client: fmt.Sprint("spends", i/2)}}
		s.Client = w.NewClient(func(*Client) { s.run() })
	}
}

func named(names []string) (out []quota.Part) {
	for _, n := range names {
		out = append(out, quota.Named(n))
	}
	return out
}

func (t *quotaAdmin) run() {
	w := t.w
	for !w.Healed && slices.Contains(w.Created, false) {
		t.Sleep(20 * ms)
	}
	for !w.Healed {
		var some []*checks.EntityQuotas
		var values []quota.Values
		for _, i := range t.Rand.Perm(len(w.Quotas.Entities))[:1+t.Rand.IntN(2)] {
			some = append(some, w.Quotas.Entities[i])
			values = append(values, t.draw(w.Quotas.Entities[i].Broad))
		}
		_ = t.alter(some, values) // its outcome is noted
		t.Sleep(t.Between(20*ms, 500*ms))
	}
	t.hangUp()
	t.over = true
}

// draw draws all quotas of an entity. Broad quotas also apply to the run's other clients, so they are high enough for
// those clients to make progress.
func (t *quotaAdmin) draw(broad bool) (v quota.Values) {
	if t.Rand.IntN(3) == 0 {
		return v
	}
	some := func(k quota.Kind, of ...float64) {
		if t.Rand.IntN(2) == 0 {
			v[k] = engine.Pick(t.Rand, of...)
		}
	}
	some(quota.RequestTime, 0.5, 20)
	some(quota.MutationRate, 0.3, 2)
	if broad {
		some(quota.ProduceRate, 5_000, 20_000, 100_000)
		some(quota.FetchRate, 5_000, 20_000, 100_000)
	} else {
		some(quota.ProduceRate, 200, 1_000, 5_000)
		some(quota.FetchRate, 200, 1_000, 5_000)
	}
	return v
}

// alter asks once to set all quotas of some entities, and notes the outcome. It returns whether
// that was done.
func (t *quotaAdmin) alter(some []*checks.EntityQuotas, values []quota.Values) bool {
	w := t.w
	if !t.connect() {
		return false
	}
	req := kmsg.NewPtrAlterClientQuotasRequest()
	req.SetVersion(1)
	begun := make([]*checks.Alteration, len(some))
	for i, x := range some {
		begun[i] = x.Begin(values[i])
		req.Entries = append(req.Entries, quotaEntry(x.Of, values[i]))
	}
	done := false
	_, err := t.conn.Ask(req, func(resp kmsg.Response) {
		done = true
		for i, r := range resp.(*kmsg.AlterClientQuotasResponse).Entries {
			code := typed(r.ErrorCode)
			w.Counts["alter quotas: "+text(code)]++
			if done = done && code == nil; code != kerr.RequestTimedOut && code != kerr.UnknownServerError {
				some[i].End(begun[i], code == nil)
			}
		}
	})
	w.Log("quotas altered: %v, %v", done, err)
	if err != nil {
		t.conn = nil
	}
	return done
}

// connect connects to any node, unless there is a connection.
func (t *quotaAdmin) connect() bool {
	if t.conn == nil || t.conn.broken {
		t.conn = t.dialAs(t.w.Members[t.Rand.IntN(len(t.w.Members))].ID, auth.Connection{Listener: "PLAINTEXT", Certificate: root})
	}
	return t.conn != nil
}

func quotaEntry(e quota.Entity, v quota.Values) kmsg.AlterClientQuotasRequestEntry {
	out := kmsg.NewAlterClientQuotasRequestEntry()
	part := func(kind string, p quota.Part) {
		if !p.Set {
			return
		}
		of := kmsg.NewAlterClientQuotasRequestEntryEntity()
		if of.Type = kind; p != quota.Default {
			of.Name = &p.Name
		}
		out.Entity = append(out.Entity, of)
	}
	part("user", e.User)
	part("client-id", e.Client)
	for _, k := range []quota.Kind{quota.ProduceRate, quota.FetchRate, quota.RequestTime, quota.MutationRate} {
		op := kmsg.NewAlterClientQuotasRequestEntryOp()
		op.Key, op.Value, op.Remove = k.String(), v[k], v[k] == 0
		out.Ops = append(out.Ops, op)
	}
	return out
}

func (s *spender) run() {
	w := s.w
	for !w.Healed {
		part := w.Model.Partitions[s.Rand.IntN(len(w.Model.Partitions))]
		switch {
		case s.conn == nil || s.conn.broken:
			s.connect(w.Members[s.Rand.IntN(len(w.Members))].ID)
			s.obeys = s.Rand.IntN(2) == 0
		case w.Created[part.TopicIndex]:
			if told := s.spend(part, s.Rand.IntN(2) == 0); s.obeys {
				s.Sleep(told)
			}
		}
		s.Sleep(s.Between(ms, 50*ms))
	}
	if s.conn != nil {
		s.conn.Close()
	}
}

func (s *spender) connect(node int32) {
	as := auth.Connection{Listener: "PLAINTEXT"}
	if s.who.User != anonymous {
		as.Certificate = s.who.User
	}
	if s.conn = s.dialAs(node, as); s.conn != nil {
		s.conn.clientID = s.who.Client
	}
}

// spend writes to a partition, or reads it. It returns how long the client is told to wait, or -1
// if there is no answer.
func (s *spender) spend(part *checks.Partition, write bool) (told time.Duration) {
	w := s.w
	told = -ms
	heard := func(resp kmsg.Response) {
		millis, _ := resp.(kmsg.ThrottleResponse).Throttle()
		told = time.Duration(millis) * ms
	}
	// The checks identify batches of compacted partitions by sequence number, and this client's batches have none.
	if write && part.Compacted == nil {
		s.writes.Partition, s.writes.ID = part, -1
		b := w.Model.NewBatch(&s.writes, s.Rand, int32(1+s.Rand.IntN(3)), 20+s.Rand.IntN(300))
		a := w.sendBatch(s.conn, b, nil)
		s.conn.await(a, spenderPatience)
		b.Bytes = nil
		if a.err == nil {
			heard(a.resp)
		}
		return told
	}
	f := kmsg.NewPtrFetchRequest()
	f.SetVersion(12)
	f.MaxWaitMillis, f.MinBytes, f.MaxBytes, f.SessionEpoch = int32(s.Rand.IntN(100)), 1, 2<<10, -1
	fetchPart(f, part.Topic, part.Index, max(part.RequestedStart, part.AckedEnd-s.Rand.Int64N(50)), 2<<10)
	if resp, err := s.conn.askWithin(spenderPatience, f, nil); err == nil {
		heard(resp)
	}
	return told
}
