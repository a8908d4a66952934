package controller

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/quorum"
	"github.com/chronik-go/chronik/internal/config"
)

func (g *growth) voters(img *metadata.Image, live []int32, now time.Time) []int32 {
	return quorum.NextChange(g.observe(img, live, now, voterAbsence)).Voters
}

func TestVotersFollowTheNodes(t *testing.T) {
	for _, test := range []struct {
		name                string
		nodes, voters, live []int32
		away                time.Duration // for how long the others have been away
		racks               map[int32]string
		want                []int32 // nil: no change
	}{
		{name: "alone", nodes: []int32{1}, voters: []int32{1}, live: []int32{1}},
		{name: "two voters survive less than one", nodes: []int32{1, 2}, voters: []int32{1}, live: []int32{1, 2}},
		{name: "three", nodes: []int32{1, 2, 3}, voters: []int32{1}, live: []int32{1, 2, 3}, want: []int32{1, 2, 3}},
		{name: "the third is away", nodes: []int32{1, 2, 3}, voters: []int32{1}, live: []int32{1, 2}},
		{name: "two founders, and one more", nodes: []int32{1, 2, 3}, voters: []int32{1, 2}, live: []int32{1, 2, 3}, want: []int32{1, 2, 3}},
		{name: "two founders, and the third node is away", nodes: []int32{1, 2, 3}, voters: []int32{1, 2}, live: []int32{1, 2}},
		{name: "four need no fourth", nodes: []int32{1, 2, 3, 4}, voters: []int32{1, 2, 3}, live: []int32{1, 2, 3, 4}},
		{name: "five", nodes: []int32{1, 2, 3, 4, 5}, voters: []int32{1, 2, 3}, live: []int32{1, 2, 3, 4, 5}, want: []int32{1, 2, 3, 4, 5}},
		{name: "five, one away", nodes: []int32{1, 2, 3, 4, 5}, voters: []int32{1, 2, 3}, live: []int32{1, 2, 3, 4}},
		{name: "one voter of five, one away", nodes: []int32{1, 2, 3, 4, 5}, voters: []int32{1}, live: []int32{1, 3, 4, 5}, want: []int32{1, 3, 4}},
		{name: "one voter of five, three away", nodes: []int32{1, 2, 3, 4, 5}, voters: []int32{1}, live: []int32{1, 5}},
		{name: "a voter is away for a short time", nodes: []int32{1, 2, 3, 4}, voters: []int32{1, 2, 3}, live: []int32{1, 3, 4}, away: voterAbsence / 2},
		{name: "a voter stays away", nodes: []int32{1, 2, 3, 4}, voters: []int32{1, 2, 3}, live: []int32{1, 3, 4}, away: voterAbsence, want: []int32{1, 3, 4}},
		{name: "a voter stays away, and nobody can take its vote", nodes: []int32{1, 2, 3}, voters: []int32{1, 2, 3}, live: []int32{1, 3}, away: voterAbsence},
		{name: "racks", nodes: []int32{1, 2, 3, 4}, voters: []int32{1}, live: []int32{1, 2, 3, 4}, racks: map[int32]string{1: "a", 2: "a", 3: "b", 4: "c"},
			want: []int32{1, 3, 4}},
	} {
		img, now := metadata.Empty(), time.UnixMilli(1_700_000_000_000)
		for _, id := range test.nodes {
			img.Nodes[id] = &metadata.Node{ID: id, Rack: test.racks[id], Voter: slices.Contains(test.voters, id)}
		}
		var g growth
		first := g.voters(img, test.live, now)
		if got := g.voters(img, test.live, now.Add(test.away)); !slices.Equal(got, test.want) || test.away > 0 && first != nil {
			t.Errorf("%s: %v at first, then %v, want %v", test.name, first, got, test.want)
		}
	}
}

