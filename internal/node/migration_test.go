package node

import (
	"context"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment/manifest"
	"github.com/chronik-go/chronik/internal/storage/wal"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// stopWithOldData stops the node, and removes the manifest of a topic's first partition, so that the next start
// migrates it.
func (n *testNode) stopWithOldData(topic string) {
	n.t.Helper()
	part := n.image().Topics.At(topic).Partitions[0]
	replica, _ := part.Held(n.cfg.ID(), n.id.Dir)
	p, _ := n.core.Load().partitions.Group(part.Group)
	poll.Until(n.t, bound, "the record", func() bool { return p.HighWatermark() > 0 })
	n.stop()

	log, err := wal.Open(wal.Options{
		FS: n.fs, Dir: filepath.Join(n.cfg.DataDir, walName), Clock: clock.System{}, Checksum: record.Checksum,
		Logger: slog.New(slog.DiscardHandler), FileBytes: n.cfg.Limits.WALFileBytes, MaxBytes: n.cfg.Limits.WALMaxBytes,
	})
	if err != nil {
		n.t.Fatal(err)
	}
	defer log.Close()
	log.Start()

	cp := log.Group(part.LogOf(replica)).Checkpoint()
	cp.Local = nil
	saved := make(chan error, 1)
	log.Checkpoint(part.LogOf(replica), cp, func(err error) { saved <- err })
	if err := <-saved; err != nil {
		n.t.Fatal(err)
	}
}

// beginLongMigration opens the node, and returns once it reads a topic's records. That read lasts until finish is
// called.
func (n *testNode) beginLongMigration(topic string) (finish func()) {
	n.t.Helper()
	reading, finished := make(chan struct{}), make(chan struct{})
	begin := sync.OnceFunc(func() { close(reading) })
	n.fs.(*vfs.Mem).SetHook(func(op vfs.Op, name string, _ time.Duration) {
		if op == vfs.OpRead && strings.Contains(name, "/"+topic+"/") && strings.HasSuffix(name, manifest.Log) {
			begin()
			<-finished
		}
	})
	if err := n.open(); err != nil {
		n.t.Fatal(err)
	}

	select {
	case <-reading:
	case <-n.Ready():
		n.t.Fatal("the node has migrated nothing")
	}
	return sync.OnceFunc(func() { close(finished) })
}

// Two of three nodes serve, and the third migrates another topic. So no partition may be out of the clients' reach.
func TestAMigratingNodeKeepsNoPartitionFromClients(t *testing.T) {
	t.Parallel()
	nodes := newTestCluster(t, 3, func(c *config.Node) {
		c.Kafka = map[string]string{config.LeaderCheck: "1"} // The default only delays the transfer by five minutes.
	})
	startAll(nodes)
	c := client(t, nodes[:2])
	createTopics(t, c, 3, 3, "current")
	createTopics(t, c, 1, 3, "old")
	produce(t, c, "old", 0, "to be migrated")

	nodes[2].stopWithOldData("old")
	finish := nodes[2].beginLongMigration("old")
	defer finish()
	avoided := func() bool { return slices.Contains(nodes[0].core.Load().raft.IneligiblePeers(), 3) }
	poll.Until(t, bound, "node 3 declines to lead", avoided)

	for partition := range int32(3) {
		ctx, cancel := context.WithTimeout(t.Context(), bound)
		err := client(t, nodes[:2]).ProduceSync(ctx, &kgo.Record{Topic: "current", Partition: partition}).FirstErr()
		cancel()
		if err != nil {
			leader := leaderOf(t, nodes, "current", partition)
			t.Errorf("current-%d is led by node %d (%v): %v", partition, leader.cfg.ID(), leader.readiness(), err)
		}
	}

	finish()
	poll.Until(t, bound, "node 3 may lead again", func() bool { return !avoided() })
}
