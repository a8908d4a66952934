package upgrade

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/testutil/poll"
	"github.com/chronik-go/chronik/test/support/harness"
)

// bound limits every wait. It is long enough for a busy machine, and ends a test whose cluster is
// stuck.
const bound = 2 * time.Minute

// cluster is a cluster of servers, of one release or of both.
type cluster struct {
	*harness.Cluster
	t      *testing.T
	client *kgo.Client
	admin  *kadm.Client
	runs   map[int]*build // by node
	// own returns the flags that only one node has. It may be nil.
	own func(*harness.Node) []string
	// clock is the time of the nodes.
	clock clock.Clock
	// gateways are the addresses of the nodes' HTTP gateways.
	gateways []string
}

// startCluster starts three servers. Their log files are as small as possible, so that a node that
// was away soon needs records that the write-ahead logs of the others no longer hold.
func startCluster(t *testing.T, b *build, flags ...string) *cluster {
	t.Helper()
	c := newCluster(t, b, flags...)
	c.startAll()
	return c
}

// newCluster is startCluster without the start.
func newCluster(t *testing.T, b *build, flags ...string) *cluster {
	t.Helper()
	return newClusterOf(t, b, t.TempDir(), 3, flags...)
}

// commonFlags are those of every node.
var commonFlags = []string{"--log-format", "json", "--wal-file-bytes", "32MiB", "--wal-max-bytes", "64MiB",
	"--kafka-config", "group.initial.rebalance.delay.ms=100", "--kafka-config", "offsets.topic.num.partitions=8",
	"--kafka-config", "group.consumer.heartbeat.interval.ms=500", "--kafka-config", "log.cleaner.backoff.ms=500"}

// newClusterOf returns a cluster of some nodes, whose data directories and logs are in dir.
func newClusterOf(t *testing.T, b *build, dir string, size int, flags ...string) *cluster {
	t.Helper()
	nodes, err := harness.New(b.server, dir, size, slices.Concat(commonFlags, flags)...)
	harness.Check(t, err)
	c := &cluster{Cluster: nodes, t: t, runs: map[int]*build{}, clock: clock.System{}}
	for _, n := range nodes.Nodes {
		c.runs[n.ID] = b
	}
	t.Cleanup(func() {
		if t.Failed() {
			for _, n := range c.Nodes {
				t.Logf("node %d, %s:\n%s", n.ID, c.runs[n.ID].name, troubles(n))
			}
		}
		c.Stop()
	})
	return c
}

// addFlags adds to the flags that only one node has.
func (c *cluster) addFlags(further func(*harness.Node) []string) {
	earlier := c.own
	if earlier == nil {
		c.own = further
		return
	}
	c.own = func(n *harness.Node) []string { return slices.Concat(earlier(n), further(n)) }
}

// use makes the next start of a node run the server of a release.
func (c *cluster) use(n *harness.Node, b *build) {
	flags := b.flags
	if c.own != nil {
		flags = slices.Concat(flags, c.own(n))
	}
	n.Use(b.server, flags...)
	c.runs[n.ID] = b
}

// startAll starts the nodes of a new cluster, and its client.
func (c *cluster) startAll() {
	c.t.Helper()
	for _, n := range c.Nodes {
		c.use(n, c.runs[n.ID])
	}
	c.within("the start of all nodes", c.Start)
	c.connect()
}

// connect makes the cluster's client.
func (c *cluster) connect() {
	c.t.Helper()
	c.client = c.ClientForTest(c.t, kgo.DialTimeout(2*time.Second), kgo.DisableIdempotentWrite())
	c.admin = kadm.NewClient(c.client)
}

// within runs f with a context that ends after bound, and fails the test if f fails.
func (c *cluster) within(what string, f func(context.Context) error) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), bound)
	defer cancel()
	if err := f(ctx); err != nil {
		c.t.Fatalf("%s: %v", what, err)
	}
}

// eventually repeats f until it returns nil, and fails the test after bound.
func (c *cluster) eventually(what string, f func(context.Context) error) {
	c.t.Helper()
	c.within(what, func(ctx context.Context) error {
		return poll.Every(100*time.Millisecond).Retry(ctx, func() error { return f(ctx) })
	})
}

// stop stops a node with SIGTERM, or with kill -9.
func (c *cluster) stop(n *harness.Node, kill bool) {
	c.t.Helper()
	if kill {
		n.Kill()
		return
	}
	c.within(fmt.Sprintf("node %d, %s, stops in order", n.ID, c.runs[n.ID].name), n.Terminate)
}

// start starts a node with the server of a release, and waits until it is ready.
func (c *cluster) start(n *harness.Node, b *build) {
	c.t.Helper()
	c.use(n, b)
	c.within(fmt.Sprintf("node %d is ready as %s", n.ID, b.name), n.StartAndAwait)
}

