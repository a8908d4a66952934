package sim

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth/quota"
	"github.com/chronik-go/chronik/internal/sim/checks"
	"github.com/chronik-go/chronik/internal/sim/clients"
)

// A fetch waits on a muted connection, and the quota is removed meanwhile, so its response has no throttle time. The
// poller must not take that wait for a long poll, even on a node whose quota usage the model no longer knows.
func TestFetchOnAMutedConnectionIsNotLate(t *testing.T) {
	s := trial{t: t, Script: newScript(3, 1, func(s *settings) {
		s.topics = []int{1}
		s.compacted = []string{""}
		s.producers = 1
		s.consumers = 0
		s.valueBytes = 1000
		s.pace = 50 * ms
	})}
	t.Cleanup(s.Close)

	everyone := &checks.EntityQuotas{Of: quota.Entity{User: quota.Default}}
	s.w.Quotas = checks.NewQuotas(s.w.Model, []*checks.EntityQuotas{everyone})
	for _, n := range s.w.Nodes {
		s.serves(n.ID)
		s.w.Quotas.Unsure[n.Process] = true
	}

	const fetches = "fetches of many partitions"
	for range 5 {
		s.setDefaultFetchQuota(everyone, 1000)
		s.awaitPause(fetches, time.Second)

		s.setDefaultFetchQuota(everyone, 0)
		s.must(s.AwaitCount(fetches, s.w.Counts[fetches]+1))
	}
}

// awaitPause waits until an event of Counts has not happened for d.
func (s trial) awaitPause(event string, d time.Duration) {
	s.t.Helper()

	count := s.w.Counts[event]
	since := s.w.Clock.Now()
	s.await("a pause in "+event, func() bool {
		if s.w.Counts[event] != count {
			count = s.w.Counts[event]
			since = s.w.Clock.Now()
		}
		return s.w.Clock.Now().Sub(since) >= d
	})
}

// setDefaultFetchQuota sets the default user's fetch quota in the cluster and in the model. A rate of 0 removes it.
func (s trial) setDefaultFetchQuota(model *checks.EntityQuotas, rate float64) {
	s.t.Helper()

	req := kmsg.NewPtrAlterClientQuotasRequest()
	req.Entries = []kmsg.AlterClientQuotasRequestEntry{{
		Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "user"}},
		Ops:    []kmsg.AlterClientQuotasRequestEntryOp{{Key: quota.FetchRate.String(), Value: rate, Remove: rate == 0}},
	}}
	model.Begin(quota.Values{quota.FetchRate: rate})

	var resp kmsg.Response
	var err error
	s.asClient(func(c *clients.Client) {
		k := c.AnyNode()
		defer k.Close()
		resp, err = k.Ask(req, nil)
	})
	s.must(err)

	if code := resp.(*kmsg.AlterClientQuotasResponse).Entries[0].ErrorCode; code != 0 {
		s.t.Fatalf("the quota was rejected with error code %d", code)
	}
}