// A cluster that one node has founded shares its own data with the nodes that join.
func TestGrowStepByStep(t *testing.T) {
	img := testImage(1)
	nodes := []int32{1}
	fc := newFakeCluster(t, img, 1, func(c *Config) { c.Live = func() []int32 { return nodes } })
	c := fc.ctl(1)
	grow := func() {
		t.Helper()
		if err := c.Grow(testContext(t), map[string]int{"__consumer_offsets": 3, "there is none": 3}); err != nil {
			t.Fatal(err)
		}
	}
	mustCreate(t, c, NewTopic{Name: "__consumer_offsets", Partitions: 4, ReplicationFactor: 1}, NewTopic{Name: "mine", Partitions: 1, ReplicationFactor: 1})
	grow()
	for id := int32(2); id <= 3; id++ {
		if _, err := c.Register(testContext(t), metadata.Node{ID: id, Dir: [16]byte{15: byte(id)}, KafkaHost: "h",
			KafkaPort: 9092, RaftAddr: fmt.Sprint("h:", id)}); err != nil {
			t.Fatal(err)
		}
		nodes = append(nodes, id)
	}
	grow()
	for _, n := range c.machine.Image().Nodes {
		if !n.Voter {
			t.Errorf("node %d does not vote", n.ID)
		}
	}
	grow()
	for _, p := range c.machine.Image().Topics.At("__consumer_offsets").Partitions {
		if got := slices.Sorted(slices.Values(p.Nodes())); !slices.Equal(got, []int32{1, 2, 3}) {
			t.Errorf("partition %d is to be on %v", p.Index, got)
		}
	}
	if p := c.machine.Image().Topics.At("mine").Partitions[0]; p.Change != nil {
		t.Errorf("a topic of a user's changes: %+v", p.Change)
	}
	index := c.machine.Image().Index
	if grow(); c.machine.Image().Index != index {
		t.Error("there is always more to do")
	}
}

// While the leader plans more replicas for a partition, an operator orders a move of it. The
// operator's order stays.
func TestWhatIsOrderedDuringAPlanStays(t *testing.T) {
	var order atomic.Pointer[func()]
	fc := newFakeCluster(t, testImage(3), 1, func(c *Config) {
		c.Live = func() []int32 {
			if f := order.Swap(nil); f != nil {
				(*f)()
			}
			return []int32{1, 2, 3}
		}
	})
	c := fc.ctl(1)
	mustCreate(t, c, NewTopic{Name: "__consumer_offsets", Partitions: -1, ReplicationFactor: -1, Assignments: [][]int32{{1}}})
	move := func() {
		wantErr(t, "the operator's move", c.Reassign(testContext(t), []Reassignment{{Topic: "__consumer_offsets", Nodes: []int32{3}}}, true)[0].Err, nil)
	}
	order.Store(&move)
	wantErr(t, "growing", c.Grow(testContext(t), map[string]int{"__consumer_offsets": 3}), nil)
	if got := c.machine.Image().Topics.At("__consumer_offsets").Partitions[0].Target(); len(got) != 1 || got[0].Node != 3 {
		t.Errorf("the partition is to be on %+v, and not on node 3 as ordered", got)
	}
}

// With the default policy, retention would delete committed offsets and transactional ids.
func TestReplacingTheConfigsKeepsInternalTopicsCompacted(t *testing.T) {
	c := newFakeCluster(t, testImage(1), 1, func(c *Config) { c.Live = func() []int32 { return []int32{1} } }).ctl(1)
	for _, topic := range []string{metadata.OffsetsTopic, metadata.TransactionTopic} {
		compacted := map[string]string{"cleanup.policy": "compact"}
		mustCreate(t, c, NewTopic{Name: topic, Partitions: 1, ReplicationFactor: 1, Configs: compacted})

		for want, op := range map[string]config.Op{
			"compact":        set("segment.ms", "60000"),
			"compact,delete": set("cleanup.policy", "compact,delete"),
		} {
			change := ConfigChange{Resource: Resource{ResourceTopic, topic}, Ops: []config.Op{op}, Replace: true}
			wantErr(t, "replacing", c.AlterConfigs(testContext(t), []ConfigChange{change}, false)[0].Err, nil)
			if got := c.machine.Image().Topics.At(topic).Configs; got["cleanup.policy"] != want {
				t.Errorf("%s has the configs %v after %s was set", topic, got, op.Name)
			}
		}
	}
}

