package checks

import (
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/auth/quota"
)

func TestWhichQuotaHolds(t *testing.T) {
	ann, app := quota.Named("ann"), quota.Named("app")
	everyone := quota.Default
	entities := []quota.Entity{ // the first that has a quota holds
		{User: ann, Client: app}, {User: ann, Client: everyone}, {User: ann},
		{User: everyone, Client: app}, {User: everyone, Client: everyone}, {User: everyone},
		{Client: app}, {Client: everyone},
	}
	var s *quota.Set
	for i := len(entities) - 1; i >= 0; i-- {
		e := entities[i]
		s = s.With(quota.Change{Entity: e, Kind: quota.ProduceRate, Value: float64(i + 1)})
		rate, of := limit(s, quota.ProduceRate, Who{"ann", "app"})
		if rate != float64(i+1) || of.User.Set != e.User.Set || of.Client.Set != e.Client.Set || of.User.Set && of.User != ann || of.Client.Set && of.Client != app {
			t.Errorf("with %+v: %v of %+v", e, rate, of)
		}
	}
	if rate, _ := limit(s, quota.FetchRate, Who{"ann", "app"}); rate != 0 {
		t.Errorf("another kind has the limit %v", rate)
	}
}

func TestModelAndNodeAgreeOnADebtWhenTheQuotaChanges(t *testing.T) {
	for _, rate := range []float64{25, 100, 400} {
		now := time.Unix(0, 0)
		var node quota.Budgets
		var conn quota.Conn
		node.Spend(now, quota.FetchRate, quota.Limit{Rate: 100}, &conn, 1900)
		model := debt{at: now, rate: 100, seconds: 19}
		now = now.Add(time.Second)
		model.advance(now, rate)
		if wait := node.Wait(now, quota.FetchRate, quota.Limit{Rate: rate}, &conn); wait.Seconds() != model.seconds-saved {
			t.Errorf("at %v a second the node waits for %v, the model for %v s", rate, wait, model.seconds-saved)
		}
	}
}

func TestANodeMayApplyAHigherQuotaBeforeTheNextRequest(t *testing.T) {
	begin := time.Unix(0, 0)
	raised, next := begin.Add(time.Second), begin.Add(2*time.Second)
	low, high := quota.Limit{Rate: 100}, quota.Limit{Rate: 400}
	var model usage
	model.spend(begin, low.Rate, 19)
	model.least.advance(raised, high.Rate)
	model.spend(next, high.Rate, 1)
	for looked, want := range map[time.Time]time.Duration{raised: model.least.wait(), next: model.most.wait()} {
		var node quota.Budgets
		var conn quota.Conn
		node.Spend(begin, quota.ProduceRate, low, &conn, 1900)
		node.Wait(looked, quota.ProduceRate, high, &conn)
		if wait := node.Spend(next, quota.ProduceRate, high, &conn, 400); wait != want {
			t.Errorf("a node that has looked after %v waits for %v, the model for %v", looked.Sub(begin), wait, want)
		}
	}
}

func TestAlterationsOfUnknownFateMayHaveBeenMade(t *testing.T) {
	x := &EntityQuotas{Of: quota.Entity{User: quota.Default}}
	q := NewQuotas(nil, []*EntityQuotas{x})
	set := func(produce, fetch float64) (s *quota.Set) {
		return s.With(quota.Change{Entity: x.Of, Kind: quota.ProduceRate, Value: produce}, quota.Change{Entity: x.Of, Kind: quota.FetchRate, Value: fetch})
	}
	x.End(x.Begin(quota.Values{quota.ProduceRate: 1, quota.FetchRate: 1}), true)
	x.Begin(quota.Values{quota.ProduceRate: 2, quota.FetchRate: 2}) // never answered
	x.End(x.Begin(quota.Values{quota.ProduceRate: 3, quota.FetchRate: 3}), true)
	x.End(x.Begin(quota.Values{quota.ProduceRate: 4, quota.FetchRate: 4}), false)
	for _, c := range []struct {
		produce, fetch float64
		right          bool
	}{{3, 3, true}, {2, 2, true}, {1, 1, false}, {4, 4, false}, {2, 3, false}, {3, 0, false}, {0, 0, false}} {
		if what := q.Wrong(set(c.produce, c.fetch)); (what == "") != c.right {
			t.Errorf("%v and %v: %q", c.produce, c.fetch, what)
		}
	}
	if q.Wrong(set(3, 3).With(quota.Change{Entity: quota.Entity{Client: quota.Default}, Kind: quota.FetchRate, Value: 1})) == "" {
		t.Error("a quota that nobody has set is right")
	}
}
