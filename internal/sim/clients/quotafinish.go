package clients

import (
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/quota"
	"github.com/chronik-go/chronik/internal/sim/checks"
	"github.com/chronik-go/chronik/internal/sim/engine"
)

// LiftQuotas compares the quotas that every node describes after healing with those that were set,
// and removes them all.
func (w *Load) LiftQuotas() {
	if w.Quotas == nil || w.Failed != nil {
		return
	}
	what := "the last alteration has no answer"
	t := &quotaAdmin{aclAdmin: &aclAdmin{}}
	checked, lifted := false, false
	t.Client = w.NewClient(func(*Client) {
		for !w.quotaAdmin.over {
			t.Sleep(20 * ms)
		}
		for what = t.compare(w.Quotas.Wrong); what != ""; what = t.compare(w.Quotas.Wrong) {
			t.Sleep(50 * ms)
		}
		checked = true
		t.lift()
		lifted = true
	})
	if !w.Run(w.Bound(checks.EqualWithin), func() bool { return checked }) && w.Failed == nil {
		w.Fail("quotas are not what was set %v after healing: %s", w.Bound(checks.EqualWithin), what)
	}
	if !w.Run(w.Bound(2*checks.WritableWithin), func() bool { return lifted }) && w.Failed == nil {
		w.Fail("quotas can't be removed %v after healing: %s", w.Bound(2*checks.WritableWithin), w.Describe())
	}
	w.Counts["quotas compared"]++
}

// lift removes all quotas that any node describes, until none does.
func (t *quotaAdmin) lift() {
	w := t.w
	for {
		var some []*checks.EntityQuotas
		none := t.compare(func(s *quota.Set) string {
			for _, x := range w.Quotas.Entities {
				if s.Of(x.Of) != (quota.Values{}) && !slices.Contains(some, x) {
					some = append(some, x)
				}
			}
			return ""
		})
		if none == "" && len(some) == 0 {
			w.Quotas.Lifted = w.Clock.Now()
			return
		}
		if len(some) > 0 {
			t.alter(some, make([]quota.Values, len(some)))
		}
		t.Sleep(50 * ms)
	}
}

// compare asks every node for its quotas, and returns the first thing that is wrong with them.
func (t *quotaAdmin) compare(wrong func(*quota.Set) string) string {
	for _, n := range t.w.Members {
		if n.Unrecoverable {
			continue
		}
		s, err := t.describe(n)
		if err != nil {
			return fmt.Sprintf("node %d does not describe them: %v", n.ID, err)
		}
		if what := wrong(s); what != "" {
			return fmt.Sprintf("node %d has %s", n.ID, what)
		}
	}
	return ""
}

// describe asks a node for all quotas.
func (t *quotaAdmin) describe(n *engine.Node) (*quota.Set, error) {
	k := t.dialAs(n.ID, auth.Connection{Listener: "PLAINTEXT", Certificate: root})
	if k == nil {
		return nil, errRefused
	}
	defer k.Close()
	req := kmsg.NewPtrDescribeClientQuotasRequest()
	req.SetVersion(1)
	got, err := k.Ask(req, nil)
	if err != nil {
		return nil, err
	}
	resp := got.(*kmsg.DescribeClientQuotasResponse)
	if code := typed(resp.ErrorCode); code != nil {
		return nil, code
	}
	var s *quota.Set
	for i := range resp.Entries {
		var e quota.Entity
		for _, of := range resp.Entries[i].Entity {
			p := quota.Default
			if of.Name != nil {
				p = quota.Named(*of.Name)
			}
			if of.Type == "user" {
				e.User = p
			} else {
				e.Client = p
			}
		}
		for _, v := range resp.Entries[i].Values {
			k, _ := quota.ParseKind(v.Key)
			s = s.With(quota.Change{Entity: e, Kind: k, Value: v.Value})
		}
	}
	return s, nil
}

// FinishQuotas sets a quota and removes it while nothing is wrong with the cluster. Each change must be in force on
// every node as soon as it is acknowledged.
func (w *Load) FinishQuotas() {
	i := slices.IndexFunc(w.Model.Partitions, func(p *checks.Partition) bool { return p.Compacted == nil })
	if w.Quotas == nil || w.Failed != nil || i < 0 || w.AnyUnrecoverable() { // the first quota needs all nodes
		return
	}
	done := false
	t := &quotaAdmin{aclAdmin: &aclAdmin{}}
	t.Client = w.NewClient(func(*Client) { t.atRest(w.Model.Partitions[i]); done = true })
	if !w.Run(w.Bound(4*checks.WritableWithin), func() bool { return done }) && w.Failed == nil {
		w.Fail("quotas can't be changed %v after healing: %s", w.Bound(4*checks.WritableWithin), w.Describe())
	}
}

// atRest writes to a partition through every node, with a quota and without it.
func (t *quotaAdmin) atRest(part *checks.Partition) {
	w := t.w
	of := w.Quotas.Entities[len(w.Quotas.Entities)-1] // a user with a client id
	var visitors []*spender
	for _, n := range w.Members {
		s := &spender{Client: t.Client, who: checks.Who{User: of.Of.User.Name, Client: of.Of.Client.Name}}
		s.connect(n.ID)
		visitors = append(visitors, s)
	}
	// visit produces on every connection, and checks that the client is throttled exactly if limited is true. In that
	// case it produces up to 40 more times to use up the quota. A visitor that was throttled earlier waits first.
	visit := func(limited bool) {
		for _, s := range visitors {
			if s.conn == nil {
				continue
			}
			told := s.spend(part, true)
			for n := 0; limited && told == 0 && n < 40; n++ {
				told = s.spend(part, true)
			}
			if told >= 0 && limited != (told > 0) {
				w.Fail("node %d tells a client to wait for %v, and the quota that it was given or that was removed allows: limited %v", s.conn.p.Node.ID, told, limited)
			}
		}
	}
	set := func(v quota.Values) {
		for !t.alter([]*checks.EntityQuotas{of}, []quota.Values{v}) {
			t.Sleep(50 * ms)
		}
	}
	visit(false)
	w.Quotas.Lifted = time.Time{}
	set(quota.Values{quota.ProduceRate: 300})
	visit(true)
	set(quota.Values{})
	w.Quotas.Lifted = w.Clock.Now()
	visit(false)
	w.Counts["quotas changed at rest"]++
}
