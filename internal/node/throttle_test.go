package node

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/service/reconcile"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

func set(name, value string) kadm.AlterConfig {
	return kadm.AlterConfig{Op: kadm.SetConfig, Name: name, Value: &value}
}

// alter changes configs of all brokers or of a topic through Kafka's API, and waits until all
// nodes' images have the change.
func alter(t *testing.T, nodes []*testNode, topic string, ops ...kadm.AlterConfig) {
	t.Helper()
	admin := kadm.NewClient(client(t, nodes))
	var err error
	var res kadm.AlterConfigsResponses
	if topic == "" {
		res, err = admin.AlterBrokerConfigs(testContext(t), ops)
	} else {
		res, err = admin.AlterTopicConfigs(testContext(t), ops, topic)
	}
	if err == nil {
		err = res[0].Err
	}
	if err != nil {
		t.Fatalf("altering configs: %v", err)
	}
	has := func(n *testNode) error {
		img := n.image()
		in := img.BrokerConfigs[-1]
		if topic != "" {
			in = img.Topics.At(topic).Configs
		}
		for _, op := range ops {
			if in[op.Name] != *op.Value {
				return fmt.Errorf("node %d has %s=%q, want %q", n.cfg.ID(), op.Name, in[op.Name], *op.Value)
			}
		}
		return nil
	}
	for _, n := range nodes {
		poll.NoError(t, bound, func() error { return has(n) })
	}
}

// throttleMoves throttles all moves of a topic's partitions, with a rate for the senders and one
// for the receivers. An empty rate does not throttle.
func throttleMoves(t *testing.T, nodes []*testNode, topic, leader, follower string) {
	t.Helper()
	var rates, replicas []kadm.AlterConfig
	if leader != "" {
		rates = append(rates, set("leader.replication.throttled.rate", leader))
		replicas = append(replicas, set("leader.replication.throttled.replicas", "*"))
	}
	if follower != "" {
		rates = append(rates, set("follower.replication.throttled.rate", follower))
		replicas = append(replicas, set("follower.replication.throttled.replicas", "*"))
	}
	alter(t, nodes, "", rates...)
	alter(t, nodes, topic, replicas...)
}

// moving returns the nodes that a partition is being moved to, as clients see them.
func moving(t *testing.T, admin *kadm.Client, topic string) []int32 {
	t.Helper()
	var s kadm.TopicsSet
	s.Add(topic, 0)
	all, err := admin.ListPartitionReassignments(testContext(t), s)
	if err != nil {
		t.Fatal(err)
	}
	return all[topic][0].AddingReplicas
}

// A throttled move keeps to its rate, whether the sender or the receiver is throttled. Writes do
// not wait for it. With a higher rate it ends.
func TestThrottledMove(t *testing.T) {
	long.TestOrRace(t)
	t.Parallel()
	for _, side := range []string{"leader", "follower"} {
		t.Run(side, func(t *testing.T) { testThrottledMove(t, side) })
	}
}

// Moves that a throttle delays do not delay other moves, even if there are more of them than
// unthrottled moves can run at a time.
func TestThrottledMovesHoldNobodyUp(t *testing.T) {
	long.TestOrRace(t)
	t.Parallel()
	nodes := newTestCluster(t, 3)
	startAll(nodes)
	t.Cleanup(func() { stopAll(nodes) })
	c := client(t, nodes)
	admin := kadm.NewClient(c)
	alter(t, nodes, "", set("leader.replication.throttled.rate", "0"), set("follower.replication.throttled.rate", "0"))
	for i := range reconcile.MaxCatchUps + 1 {
		topic := fmt.Sprint("slow-", i)
		createOn(t, nodes, topic, 1)
		produce(t, c, topic, 0, "x")
		alter(t, nodes, topic, set("leader.replication.throttled.replicas", "*"), set("follower.replication.throttled.replicas", "*"))
		reassign(t, nodes[0], topic, 0, 2)
	}
	createOn(t, nodes, "quick", 1)
	produce(t, c, "quick", 0, "x")
	reassign(t, nodes[0], "quick", 0, 3)
	poll.NoError(t, bound, func() error { return onNodes(nodes, "quick", 0, 3) })
	for i := range reconcile.MaxCatchUps + 1 {
		if to := moving(t, admin, fmt.Sprint("slow-", i)); !slices.Equal(to, []int32{2}) {
			t.Errorf("at a rate of nothing slow-%d has moved: to %v", i, to)
		}
	}
}

