package session

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestOnlyLastingWaitsAreAnnounced(t *testing.T) {
	for name, c := range map[string]struct {
		brief   bool
		key     kmsg.Key
		count   int
		latency time.Duration
		want    string
	}{
		"an unanswered request":  {false, kmsg.CreateTopics, 1, time.Minute, "waiting for h:1 to respond to CreateTopics\n"},
		"retries":                {true, kmsg.FindCoordinator, 100, 100 * time.Millisecond, "waiting for the group or transaction coordinator\n"},
		"slow retries":           {true, kmsg.FindCoordinator, 4, 2 * time.Second, "waiting for the group or transaction coordinator\n"},
		"steady work":            {false, kmsg.Produce, 100, 100 * time.Millisecond, ""},
		"a long poll":            {false, kmsg.Fetch, 1, time.Minute, ""},
		"output held by a pager": {true, kmsg.ListOffsets, 1, time.Millisecond, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			var out strings.Builder
			w := newWaits()
			if c.brief {
				w.expectBrief()
			}
			stop := Announce(&out, w.awaited)
			broker := kgo.BrokerMetadata{Host: "h", Port: 1}
			for range c.count {
				w.OnBrokerWrite(broker, c.key.Int16(), 0, 0, 0, nil)
				time.Sleep(c.latency)
				w.OnBrokerE2E(broker, c.key.Int16(), kgo.BrokerE2E{})
			}
			time.Sleep(time.Minute)
			stop()
			if out.String() != c.want {
				t.Errorf("%s: %q", name, &out)
			}
		})
	}
}
