package upgrade

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/test/support/harness"
)

// TestNodesJoinAcrossReleases lets a server of this build join a cluster of the previous release,
// and a server of that release join such a cluster after its upgrade. Each takes over a partition
// with its records. (A cluster that this build has formed may refuse servers of the previous
// release.)
func TestNodesJoinAcrossReleases(t *testing.T) {
	needsRolling(t)
	for _, of := range []struct{ cluster, joins *build }{{older, newer}, {newer, older}} {
		t.Run(strings.ReplaceAll(of.joins.name+" joins "+of.cluster.name, " ", "-"), func(t *testing.T) {
			c := startCluster(t, older)
			for _, n := range c.Nodes {
				if of.cluster != older {
					c.stop(n, false)
					c.start(n, of.cluster)
				}
			}
			c.must(of.cluster, "", "topic", "create", "lines", "-r", "3")
			c.must(of.cluster, "one\ntwo\n", "produce", "lines")
			n := c.join(of.joins)
			c.must(of.joins, "", "reassign", "start", "--topic", "lines", "--partition", "0", "--replicas", fmt.Sprintf("%d,1", n.ID), "--wait")
			c.must(of.cluster, "", "cluster", "elect", "lines")
			c.eventually("the new node leads", func(ctx context.Context) error {
				topics, err := c.admin.ListTopics(ctx, "lines")
				if p := topics["lines"].Partitions[0]; err == nil && (int(p.Leader) != n.ID || !slices.Equal(p.Replicas, []int32{int32(n.ID), 1})) {
					return fmt.Errorf("node %d leads %v", p.Leader, p.Replicas)
				}
				return err
			})
			c.must(of.cluster, "three\n", "produce", "lines")
			if got := c.must(of.joins, "", "consume", "lines", "-e"); got != "one\ntwo\nthree\n" {
				t.Errorf("the partition holds %q", got)
			}
		})
	}
}

// join starts a fourth server.
func (c *cluster) join(b *build) *harness.Node {
	c.t.Helper()
	n := c.another(len(c.Nodes) + 1)
	c.start(n, b)
	c.awaitConnected()
	return n
}

// awaitConnected waits until every node counts all others as connected. Released servers open their
// streams to a peer one by one, so a node can be ready while their controller still refuses to give
// it replicas.
func (c *cluster) awaitConnected() {
	c.t.Helper()
	for _, n := range c.Nodes {
		ask := c.ask(n)
		defer ask.Close()
		c.eventually(fmt.Sprintf("node %d reaches all others", n.ID), func(ctx context.Context) error {
			res, err := kmsg.NewPtrDescribeClusterRequest().RequestWith(ctx, ask.SeedBrokers()[0])
			if err == nil && len(res.Brokers) != len(c.Nodes) {
				return fmt.Errorf("it lists %d of %d nodes", len(res.Brokers), len(c.Nodes))
			}
			return err
		})
	}
}

// another returns one more server with the cluster's nodes as its peers.
func (c *cluster) another(id int) *harness.Node {
	c.t.Helper()
	addrs := harness.AddrsForTest(c.t, 3)
	var peers []string
	for _, n := range c.Nodes {
		peers = append(peers, fmt.Sprintf("%d@%s", n.ID, n.Raft))
	}
	dir := c.t.TempDir()
	n := harness.NewNode(harness.Config{Bin: newer.server, ID: id, Kafka: addrs[0], Raft: addrs[1], Admin: addrs[2], Dir: filepath.Join(dir, "data"),
		LogFile: filepath.Join(dir, "log"), Flags: []string{"--log-format", "json", "--peers", strings.Join(peers, ",")}})
	c.Nodes = append(c.Nodes, n)
	return n
}
