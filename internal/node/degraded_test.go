package node

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	uiclient "github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/admin/diagnose"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// awaitLeaders waits until exactly these nodes lead partitions of a topic.
func awaitLeaders(t *testing.T, nodes []*testNode, topic string, want ...int32) {
	t.Helper()
	poll.NoError(t, bound, func() error {
		var got []int32
		for _, n := range nodes {
			if n.Node == nil {
				continue
			}
			for _, r := range n.core.Load().raft.Replicas() {
				if r.Topic() == topic && r.IsLeader() {
					got = append(got, n.cfg.ID())
				}
			}
		}
		if !slices.Equal(slices.Compact(got), want) {
			return fmt.Errorf("nodes %v lead %s, want %v", got, topic, want)
		}
		return nil
	})
}

func TestANodeWithASlowDiskIsNamedAndLeadsOnlyWhatOthersCannot(t *testing.T) {
	t.Parallel()
	nodes := newTestCluster(t, 3)
	var slow atomic.Bool
	nodes[0].fs.(*vfs.Mem).SetHook(func(op vfs.Op, _ string, _ time.Duration) {
		if op == vfs.OpSync && slow.Load() {
			time.Sleep(400 * time.Millisecond) // The fault is that time passes.
		}
	})
	startAll(nodes)
	defer stopAll(nodes)
	c := client(t, nodes)
	createTopics(t, c, 6, 3, "orders")
	createTopics(t, c, 3, 1, "single")

	slow.Store(true)
	defer slow.Store(false)
	awaitFault(t, nodes, "node 1 is degraded: its disk is slow")
	awaitLeaders(t, nodes, "orders", 2, 3)
	awaitLeaders(t, nodes, "single", 1, 2, 3)

	alter(t, nodes, "", set(config.SickNodeDetection, "false"))
	awaitFault(t, nodes, "")
}

func TestLeadersGoToTheirRacksInOrder(t *testing.T) {
	long.Test(t)
	t.Parallel()
	nodes := newTestCluster(t, 3, func(c *config.Node) { c.Rack = fmt.Sprint("zone-", c.NodeID) })
	startAll(nodes)
	defer stopAll(nodes)
	createTopics(t, client(t, nodes), 6, 3, "orders", "local")
	alter(t, nodes, "", set(config.DefaultLeaderRacks, "zone-2, zone-3"))
	alter(t, nodes, "local", set(config.LeaderRacks, "zone-1"))
	awaitLeaders(t, nodes, "orders", 2)
	awaitLeaders(t, nodes, "local", 1)

	nodes[1].stop()
	awaitLeaders(t, nodes, "orders", 3)
	nodes[1].start()
	awaitLeaders(t, nodes, "orders", 2)

	alter(t, nodes, "local", set(config.LeaderRacks, "zone-1,Zone-2"))
	c := client(t, nodes)
	o, err := diagnose.ReadOverview(testContext(t), &uiclient.Cluster{Client: c, Admin: kadm.NewClient(c)})
	if err != nil {
		t.Fatal(err)
	}
	if found := fmt.Sprint(o.Report().Findings); !strings.Contains(found, `the rack "Zone-2", which no node has`) {
		t.Errorf("the status does not name the mistyped rack: %s", found)
	}
}
