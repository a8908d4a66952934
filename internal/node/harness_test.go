package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/testutil/freeport"
	"github.com/chronik-go/chronik/internal/testutil/leaktest"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

func TestMain(m *testing.M) {
	long.Together(6)
	leaktest.Main(m)
}

// logBuffer keeps a node's log messages, for tests that read them and for the output of failed
// tests.
type logBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

// testNode is a node that a test can stop and start again with the same disk and configuration.
type testNode struct {
	t   *testing.T
	cfg *config.Node
	fs  vfs.FS
	log *logBuffer

	clock clock.Clock // nil: the system's clock
	tune  *Tuning

	*Node // nil while the node is stopped
}

// newTestNode returns a single node that is not started yet, with a simulated disk. Its write-ahead
// log is small, because the files are filled with zeros when they are made.
func newTestNode(t *testing.T, id int32, change ...func(*config.Node)) *testNode {
	t.Helper()
	cfg := config.Default()
	cfg.NodeID = id
	cfg.KafkaAddr, cfg.AdminAddr = "127.0.0.1:0", "127.0.0.1:0"
	cfg.DataDir = fmt.Sprintf("/node-%d", id)
	cfg.Limits.WALFileBytes, cfg.Limits.WALMaxBytes = 2*config.MaxBatchBytes, 4*config.MaxBatchBytes
	for _, c := range change {
		c(cfg)
	}
	if cfg.RaftAddr != "" && cfg.CertsDir == "" {
		cfg.PeerTLS = config.PeerTLSOff
	}
	if cfg.ExpectsACLs() && !cfg.NamesAdministrator() { // The test is not about ACLs.
		configs := map[string]string{config.AuthorizerClass: ""}
		maps.Copy(configs, cfg.Kafka)
		cfg.Kafka = configs
	}
	if err := cfg.Validate(); err != nil {
		t.Fatal(err)
	}
	n := &testNode{t: t, cfg: cfg, fs: vfs.NewMem(uint64(id)), log: &logBuffer{}}
	t.Cleanup(func() {
		if n.Node != nil {
			n.stop()
		}
		if t.Failed() {
			text := n.log.String()
			t.Logf("node %d logged:\n%s", id, text[max(0, len(text)-6000):])
		}
	})
	return n
}

// open opens the node, and does not wait until it serves.
func (n *testNode) open() error {
	var tune Tuning
	if n.tune != nil {
		tune = *n.tune
	}
	if tune.Ballast == 0 {
		tune.Ballast = 1 << 20 // simulated disks are in memory
	}
	o := Options{Config: n.cfg, FS: n.fs, Clock: n.clock, Tune: &tune,
		Logger: slog.New(slog.NewTextHandler(n.log, &slog.HandlerOptions{Level: slog.LevelInfo}))}
	node, err := Open(o)
	if err == nil {
		n.Node = node
	}
	return err
}

func (n *testNode) start() {
	n.t.Helper()
	if err := n.open(); err != nil {
		n.t.Fatal(err)
	}
	n.awaitReady()
}

const bound = 3 * time.Minute // the timeout of each wait

func (n *testNode) awaitReady() {
	n.t.Helper()
	select {
	case <-n.Ready():
	case <-n.Failed():
		n.t.Fatalf("node %d failed: %v", n.cfg.ID(), n.Err())
	case <-time.After(bound):
		n.t.Fatalf("node %d is not ready: %v", n.cfg.ID(), n.readiness())
	}
}

// stop closes the node.
func (n *testNode) stop() {
	n.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), bound)
	defer cancel()
	node := n.Node
	n.Node = nil
	if err := node.Close(ctx); err != nil && node.Err() == nil {
		n.t.Errorf("closing node %d: %v", n.cfg.ID(), err)
	}
	if err := node.Err(); err != nil {
		n.t.Logf("node %d had failed: %v", n.cfg.ID(), err)
	}
}

// newTestCluster returns n nodes that have each other in --peers and are not started yet. They
// keep their Kafka ports when they restart, because clients remember those.
func newTestCluster(t *testing.T, n int, change ...func(*config.Node)) []*testNode {
	t.Helper()
	peers, kafka := freePeers(t, n), freePeers(t, n)
	var nodes []*testNode
	for i, p := range peers {
		nodes = append(nodes, newTestNode(t, p.ID, append([]func(*config.Node){func(c *config.Node) {
			c.Peers, c.RaftAddr, c.KafkaAddr = slices.Clone(peers), p.Addr, kafka[i].Addr
		}}, change...)...))
	}
	return nodes
}

// steady lengthens the election timeout, so that leaders do not change on a busy machine. It is for
// tests in which no node dies.
func steady(c *config.Node) { c.Limits.ElectionTimeout = 90 * time.Second }