// roll restarts the nodes one by one with the server of a release, and calls check after each.
func (c *cluster) roll(b *build, check func()) {
	c.t.Helper()
	for _, n := range c.Nodes {
		c.stop(n, false)
		c.start(n, b)
		check()
	}
}

// versions returns which release each node runs, for example "old old new".
func (c *cluster) versions() string {
	var out []string
	for _, n := range c.Nodes {
		name := "old"
		if c.runs[n.ID] != older {
			name = "new"
		}
		out = append(out, name)
	}
	return strings.Join(out, " ")
}

// elect has the first replica of every partition elected, and waits until it leads. Then each node
// leads a third of the partitions.
func (c *cluster) elect() {
	c.t.Helper()
	c.eventually("the preferred leaders lead", func(ctx context.Context) error {
		topics, err := c.admin.ListTopicsWithInternal(ctx)
		if err != nil {
			return err
		}
		delete(topics, movingTopic) // its first replica may still be copying
		req := kmsg.NewPtrElectLeadersRequest()
		req.TimeoutMillis = 1000 // the next request elects a replica that lags behind now
		for _, t := range topics.TopicsSet().Sorted() {
			of := kmsg.NewElectLeadersRequestTopic()
			of.Topic, of.Partitions = t.Topic, t.Partitions
			req.Topics = append(req.Topics, of)
		}
		if _, err := req.RequestWith(ctx, c.client); err != nil {
			return err
		}
		if topics, err = c.admin.ListTopicsWithInternal(ctx, topics.Names()...); err != nil {
			return err
		}
		for _, t := range topics.Sorted() {
			for _, p := range t.Partitions.Sorted() {
				if len(p.Replicas) == 0 || p.Leader != p.Replicas[0] {
					return fmt.Errorf("%s-%d is led by %d of %v", t.Topic, p.Partition, p.Leader, p.Replicas)
				}
			}
		}
		return nil
	})
}

// metadataQuorum returns the leader of the metadata group, and the end of each voter's log.
func (c *cluster) metadataQuorum(ctx context.Context, client *kgo.Client) (*harness.Node, map[int]int64, error) {
	req := kmsg.NewPtrDescribeQuorumRequest()
	t := kmsg.NewDescribeQuorumRequestTopic()
	t.Topic = "__cluster_metadata"
	t.Partitions = append(t.Partitions, kmsg.NewDescribeQuorumRequestTopicPartition())
	req.Topics = append(req.Topics, t)
	res, err := req.RequestWith(ctx, client)
	if err == nil {
		err = kerr.ErrorForCode(res.ErrorCode)
	}
	if err != nil {
		return nil, nil, err
	}
	if len(res.Topics) != 1 || len(res.Topics[0].Partitions) != 1 {
		return nil, nil, errors.New("DescribeQuorum names no partition")
	}
	p := res.Topics[0].Partitions[0]
	if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
		return nil, nil, err
	}
	ends := map[int]int64{}
	for _, v := range p.CurrentVoters {
		ends[int(v.ReplicaID)] = v.LogEndOffset
	}
	if n := c.Node(p.LeaderID); n != nil {
		return n, ends, nil
	}
	return nil, nil, fmt.Errorf("node %d leads the metadata", p.LeaderID)
}

// leadMetadata makes a server of a release the leader of the metadata group. A leader that stops
// hands over to the voter with the longest log. To make that a server of this release, the other
// servers are paused while the metadata changes.
func (c *cluster) leadMetadata(b *build) {
	c.t.Helper()
	for range 5 {
		var leader *harness.Node
		c.eventually("the metadata has a leader", func(ctx context.Context) (err error) {
			leader, _, err = c.metadataQuorum(ctx, c.client)
			return err
		})
		if c.runs[leader.ID] == b {
			return
		}
		c.handMetadata(leader, b)
	}
	c.t.Fatalf("%s never came to lead the metadata (%s)", b.name, c.versions())
}