// Earlier releases let clients create an internal topic without a cleanup.policy, or remove it.
func TestInternalTopicsWithoutAPolicyGetOne(t *testing.T) {
	fc := newFakeCluster(t, testImage(1), 1, func(c *Config) { c.Live = func() []int32 { return []int32{1} } })
	c := fc.ctl(1)
	mustCreate(t, c,
		NewTopic{Name: metadata.OffsetsTopic, Partitions: 1, ReplicationFactor: 1, Configs: map[string]string{"segment.ms": "60000"}},
		NewTopic{Name: metadata.TransactionTopic, Partitions: 1, ReplicationFactor: 1, Configs: map[string]string{"cleanup.policy": "delete"}})
	wantErr(t, "growing", c.Grow(testContext(t), map[string]int{metadata.OffsetsTopic: 3, metadata.TransactionTopic: 3}), nil)
	topics := c.machine.Image().Topics
	if got := topics.At(metadata.OffsetsTopic).Configs; got["cleanup.policy"] != "compact" || got["segment.ms"] != "60000" {
		t.Errorf("the topic without a policy has the configs %v", got)
	}
	if got := topics.At(metadata.TransactionTopic).Configs; got["cleanup.policy"] != "delete" {
		t.Errorf("the topic with an operator's policy has the configs %v", got)
	}
}

// The image has given the only vote to node 2, which is lost before the Raft group has followed.
// A drain takes the vote back.
func TestALostNodeWithTheOnlyVoteIsRemovedAfterADrain(t *testing.T) {
	img, l := testImage(2), &liveness{dead: []int32{2}}
	img.Nodes[1].Voter = false
	fc := newFakeCluster(t, img, 1, l.nodes(2))
	ctl, ctx := fc.ctl(1), testContext(t)
	wantErr(t, "removing the only voter", ctl.RemoveNode(ctx, 2), ErrNodeInUse)
	drain := ConfigChange{Resource: Resource{ResourceBroker, "2"}, Ops: []config.Op{set(config.Drain, "true")}}
	wantErr(t, "draining", ctl.AlterConfigs(ctx, []ConfigChange{drain}, false)[0].Err, nil)
	wantErr(t, "taking the vote back", ctl.Grow(ctx, nil), nil)
	wantErr(t, "removing", ctl.RemoveNode(ctx, 2), nil)
}

// A node that joins with the id of a removed one has not been away for as long as that one.
func TestTheAbsenceOfARemovedNodeIsForgotten(t *testing.T) {
	var g growth
	live, now := []int32{1, 2}, time.UnixMilli(1_700_000_000_000)
	g.voters(testImage(3), live, now)
	g.voters(testImage(2), live, now)
	now = now.Add(voterAbsence)
	if g.voters(testImage(3), live, now); !g.away[3].Equal(now) {
		t.Errorf("the new node has been away for %v", now.Sub(g.away[3]))
	}
}

// With two replicas, the groups of all clients would stop whenever one of two nodes is down.
func TestInternalTopicsGrowOntoAnAvoidedNodeIfThereIsNoOther(t *testing.T) {
	for nodes, want := range map[int][]int32{3: {1, 2, 3}, 4: {1, 2, 4}} {
		img := testImage(nodes)
		img.Nodes[3].Endpoints = []metadata.Endpoint{{Listener: "OTHER", Host: "h", Port: 9092}}
		c := newFakeCluster(t, img, 1).ctl(1)
		mustCreate(t, c, NewTopic{Name: "__consumer_offsets", Partitions: 1, ReplicationFactor: 1})
		moves := c.moreReplicas(c.machine.Image(), "__consumer_offsets", 3)
		if len(moves) != 1 || !slices.Equal(slices.Sorted(slices.Values(moves[0].Nodes)), want) {
			t.Errorf("%d nodes: %+v, want %v", nodes, moves, want)
		}
	}
}