// startWithOrders starts a single node on a disk, with a topic "orders" of one partition.
func startWithOrders(t *testing.T, disk *vfs.Mem, tune *Tuning) (*testNode, *kgo.Client) {
	t.Helper()
	n := newTestNode(t, 1)
	n.fs, n.tune = disk, tune
	n.start()
	c := client(t, []*testNode{n})
	createTopics(t, c, 1, 1, "orders")
	return n, c
}

// freePeers returns the addresses of n nodes, with free ports.
func freePeers(t *testing.T, n int) config.Peers {
	t.Helper()
	ports, err := freeport.Ports(n)
	if err != nil {
		t.Fatal(err)
	}
	var peers config.Peers
	for i, port := range ports {
		peers = append(peers, config.Peer{ID: int32(i + 1), Addr: fmt.Sprintf("127.0.0.1:%d", port)})
	}
	return peers
}

// startAll starts nodes, and returns once all of them serve and are connected to each other.
func startAll(nodes []*testNode) {
	for _, n := range nodes {
		n.t.Helper()
		if err := n.open(); err != nil {
			n.t.Fatal(err)
		}
	}
	for _, n := range nodes {
		n.t.Helper()
		n.awaitReady()
		poll.NoError(n.t, bound, func() error { return reach([]*testNode{n}, nodes...) })
	}
}

// reach returns nil if each node of from reaches all nodes of to, and no others.
func reach(from []*testNode, to ...*testNode) error {
	var want []int32
	for _, n := range to {
		want = append(want, n.cfg.ID())
	}
	slices.Sort(want)
	for _, n := range from {
		if live := n.core.Load().view.LiveNodes(); !slices.Equal(live, want) {
			return fmt.Errorf("node %d reaches %v, want %v", n.cfg.ID(), live, want)
		}
	}
	return nil
}

func stopAll(nodes []*testNode) {
	var wg sync.WaitGroup
	for _, n := range nodes {
		if n.Node != nil {
			wg.Go(n.stop)
		}
	}
	wg.Wait()
}

// client returns a franz-go client of the nodes. It is closed at the end of the test.
func client(t *testing.T, nodes []*testNode, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	var seeds []string
	for _, n := range nodes {
		seeds = append(seeds, n.KafkaAddr())
	}
	opts = append([]kgo.Opt{kgo.SeedBrokers(seeds...), kgo.MetadataMinAge(50 * time.Millisecond),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.RecordDeliveryTimeout(bound)}, opts...)
	if len(nodes) > 1 && nodes[0].cfg.CertsDir == "" { // DialTLSConfig excludes a dialer
		opts = append(opts, kgo.Dialer(dialRetriably))
	}
	c, err := kgo.NewClient(opts...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// dialRetriably reports a refused connection as a timeout, after which franz-go asks another node.
// After two refusals in a row it gives up its search for a coordinator. One stopped node can cause
// both, once as a seed and once as a broker.
func dialRetriably(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := (&net.Dialer{Timeout: bound}).DialContext(ctx, network, addr)
	if errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, syscall.ECONNRESET) {
		err = fmt.Errorf("%v: %w", err, &net.OpError{Op: "dial", Err: os.ErrDeadlineExceeded})
	}
	return conn, err
}

func testContext(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), bound)
	t.Cleanup(cancel)
	return ctx
}

// longContext returns a context for tests with many steps that each have a timeout of their own.
func longContext(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 5*bound)
	t.Cleanup(cancel)
	return ctx
}

// produce writes one record and waits for its acknowledgement.
func produce(t *testing.T, c *kgo.Client, topic string, partition int32, value string) int64 {
	t.Helper()
	r, err := c.ProduceSync(testContext(t), &kgo.Record{Topic: topic, Partition: partition, Value: []byte(value)}).First()
	if err != nil {
		t.Fatalf("producing to %s-%d: %v", topic, partition, err)
	}
	return r.Offset
}

// consume reads count records from the beginning of a partition, and returns their values.
func consume(t *testing.T, nodes []*testNode, topic string, partition int32, count int) []string {
	t.Helper()
	c := client(t, nodes, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {partition: kgo.NewOffset().AtStart()}}))
	defer c.Close()
	ctx := testContext(t)
	var out []string
	for len(out) < count {
		fs := c.PollFetches(ctx)
		if err := fs.Err0(); err != nil {
			t.Fatalf("consuming %s-%d after %d of %d: %v", topic, partition, len(out), count, err)
		}
		fs.EachError(func(_ string, _ int32, err error) { t.Fatalf("consuming %s-%d: %v", topic, partition, err) })
		fs.EachRecord(func(r *kgo.Record) {
			if r.Offset != int64(len(out)) {
				t.Fatalf("%s-%d: offset %d where %d should be", topic, partition, r.Offset, len(out))
			}
			out = append(out, string(r.Value))
		})
	}
	return out
}