func testThrottledMove(t *testing.T, side string) {
	const (
		rate    = 128 << 10
		records = 20
		size    = 1 << 20 // bytes to move, which take 160 s at the rate
	)
	nodes := newTestCluster(t, 3, steady) // the leader must not change, because each leader has a budget of its own
	startAll(nodes)
	t.Cleanup(func() { stopAll(nodes) })
	createOn(t, nodes, "moving", 1, 2)
	c := client(t, nodes, kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerBatchMaxBytes(size), kgo.ClientID("filler"))
	rng := rand.NewChaCha8([32]byte{1})
	var want []string
	write := func(n, bytes int) {
		for range n {
			v := make([]byte, bytes)
			_, _ = rng.Read(v)
			produce(t, c, "moving", 0, string(v))
			want = append(want, string(v))
		}
	}
	write(records, size-1024)

	leader, follower := strconv.Itoa(rate), strconv.Itoa(rate)
	switch side {
	case "leader":
		follower = ""
	case "follower":
		leader = ""
	}
	throttleMoves(t, nodes, "moving", leader, follower)
	admin := kadm.NewClient(c)
	begun := time.Now()
	reassign(t, nodes[1], "moving", 0, 3, 2)
	for _, n := range nodes { // each of them must answer
		poll.Until(t, bound, "every node knows of the move", func() bool { return partitionOf(n, "moving", 0).Change != nil })
	}
	poll.NoError(t, bound, func() error {
		if to := moving(t, admin, "moving"); !slices.Equal(to, []int32{3}) {
			return fmt.Errorf("moving to %v", to)
		}
		return nil
	})

	// spent returns how many bytes have passed the throttle on all nodes, and how long replicas
	// have waited for it.
	spent := func() (bytes int64, waited time.Duration) {
		for _, n := range nodes {
			l := n.core.Load().throttle.Leader
			if side == "follower" {
				l = n.core.Load().throttle.Follower
			}
			b, w := l.Spent()
			bytes, waited = bytes+b, waited+w
		}
		return bytes, waited
	}
	obeys := func() {
		t.Helper()
		if to := moving(t, admin, "moving"); !slices.Equal(to, []int32{3}) {
			t.Fatalf("the move is not under way any more: to %v", to)
		}
		bytes, _ := spent()
		// The bytes were read before the time, so the limit is never too strict. The one budget
		// begins with one second's bytes, and may be exceeded by one batch.
		if most := int64(rate*(time.Since(begun).Seconds()+1)) + size + 4096; bytes > most {
			t.Fatalf("%d bytes have moved, at most %d should have", bytes, most)
		}
	}
	poll.NoError(t, bound, func() error {
		obeys()
		if bytes, waited := spent(); bytes > 0 && waited > time.Second {
			return nil
		}
		return fmt.Errorf("nothing has waited for the throttle yet")
	})
	// Writes continue. The new replica gets them from the leader's log, which is throttled as well.
	write(4, size-1024)
	obeys()

	fast := strconv.Itoa(64 << 20)
	if leader != "" {
		leader = fast
	}
	if follower != "" {
		follower = fast
	}
	throttleMoves(t, nodes, "moving", leader, follower)
	poll.NoError(t, bound, func() error { return onNodes(nodes, "moving", 0, 3, 2) })
	if bytes, _ := spent(); bytes < int64(len(want)*(size-1024)) {
		t.Errorf("only %d bytes were counted of %d", bytes, len(want)*(size-1024))
	}
	if got := consume(t, nodes, "moving", 0, len(want)); !slices.Equal(got, want) {
		t.Error("other records than were written")
	}
	m, err := nodes[2].reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	var b bytes.Buffer
	for _, f := range m {
		fmt.Fprintln(&b, f)
	}
	for _, name := range []string{"chronik_replication_throttled_bytes_total", "chronik_replication_throttled_wait_seconds_total"} {
		if !bytes.Contains(b.Bytes(), []byte(name)) {
			t.Errorf("no metric %s", name)
		}
	}
}

// A drain's throttle holds the moves that the balancer starts. It does not slow a replica of the same partition that has
// fallen behind, nor writes.
func TestAThrottledDrainSparesBystanders(t *testing.T) {
	t.Parallel()
	const batch = 256 << 10
	nodes := newTestCluster(t, 4)
	startAll(nodes)
	t.Cleanup(func() { stopAll(nodes) })
	alter(t, nodes, "", set(config.PartitionBalance, "false"), set(config.ReassignmentRate, "1"))
	createOn(t, nodes, "t", 1, 2, 3)
	c := client(t, nodes, kgo.ProducerBatchCompression(kgo.NoCompression()))
	write := func() {
		for range 8 {
			produce(t, c, "t", 0, strings.Repeat("x", batch))
		}
	}
	write()

	configureBroker(t, nodes[0], "3", config.Drain, "true")
	limit := nodes[3].core.Load().throttle.MovesIn
	poll.Until(t, bound, "the new replica waits for the throttle", func() bool {
		_, waited := limit.Spent()
		return waited > time.Second
	})

	// Node 2 misses records, and is then needed for the quorum.
	nodes[1].stop()
	write()
	nodes[1].start()
	nodes[2].stop()
	write()

	if bytes, _ := limit.Spent(); bytes > 4*batch || partitionOf(nodes[0], "t", 0).Change == nil {
		t.Errorf("the new replica has received %d bytes", bytes)
	}
	if bytes, _ := nodes[1].core.Load().throttle.MovesIn.Spent(); bytes > 0 {
		t.Errorf("%d bytes for an existing replica were throttled", bytes)
	}
}
