package group

import (
	"testing"

	"github.com/chronik-go/chronik/internal/coord/group/consumer"
)

// A static member that is restarted takes its own place, so a full group has room for it.
func TestStaticMemberRestartsInAFullGroup(t *testing.T) {
	c := &catalog{}
	c.set(map[string]int{"t": 2})
	full := func(t *testing.T) *world {
		return newWorld(t, 1, func(cfg *Config) {
			cfg.Image, cfg.Settings.ConsumerMaxSize, cfg.Settings.MaxGroupSize = c.image, 1, 1
		})
	}
	as := func(instance string, hb consumer.Heartbeat) consumer.Heartbeat {
		hb.Instance = &instance
		return hb
	}
	stopped := func(t *testing.T) *world {
		w := full(t)
		w.consume(as("i", joining("a", "t"))).ok()
		w.consume(as("i", consumer.Heartbeat{Version: 1, Group: "g", Member: "a", Epoch: -2})).ok()
		return w
	}
	t.Run("consumer protocol", func(t *testing.T) {
		w := stopped(t)
		w.consume(as("j", joining("b", "t"))).is(consumer.ErrGroupFull)
		if a := w.consume(as("i", joining("b", "t"))).ok(); len(a.Assignment) != 2 {
			t.Errorf("the member is told %+v", a)
		}
	})
	t.Run("classic protocol in a consumer group", func(t *testing.T) {
		w, req := stopped(t), subscribes("", nil, "t")
		w.join(req).is(consumer.ErrGroupFull)
		static("i")(&req)
		w.join(req).ok()
	})
	t.Run("classic group in a rebalance", func(t *testing.T) {
		w := full(t)
		old := w.join(request("", static("i")))
		w.join(request("", static("j"))).is(ErrGroupFull)
		restarted := w.join(request("", static("i")))
		w.clock.Advance(DefaultSettings().InitialRebalanceDelay)
		restarted.ok()
		old.is(ErrFencedInstance)
	})
}