// createTopics creates topics. On an overloaded machine a request may fail or get no answer in
// time, and is repeated then.
func createTopics(t *testing.T, c *kgo.Client, partitions int32, replication int16, topics ...string) {
	t.Helper()
	admin := kadm.NewClient(c)
	admin.SetTimeoutMillis(int32(bound.Milliseconds()) / 3)
	asked := false
	poll.NoError(t, bound, func() error {
		res, err := admin.CreateTopics(testContext(t), partitions, replication, nil, topics...)
		made := map[string]bool{}
		defer func() {
			topics = slices.DeleteFunc(slices.Clone(topics), func(name string) bool { return made[name] })
		}()
		for _, r := range res.Sorted() {
			switch {
			case r.Err == nil, asked && errors.Is(r.Err, kerr.TopicAlreadyExists):
				made[r.Topic] = true
			case kerr.IsRetriable(r.Err):
				err = fmt.Errorf("creating %s: %w %s", r.Topic, r.Err, r.ErrMessage)
			default:
				t.Fatalf("creating %s: %v %s", r.Topic, r.Err, r.ErrMessage)
			}
		}
		asked = true
		return err
	})
}

// image is the metadata as the node sees it.
func (n *testNode) image() *metadata.Image { return n.core.Load().metadata.Image() }

// metadataStatus returns the state of the node's replica of the metadata's Raft group.
func (n *testNode) metadataStatus() multiraft.Status {
	r, _ := n.core.Load().raft.Group(metadata.MetadataGroup)
	return r.Status()
}

// allLed returns nil if each replica of these topics is open on the node that the image names, and
// knows the leader of its Raft group.
func allLed(nodes []*testNode, topics ...string) error {
	byID := map[int32]*testNode{}
	for _, n := range nodes {
		byID[n.cfg.ID()] = n
	}
	for _, n := range nodes {
		for _, name := range topics {
			topic := n.image().Topics.At(name)
			if topic == nil {
				return fmt.Errorf("node %d does not know topic %s", n.cfg.ID(), name)
			}
			for _, p := range topic.Partitions {
				// Requests are routed by the view, which learns of a leader a moment after the
				// replica.
				if leader, _ := n.core.Load().view.Leader(p.Group); leader < 0 {
					return fmt.Errorf("node %d has not heard who leads %s-%d", n.cfg.ID(), name, p.Index)
				}
				for _, r := range p.Replicas {
					where := byID[r.Node]
					if where == nil {
						return fmt.Errorf("%s-%d is on node %d, which does not run", name, p.Index, r.Node)
					}
					rep, ok := where.core.Load().raft.Lookup(name, p.Index)
					if !ok {
						return fmt.Errorf("%s-%d has no replica on node %d", name, p.Index, r.Node)
					}
					if st := rep.Status(); st.LeaderNode < 0 || st.Commit == 0 {
						return fmt.Errorf("%s-%d on node %d has no leader: %+v", name, p.Index, r.Node, st)
					}
				}
			}
		}
	}
	return nil
}

// leaderOf returns the node whose own replica leads and serves a partition.
func leaderOf(t *testing.T, nodes []*testNode, topic string, partition int32) *testNode {
	t.Helper()
	var leader *testNode
	poll.NoError(t, bound, func() error {
		for _, n := range nodes {
			if n.Node == nil {
				continue
			}
			if r, ok := n.core.Load().raft.Lookup(topic, partition); ok && r.Status().Ready {
				leader = n
				return nil
			}
		}
		return fmt.Errorf("%s-%d has no leader", topic, partition)
	})
	return leader
}

func wantError(t *testing.T, err error, parts ...string) {
	t.Helper()
	if err == nil {
		t.Fatalf("no error, want one about %q", parts)
	}
	for _, p := range parts {
		if !strings.Contains(err.Error(), p) {
			t.Errorf("error %q does not say %q", err, p)
		}
	}
	if strings.Contains(err.Error(), "\n") {
		t.Errorf("error is not one line: %q", err)
	}
}

// onDisk gives the node a data directory on the operating system's disk.
func (n *testNode) onDisk(dir string) *testNode {
	// The directory may be removed before the node's own cleanup runs, so the node is stopped
	// first.
	n.t.Cleanup(func() {
		if n.Node != nil {
			n.stop()
		}
	})
	n.fs, n.cfg.DataDir = vfs.OS{}, filepath.Join(dir, filepath.Base(n.cfg.DataDir))
	return n
}

type usage struct {
	goroutines int
	heap       int64
}

// measure returns what this process, with all its nodes, uses at the moment.
func measure() usage {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return usage{runtime.NumGoroutine(), int64(m.HeapAlloc)}
}
