package node

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// A node starts with the metadata that it has saved. An operator may have raised a topic's
// retention or the expiry of producers since, or turned compaction or write.caching off.
func TestAReturningNodeDeletesNothingByOldConfigs(t *testing.T) {
	long.TestOrRace(t)
	t.Parallel()
	nodes := newTestCluster(t, 5)
	// The peer confirms the time, without which no replica is opened. The two are no majority.
	others, peer, n := nodes[:3], nodes[3], nodes[4]
	n.tune = &Tuning{Partitions: func(c *partition.ManagerConfig) { // no retention before the restart
		configs := c.Configs
		c.Configs = func(topic string) partition.TopicConfig {
			v := configs(topic)
			v.Segment.RetentionAge = -1
			return v
		}
	}}
	startAll(nodes)
	createOn(t, nodes, "orders", n.cfg.ID())
	old := &kgo.Record{Topic: "orders", Value: []byte("old"), Timestamp: time.Now().Add(-8 * 24 * time.Hour)}
	if err := client(t, nodes, kgo.RecordDeliveryTimeout(0)).ProduceSync(testContext(t), old).FirstErr(); err != nil {
		t.Fatal(err)
	}
	alter(t, nodes, "", set(config.ProducerExpiry, "1")) // The first check is due in ten minutes.
	alter(t, nodes, "orders", set("write.caching", "true"))
	n.stop()
	peer.stop()
	alter(t, others, "", set(config.ProducerExpiry, "86400000"))
	alter(t, others, "orders", set("retention.ms", "-1"), set("write.caching", "false"))
	stopAll(others)

	n.cfg.Kafka = map[string]string{config.ProducerExpiryCheck: "10"}
	var asked atomic.Int64 // Each maintenance asks for the configuration.
	n.tune = &Tuning{Partitions: func(c *partition.ManagerConfig) {
		c.Limits.MaintenanceInterval, c.Limits.RetentionInterval = 5*time.Millisecond, time.Millisecond
		configs := c.Configs
		c.Configs = func(topic string) partition.TopicConfig {
			if topic == "orders" {
				asked.Add(1)
			}
			return configs(topic)
		}
	}}
	if err := errors.Join(n.open(), peer.open()); err != nil {
		t.Fatal(err)
	}
	var p *partition.Partition
	poll.Until(t, bound, "the only replica leads", func() bool {
		if core := n.core.Load(); core != nil {
			p, _ = core.partitions.Lookup("orders", 0)
		}
		return p != nil && p.Leading() != 0
	})
	before := asked.Load()
	poll.Until(t, bound, "several rounds of maintenance", func() bool { return asked.Load() > before+20 })
	if n.core.Load().cleanerSettings().Enabled {
		t.Error("the node compacts by its old metadata")
	}
	if n.core.Load().configs.topic("orders").SyncWithin != 0 {
		t.Error("the node leaves records unsynced by its old metadata")
	}
	for _, o := range others {
		if err := o.open(); err != nil {
			t.Fatal(err)
		}
	}
	for _, o := range nodes {
		o.awaitReady()
	}
	if p.LogStart() != 0 {
		t.Fatalf("the log starts at %d, although the topic keeps its records for ever", p.LogStart())
	}
	if p.ProducerCount() != 1 {
		t.Error("the producer is forgotten, so a batch that it repeats would be stored twice")
	}

	alter(t, nodes, "orders", set("retention.ms", "1000"))
	poll.Until(t, bound, "retention works again", func() bool { return p.LogStart() == 1 })
	alter(t, nodes, "", set(config.ProducerExpiry, "1"))
	poll.Until(t, bound, "producers expire again", func() bool { return p.ProducerCount() == 0 })
	if !n.core.Load().cleanerSettings().Enabled {
		t.Error("the node does not compact")
	}
}