func TestTheTopicsOfASingleNodeGetReplicasOnceTheClusterHasGrown(t *testing.T) {
	b := &balanced{t: t, clk: &laterClock{}, live: []int32{1}}
	b.c = newFakeCluster(t, testImage(1), 1, func(c *Config) {
		c.Clock = b.clk
		c.Live = func() []int32 { return b.live }
		c.Defaults = func() (int32, int16) { return 1, int16(min(len(b.c.machine.Image().Nodes), 3)) }
	}).ctl(1)
	mustCreate(t, b.c,
		NewTopic{Name: "default", Partitions: 20, ReplicationFactor: -1},
		NewTopic{Name: "chosen", Partitions: 1, ReplicationFactor: 1})
	if r := b.c.CreatePartitions(testContext(t), []NewPartitions{{Name: "default", Count: 21}}, false); r[0].Err != nil {
		t.Fatal(r[0].Err)
	}

	join := func(id int32) {
		node := metadata.Node{ID: id, Dir: [16]byte{15: byte(id)}, KafkaHost: "h", KafkaPort: 9092, RaftAddr: fmt.Sprint("h:", id)}
		if _, err := b.c.Register(testContext(t), node); err != nil {
			t.Fatal(err)
		}
	}
	expect := func(when string, replicas int) {
		t.Helper()
		b.run()
		for name, want := range map[string]int{"default": replicas, "chosen": 1} {
			for _, p := range b.c.machine.Image().Topics.At(name).Partitions {
				if len(p.Replicas) != want || p.Provisional != (name == "default" && want == 1) {
					t.Fatalf("%s, %s-%d is %+v, want %d replicas", when, name, p.Index, p, want)
				}
			}
		}
	}

	join(2)
	b.live = []int32{1, 2}
	expect("with two nodes", 1)
	join(3)
	expect("while a node is down", 1)
	b.live = []int32{1, 2, 3}
	expect("with three nodes", 3)
}

func TestAProvisionalPartitionFillsNoDisk(t *testing.T) {
	c := newFakeCluster(t, testImage(3), 1, func(c *Config) { c.Defaults = func() (int32, int16) { return 1, 3 } }).ctl(1)
	mustCreate(t, c, NewTopic{Name: "t", Partitions: 3, ReplicationFactor: 1, Provisional: true})
	s := c.BalanceState([]int32{1, 2, 3})
	for i := range 3 {
		s.Nodes[i].DiskSize = 1000
		s.Nodes[i].DiskFree = 500
		s.Nodes[i].DiskReserve = 0
		s.Partitions[i].Unreported = false
		s.Partitions[i].Bytes = 200
	}
	if moves := c.provisionalMoves(c.machine.Image(), &s, maxConcurrentMoves); len(moves) != 1 {
		t.Errorf("each disk has room for one replica, and the moves are %+v", moves)
	}
}

func TestProvisionalPartitionsStayWithinTheNodesMemory(t *testing.T) {
	c := newFakeCluster(t, testImage(3), 1, func(c *Config) { c.Defaults = func() (int32, int16) { return 1, 3 } }).ctl(1)
	mustCreate(t, c, NewTopic{Name: "t", Partitions: 3, ReplicationFactor: 1, Provisional: true})
	s := c.BalanceState([]int32{1, 2, 3})
	for i := range 3 {
		s.Nodes[i].ReplicaCapacity = 2
		s.Nodes[i].MostReplicas = 6
		s.Partitions[i].Unreported = false
	}
	if moves := c.provisionalMoves(c.machine.Image(), &s, maxConcurrentMoves); len(moves) != 1 {
		t.Errorf("each node has memory for one more replica, and the moves are %+v", moves)
	}
}