func (c *cluster) handMetadata(leader *harness.Node, b *build) {
	c.t.Helper()
	var paused []*harness.Node
	for _, n := range c.Nodes {
		if n != leader && c.runs[n.ID] != b {
			paused = append(paused, n)
			_ = n.Signal(syscall.SIGSTOP) // can't fail, since the node is running
		}
	}
	resume := func() {
		for _, n := range paused {
			_ = n.Signal(syscall.SIGCONT)
		}
	}
	defer resume()
	if len(paused) > 0 {
		ask := c.ask(leader) // a second connection, because the one with the change waits for its answer
		defer ask.Close()
		c.eventually("the metadata changes without the paused node", func(ctx context.Context) error {
			change, cancel := context.WithTimeout(ctx, 200*time.Millisecond) // the answer comes only when the paused node runs again
			defer cancel()
			set := kmsg.NewPtrIncrementalAlterConfigsRequest()
			r := kmsg.NewIncrementalAlterConfigsRequestResource()
			r.ResourceType, r.ResourceName = kmsg.ConfigResourceTypeTopic, bulkTopic
			v := kmsg.NewIncrementalAlterConfigsRequestResourceConfig()
			v.Name, v.Value = "segment.ms", kmsg.StringPtr(fmt.Sprint(time.Now().UnixMilli()))
			r.Configs = append(r.Configs, v)
			set.Resources = append(set.Resources, r)
			_, _ = c.client.Broker(leader.ID).Request(change, set) // the next request shows whether it was carried out
			_, ends, err := c.metadataQuorum(ctx, ask)
			if err != nil {
				return err
			}
			for _, n := range c.Nodes {
				if c.runs[n.ID] == b && ends[n.ID] > ends[paused[0].ID] {
					return nil
				}
			}
			return fmt.Errorf("the voters are at %v, and node %d is paused", ends, paused[0].ID)
		})
	}
	leader.Expect()
	if err := leader.Signal(syscall.SIGTERM); err != nil {
		c.t.Fatal(err)
	}
	for _, n := range c.Nodes {
		if c.runs[n.ID] != b {
			continue
		}
		ask := c.ask(n)
		c.eventually("the metadata's leadership moves", func(ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			is, _, err := c.metadataQuorum(ctx, ask)
			if err == nil && is == leader && leader.Running() {
				return fmt.Errorf("node %d leads it still", leader.ID)
			}
			return nil
		})
		ask.Close()
	}
	resume()
	c.within(fmt.Sprintf("node %d stops in order", leader.ID), leader.Ended)
	c.start(leader, c.runs[leader.ID])
}

// ask returns a client of one node.
func (c *cluster) ask(n *harness.Node) *kgo.Client {
	c.t.Helper()
	cl, err := kgo.NewClient(kgo.SeedBrokers(n.Kafka))
	harness.Check(c.t, err)
	return cl
}

// command runs the chronik command of a release against the cluster, and returns its standard
// output.
func (c *cluster) command(b *build, input string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(c.t.Context(), bound)
	defer cancel()
	if b == newer {
		args = upgradeScript(args)
	}
	cmd := c.Command(ctx, b.chronik, args...)
	cmd.Stdin = strings.NewReader(input)
	out, err := harness.Output(cmd)
	if err != nil {
		return out, fmt.Errorf("%s: %w", b.name, err)
	}
	return out, nil
}

// must is command, and fails the test if the command fails.
func (c *cluster) must(b *build, input string, args ...string) string {
	c.t.Helper()
	out, err := c.command(b, input, args...)
	harness.Check(c.t, err)
	return out
}

// chronik is must, with the command of the release that the first node runs.
func (c *cluster) chronik(input string, args ...string) string {
	c.t.Helper()
	return c.must(c.runs[c.Nodes[0].ID], input, args...)
}

// replicas returns the replication factor of topics.
func (c *cluster) replicas() int16 { return int16(min(3, len(c.Nodes))) }

// offsets returns the first and the end offset of each partition of a topic.
func (c *cluster) offsets(ctx context.Context, topic string) (starts, ends map[int32]int64, err error) {
	starts, ends = map[int32]int64{}, map[int32]int64{}
	for _, ask := range []struct {
		list func(context.Context, ...string) (kadm.ListedOffsets, error)
		into map[int32]int64
	}{{c.admin.ListStartOffsets, starts}, {c.admin.ListEndOffsets, ends}} {
		listed, err := ask.list(ctx, topic)
		if err == nil {
			err = listed.Error()
		}
		if err != nil {
			return nil, nil, fmt.Errorf("offsets of %s: %w", topic, err)
		}
		listed.Each(func(o kadm.ListedOffset) { ask.into[o.Partition] = withoutGap(o.Offset) })
	}
	return starts, ends, nil
}

// withoutGap returns the offset that a record would have if a restore skipped none.
func withoutGap(offset int64) int64 { return offset % 1_000_000_000 }

// troubles returns the last warnings and errors of a node's log, and the last lines about consumer
// groups.
func troubles(n *harness.Node) string {
	b, err := os.ReadFile(n.LogFile)
	if err != nil {
		return err.Error()
	}
	var lines []string
	for line := range strings.Lines(string(b)) {
		if !strings.Contains(line, `"level":"INFO"`) || strings.Contains(line, `"group":"`) { // the name of a consumer group
			lines = append(lines, line)
		}
	}
	return strings.Join(lines[max(0, len(lines)-30):], "")
}

// sorted returns the keys of a map in order.
func sorted[V any](m map[string]V) []string {
	out := make([]string, 0, len(m))
	for k := range m {
		out = append(out, k)
	}
	slices.Sort(out)
	return out
}
