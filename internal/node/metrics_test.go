package node

import (
	"cmp"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/chronik-go/chronik/internal/cluster/gossip"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// measured returns the sum of a metric's series on a node. want are labels that a series must have,
// as name=value.
func measured(t *testing.T, n *testNode, name string, want ...string) (sum float64, series int) {
	t.Helper()
	all, err := n.reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, family := range all {
		if family.GetName() != name {
			continue
		}
	next:
		for _, m := range family.GetMetric() {
			has := map[string]bool{}
			for _, l := range m.GetLabel() {
				has[l.GetName()+"="+l.GetValue()] = true
			}
			for _, l := range want {
				if !has[l] {
					continue next
				}
			}
			series++
			sum += cmp.Or(m.GetGauge().GetValue(), m.GetCounter().GetValue())
		}
	}
	return sum, series
}

// becomes waits until the sum of a metric over nodes is a value.
func becomes(t *testing.T, nodes []*testNode, want float64, name string, labels ...string) {
	t.Helper()
	poll.NoError(t, bound, func() error {
		sum := 0.0
		for _, n := range nodes {
			got, _ := measured(t, n, name, labels...)
			sum += got
		}
		if sum != want {
			return fmt.Errorf("%s%v is %v on %d nodes together, want %v", name, labels, sum, len(nodes), want)
		}
		return nil
	})
}

// What the metrics and /readyz say of a cluster that loses one node after the other.
func TestMetricsTellWhatACrashDoes(t *testing.T) {
	long.TestOrRace(t)
	t.Parallel()
	nodes := newTestCluster(t, 3, quickGroups)
	startAll(nodes)
	defer func() { stopAll(nodes) }()
	c := client(t, nodes)
	createTopics(t, c, 6, 3, "numbers")
	createTopics(t, c, 2, 1, "single")
	poll.NoError(t, bound, func() error { return allLed(nodes, "numbers", "single") })
	const records = 60
	for i := range records {
		produce(t, c, "numbers", int32(i%6), fmt.Sprint(i))
	}
	becomes(t, nodes, 8, "chronik_partitions_led")
	becomes(t, nodes, 1, "chronik_metadata_led")
	for i := range nodes { // each node reports this, because the leader may be a node that is not monitored
		becomes(t, nodes[i:i+1], 1, "chronik_metadata_leader_known")
	}
	becomes(t, nodes, records, "chronik_topic_produced_records_total", "topic=numbers")
	consume(t, nodes, "numbers", 3, records/6)
	if bytes, _ := measured(t, leaderOf(t, nodes, "numbers", 3), "chronik_topic_fetched_bytes_total", "topic=numbers"); bytes == 0 {
		t.Error("the leader of a partition that was read has counted no bytes")
	}

	// A group has read 4 of the 10 records of partition 0 and 9 of partition 1.
	committed := kadm.Offsets{}
	committed.AddOffset("numbers", 0, 4, -1)
	committed.AddOffset("numbers", 1, 9, -1)
	poll.NoError(t, bound, func() error {
		res, err := kadm.NewClient(c).CommitOffsets(testContext(t), "readers", committed)
		return cmp.Or(err, res.Error())
	})
	becomes(t, nodes, 7, "chronik_group_lag_records", "group=readers", "topic=numbers")
	becomes(t, nodes, 6, "chronik_group_lag_max_records", "group=readers")

	// Only their leaders know the ends of partitions with a single replica.
	committed = kadm.Offsets{}
	for p := range int32(2) {
		for range 3 {
			produce(t, c, "single", p, "x")
		}
		committed.AddOffset("single", p, 1, -1)
	}
	poll.NoError(t, bound, func() error {
		res, err := kadm.NewClient(c).CommitOffsets(testContext(t), "readers", committed)
		return cmp.Or(err, res.Error())
	})
	becomes(t, nodes, 4, "chronik_group_lag_records", "group=readers", "topic=single")

	// Deleted records do not count, although only the leaders know of the deletion.
	_, err := kadm.NewClient(c).DeleteRecords(testContext(t), kadm.Offsets{"single": {0: {At: 2}, 1: {At: 2}}})
	if err != nil {
		t.Fatal(err)
	}
	becomes(t, nodes, 2, "chronik_group_lag_records", "group=readers", "topic=single")

	for _, n := range nodes {
		if text := n.unhealthyPartitions(true); text != "" {
			t.Errorf("node %d of a sound cluster says: %s", n.cfg.ID(), text)
		}
	}
	all := nodes[0].image().Groups.Len()
	lost := nodes[2]
	has := 0
	for _, ref := range nodes[0].image().Groups.All() {
		for _, r := range ref.Partition.Replicas {
			if r.Node == lost.cfg.ID() {
				has++
			}
		}
	}
	single := 0
	for _, p := range nodes[0].image().Topics.At("single").Partitions {
		if p.Replicas[0].Node == lost.cfg.ID() {
			single++
		}
	}
	lost.stop()
	becomes(t, nodes[:2], float64(has-single), "chronik_partitions_under_replicated")
	for _, n := range nodes[:2] {
		becomes(t, []*testNode{n}, float64(single), "chronik_partitions_leaderless")
		if err := n.readiness(); err != nil {
			t.Errorf("node %d serves clients and is not ready: %v", n.cfg.ID(), err)
		}
		if text := n.unhealthyPartitions(true); !strings.Contains(text, "numbers-0: led by node") || !strings.Contains(text, "no replica in sync on node 3") {
			t.Errorf("node %d names no partition: %s", n.cfg.ID(), text)
		}
		if text := n.unhealthyPartitions(false); !strings.Contains(text, fmt.Sprintf("lack a replica: %d of %d", has, all)) || strings.Contains(text, "numbers") {
			t.Errorf("node %d without names: %s", n.cfg.ID(), text)
		}
	}

	// The metrics agree with what Kafka's API answers.
	one := client(t, nodes[:1])
	topics, err := kadm.NewClient(one).ListTopicsWithInternal(testContext(t))
	if err != nil {
		t.Fatal(err)
	}
	short, leaderless := 0, 0
	topics.EachPartition(func(p kadm.PartitionDetail) {
		if len(p.ISR) < len(p.Replicas) {
			short++
		}
		if p.Leader < 0 {
			leaderless++
		}
	})
	if short != has || leaderless != single {
		t.Errorf("Kafka's API says that %d partitions lack a replica and %d a leader, the metrics %d and %d", short, leaderless, has, single)
	}

	nodes[1].stop()
	left := 0
	for _, p := range nodes[0].image().Topics.At("single").Partitions {
		if p.Replicas[0].Node == nodes[0].cfg.ID() {
			left++
		}
	}
	becomes(t, nodes[:1], float64(all-left), "chronik_partitions_leaderless")
	becomes(t, nodes[:1], 0, "chronik_metadata_led")
	becomes(t, nodes[:1], 0, "chronik_metadata_leader_known")
}

// A node whose cluster suffers says so in one line, and when it is over.
func TestLogSaysThatPartitionsSuffer(t *testing.T) {
	long.TestOrRace(t)
	t.Parallel()
	for _, c := range []struct {
		health gossip.Health
		want   string
	}{
		{gossip.Health{Partitions: 5}, allHealthy},
		{gossip.Health{Partitions: 5, UnderReplicated: 3}, someUnderReplicated},
		{gossip.Health{Partitions: 5, UnderReplicated: 3, Leaderless: 1}, someOffline},
	} {
		if got := stateOf(&c.health); got != c.want {
			t.Errorf("%+v: %s", c.health, got)
		}
	}
	nodes := newTestCluster(t, 3)
	startAll(nodes)
	defer func() { stopAll(nodes) }()
	createTopics(t, client(t, nodes), 20, 3, "numbers")
	poll.NoError(t, bound, func() error { return allLed(nodes, "numbers") })
	says := func(text string) func() error {
		return func() error {
			if !strings.Contains(nodes[0].log.String(), text) {
				return fmt.Errorf("the log does not say %s", text)
			}
			return nil
		}
	}
	nodes[2].stop()
	poll.NoError(t, bound, says(`level=WARN msg="`+someUnderReplicated+`" leaderless=0 under_replicated=20 partitions=20 such_as="numbers-0: led by node`))
	nodes[2].start()
	poll.NoError(t, bound, says(`level=INFO msg="`+allHealthy+`"`))
}

func TestAPartitionIsNewForTwoChecks(t *testing.T) {
	var g newGroups
	if first := g.first(); first < 10 {
		t.Errorf("partitions from %d on count as new while the node starts", first)
	}
	for i, c := range []struct{ nextGroup, want uint64 }{{10, 10}, {20, 10}, {30, 20}, {30, 30}} {
		g.check(c.nextGroup)
		if got := g.first(); got != c.want {
			t.Errorf("check %d: partitions from %d on are new, want %d", i, got, c.want)
		}
	}
}
