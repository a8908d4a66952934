package node

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/service/reconcile"
	"github.com/chronik-go/chronik/internal/storage/wal"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// The only replicas of some partitions are damaged, so their new replicas never catch up. A healthy
// partition leaves the same disk all the same.
func TestMovesOfDamagedPartitionsDoNotBlockOthers(t *testing.T) {
	long.TestOrRace(t)
	t.Parallel()
	nodes := newTestCluster(t, 3)
	startAll(nodes)
	c, from, to := client(t, nodes), nodes[0], nodes[1]
	var topics []string
	for i := range reconcile.MaxCatchUps + 1 {
		topics = append(topics, fmt.Sprint("t", i))
	}
	damaged, sound := topics[:reconcile.MaxCatchUps], topics[reconcile.MaxCatchUps]
	createTopics(t, c, 1, 3, topics...)
	for _, topic := range topics {
		produce(t, c, topic, 0, "value")
		reassign(t, from, topic, 0, from.cfg.ID())
	}
	for _, topic := range topics {
		poll.NoError(t, bound, func() error { return onNodes(nodes, topic, 0, from.cfg.ID()) })
	}
	for _, topic := range damaged {
		file := from.segmentOf(t, topic)
		if err := from.fs.(*vfs.Mem).FlipBit(file, int64(strings.Index(from.read(t, file), "value")), 4); err != nil {
			t.Fatal(err)
		}
	}
	scrubOften(t, c)
	poll.Until(t, bound, "the damage is found", func() bool { return int(from.core.Load().partitions.Health().Damaged) >= len(damaged) })
	for _, topic := range damaged {
		reassign(t, from, topic, 0, to.cfg.ID())
	}
	reassign(t, from, sound, 0, nodes[2].cfg.ID())
	poll.NoError(t, bound, func() error { return onNodes(nodes, sound, 0, nodes[2].cfg.ID()) })
}

// configureBroker sets a config of a node, or of all nodes if name is empty.
func configureBroker(t *testing.T, n *testNode, name, key, value string) {
	t.Helper()
	change := controller.ConfigChange{
		Resource: controller.Resource{Type: controller.ResourceBroker, Name: name},
		Ops:      []config.Op{{Name: key, Value: &value}},
	}
	poll.NoError(t, bound, func() error {
		return n.core.Load().controller.AlterConfigs(testContext(t), []controller.ConfigChange{change}, false)[0].Err
	})
}

// A failing disk has damaged the only replicas of as many partitions as may move at a time. A drain
// takes the healthy partition off that disk all the same.
func TestDamagedPartitionsDoNotStopADrain(t *testing.T) {
	long.TestOrRace(t)
	t.Parallel()
	const movesAtOnce = 16
	for _, damage := range []string{"records", "log"} {
		t.Run(damage, func(t *testing.T) {
			t.Parallel()
			nodes := newTestCluster(t, 3)
			startAll(nodes)
			c, from := client(t, nodes), nodes[2]
			configureBroker(t, from, "", config.PartitionBalance, "false")
			var damaged []string
			for i := range movesAtOnce {
				damaged = append(damaged, fmt.Sprint("damaged", i))
			}
			for _, topic := range append(damaged, "sound") {
				createOn(t, nodes, topic, from.cfg.ID())
				produce(t, c, topic, 0, "value")
			}
			files := map[uint64]string{}
			for _, topic := range damaged {
				files[partitionOf(from, topic, 0).Group] = from.segmentOf(t, topic)
			}
			for group, file := range files {
				if damage == "log" {
					from.core.Load().RaftGroups().Quarantine(group, wal.Damage{Reason: "a test"})
				} else if err := from.fs.(*vfs.Mem).FlipBit(file, int64(strings.Index(from.read(t, file), "value")), 4); err != nil {
					t.Fatal(err)
				}
			}
			scrubOften(t, c)
			poll.Until(t, bound, "the damage is found", func() bool {
				return from.core.Load().partitions.Health().Damaged+strings.Count(from.log.String(), "replica fenced") >= len(damaged)
			})
			configureBroker(t, from, fmt.Sprint(from.cfg.ID()), config.Drain, "true")
			poll.Until(t, bound, "the sound partition has left", func() bool {
				p := partitionOf(from, "sound", 0)
				return p.Change == nil && p.Replicas[0].Node != from.cfg.ID()
			})
		})
	}
}
