package node

import (
	"fmt"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// Kafka's node ids begin at 0, and a cluster that is moved keeps them.
func TestAClusterWithNodeZero(t *testing.T) {
	long.TestOrRace(t)
	peers := freePeers(t, 3)
	for i := range peers {
		peers[i].ID = int32(i)
	}
	var nodes []*testNode
	for _, p := range peers {
		nodes = append(nodes, newTestNode(t, p.ID, func(c *config.Node) {
			c.Set("node-id", fmt.Sprint(p.ID))
			c.Peers, c.RaftAddr = peers, p.Addr
			steady(c)
		}))
	}
	startAll(nodes)
	c := client(t, nodes)
	createTopics(t, c, 6, 3, "orders")
	write := func(value string) {
		t.Helper()
		for p := range int32(6) {
			produce(t, c, "orders", p, value)
		}
	}
	write("first")
	leads := func() (ids []int32) {
		for p := range int32(6) {
			ids = append(ids, leaderOf(t, nodes, "orders", p).cfg.ID())
		}
		slices.Sort(ids)
		return slices.Compact(ids)
	}
	if ids := leads(); !slices.Equal(ids, []int32{0, 1, 2}) {
		t.Errorf("the nodes %v lead partitions", ids)
	}
	member := client(t, nodes, kgo.ConsumerGroup("g"), kgo.ConsumeTopics("orders"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	for read := 0; read < 6; {
		fetches := member.PollFetches(testContext(t))
		if err := fetches.Err(); err != nil {
			t.Fatal(err)
		}
		read += fetches.NumRecords()
	}
	if err := member.CommitUncommittedOffsets(testContext(t)); err != nil {
		t.Error(err)
	}
	member.Close()
	for i, n := range nodes {
		n.stop()
		n.start()
		poll.NoError(t, bound, func() error { return allLed(nodes, "orders") })
		write(fmt.Sprint("after restart ", i))
	}
	for p := range int32(6) {
		if got := consume(t, nodes, "orders", p, 4); len(got) != 4 || got[0] != "first" || got[3] != "after restart 2" {
			t.Errorf("partition %d has %q", p, got)
		}
	}
}

// Releases up to e197422 gave a single node id 1 if it was configured as node 0. Its data directory
// keeps this id.
func TestASingleNodeThatWasConfiguredAsZeroKeepsItsID(t *testing.T) {
	n := newTestNode(t, 0)
	n.start()
	if id := n.cfg.ID(); id != 1 {
		t.Fatalf("a node without an id has id %d", id)
	}
	n.stop()
	n.cfg.Set("node-id", "0")
	n.start()
	if id := n.cfg.ID(); id != 1 || n.image().Nodes[1] == nil {
		t.Errorf("it has id %d now", id)
	}
	fresh := newTestNode(t, 0, func(c *config.Node) { c.Set("node-id", "0") })
	fresh.start()
	if fresh.image().Nodes[0] == nil {
		t.Error("a new node with id 0 has another one")
	}
}
