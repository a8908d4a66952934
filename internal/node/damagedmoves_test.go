package node

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/reconcile"
	"github.com/chronik-go/chronik/internal/vfs"
)

// The only replicas of some partitions are damaged, so their new replicas never catch up. A sound
// partition leaves the same disk all the same.
func TestMovesOfDamagedPartitionsDoNotBlockOthers(t *testing.T) {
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
		eventually(t, func() error { return onNodes(nodes, topic, 0, from.cfg.ID()) })
	}
	for _, topic := range damaged {
		file := from.segmentOf(t, topic)
		if err := from.fs.(*vfs.Mem).FlipBit(file, int64(strings.Index(from.read(t, file), "value")), 4); err != nil {
			t.Fatal(err)
		}
	}
	scrubOften(t, c)
	until(t, "the damage is found", func() bool { return int(from.core.Load().partitions.Health().Damaged) >= len(damaged) })
	for _, topic := range damaged {
		reassign(t, from, topic, 0, to.cfg.ID())
	}
	reassign(t, from, sound, 0, nodes[2].cfg.ID())
	eventually(t, func() error { return onNodes(nodes, sound, 0, nodes[2].cfg.ID()) })
}
