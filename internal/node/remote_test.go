package node

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/raft/remote"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// Nodes 1 and 2 share a rack. Node 4 has no bucket.
func TestRemoteReplicationReachesOnlyOtherRacksAndSaysWhatIsMissing(t *testing.T) {
	t.Parallel()
	bucket := "file://" + t.TempDir()
	nodes := newTestCluster(t, 4, func(c *config.Node) { c.Limits.MemoryLimit = 1 << 30 })
	for i, n := range nodes {
		n.cfg.Limits.ElectionTimeout = 10 * time.Second
		n.cfg.Rack = []string{"a", "a", "b", "c"}[i]
		n.tune = &Tuning{Remote: func(c *remote.Config) {
			c.Limits.GatherTime = 5 * time.Millisecond
			c.Limits.UploadCost = 0
			c.Limits.DownloadCost = 0
			c.Limits.UploadTime = 3 * time.Second
			c.Limits.TransferTime = 5 * time.Second
			c.Limits.StragglerTime = 5 * time.Second
			c.Limits.ProbeInterval = 50 * time.Millisecond
		}}
		if i < 3 {
			n.cfg.RemoteReplicationURL = bucket
		}
	}
	startAll(nodes)

	c := client(t, nodes, kgo.ProducerBatchCompression(kgo.NoCompression()))
	configs := map[string]*string{config.RemoteReplication: new("true"), config.LeaderRacks: new("a")}
	poll.NoError(t, bound, func() error {
		_, err := kadm.NewClient(c).CreateTopic(testContext(t), 1, 4, configs, "orders")
		if nodes[0].image().Topics.At("orders") != nil {
			return nil
		}
		return err
	})

	notesOf := func(n *testNode) string { return fmt.Sprint(n.core.Load().remoteNotes()) }
	var written []string
	poll.Until(t, bound, "a leader in rack a has used the bucket, and has noticed node 4", func() bool {
		value := strings.Repeat(fmt.Sprint(len(written)), 1000)
		produce(t, c, "orders", 0, value)
		written = append(written, value)

		return slices.ContainsFunc(nodes[:2], func(n *testNode) bool {
			return n.core.Load().remote.Counters.BucketBytes.Load() > 0 && strings.Contains(notesOf(n), "node 4 does not download the records for remote replication: it was started without")
		})
	})

	if got := consume(t, nodes, "orders", 0, len(written)); !slices.Equal(got, written) {
		t.Error("the consumer has read other records than were written")
	}
	if !strings.Contains(notesOf(nodes[3]), `no bucket, although topics such as "orders" have enabled it`) {
		t.Errorf("node 4 notes %s", notesOf(nodes[3]))
	}

	raftGroup := nodes[0].image().Topics.At("orders").Partitions[0].Group
	if core := nodes[0].core.Load(); core.replicatesRemotely(raftGroup, 2) || slices.Contains(core.remoteFollowers(raftGroup), 2) {
		t.Error("node 1 would use the bucket within its own rack")
	}
}
