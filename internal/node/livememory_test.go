package node

import (
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"io"
	"runtime"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// The limits in docs/internals/shared-limits.md for memory that stays in use.
const (
	replicaPromise    = 16 << 10
	connectionPromise = 40 << 10
	// leeway is for memory that does not grow with the load: buffers and pools of three nodes.
	leeway = 6 << 20
)

// promise computes how much memory nodes may use.
type promise struct {
	nodes       []*testNode
	before      int64 // in use before the first step
	connections int64 // the number of open connections
}

// bytes returns how much memory the limits allow at the moment: the memory in use before the first
// step, and the limit or reported use of each part.
func (p *promise) bytes() int64 {
	sum := p.before + leeway + p.connections*connectionPromise
	for _, n := range p.nodes {
		c := n.core.Load()
		sum += n.cfg.Limits.WALCacheBytes + int64(len(c.partitions.Partitions()))*replicaPromise + c.coordinator.Memory() + c.partitions.Producers().Bytes
	}
	return sum
}

// keep waits until the nodes use no more memory than they may. They free the memory for requests in
// progress soon afterwards.
func (p *promise) keep(t *testing.T, after string) {
	t.Helper()
	most := int64(0)
	poll.NoError(t, bound, func() error {
		runtime.GC() // a sync.Pool frees buffers that were not used between two collections
		used, may := stacksAndHeap(), p.bytes()
		if most = max(most, used); used > may {
			return fmt.Errorf("after %s %d KiB are in use, and the limits promise %d KiB", after, used>>10, may>>10)
		}
		t.Logf("%s: at most %d KiB afterwards, now %d of %d KiB", after, most>>10, used>>10, may>>10)
		return nil
	})
}

func stacksAndHeap() int64 {
	heap := measure().heap
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return heap + int64(m.StackInuse)
}

// An idle node uses no more memory than docs/internals/shared-limits.md says, whatever it did before. Each step
// gives it another kind of work.
func TestIdleNodesUseTheMemoryThatTheLimitsPromise(t *testing.T) {
	long.Test(t)
	partitions, producers, keys, groups, connections := 60, 2000, 300_000, 200, 200
	if long.Raced {
		partitions, producers, keys, groups, connections = 20, 200, 10_000, 50, 50
	}
	dir := t.TempDir() // on a simulated disk the records would be in memory
	nodes := newTestCluster(t, 3, steady, compacting, func(c *config.Node) { c.Limits.WALCacheBytes = 1 << 20 })
	for _, n := range nodes {
		n.onDisk(dir).tune = &Tuning{Partitions: func(c *partition.ManagerConfig) { // only flushed records are compacted
			c.Limits.FlushInterval, c.Limits.MaintenanceInterval = time.Second, time.Second
		}}
	}
	startAll(nodes)
	defer stopAll(nodes)
	admin := client(t, nodes)
	createTopics(t, admin, int32(partitions), 2, "large")
	poll.NoError(t, bound, func() error { return allLed(nodes, "large") })
	p := &promise{nodes: nodes, before: stacksAndHeap()}

	large := make([]byte, 900_000)
	_, _ = rand.Read(large)
	toEach := func(opts ...kgo.Opt) {
		c := client(t, nodes, append(opts, kgo.ProducerBatchCompression(kgo.NoCompression()))...)
		defer c.Close()
		for i := range partitions {
			if err := c.ProduceSync(testContext(t), &kgo.Record{Topic: "large", Partition: int32(i), Value: large}).FirstErr(); err != nil {
				t.Fatal(err)
			}
		}
	}
	toEach(kgo.DisableIdempotentWrite())
	p.keep(t, "a record to each partition")
	toEach()
	p.keep(t, "an idempotent record to each partition")

	readAll := func(group string) {
		c := client(t, nodes, kgo.ConsumerGroup(group), kgo.ConsumeTopics("large"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.DisableAutoCommit())
		defer c.Close()
		for read := 0; read < 2*partitions; {
			fs := c.PollFetches(testContext(t))
			if err := fs.Err(); err != nil {
				t.Fatal(err)
			}
			read += fs.NumRecords()
		}
		if err := c.CommitUncommittedOffsets(testContext(t)); err != nil {
			t.Fatal(err)
		}
	}
	readAll("readers")
	p.keep(t, "a consumer group has read and committed everything")

	for i := range partitions {
		held := partitionOf(nodes[0], "large", int32(i)).Nodes()
		reassign(t, nodes[0], "large", int32(i), held[0], 6-held[0]-held[1])
	}
	poll.NoError(t, bound, func() error {
		for i := range partitions {
			if part := partitionOf(nodes[0], "large", int32(i)); part.Change != nil {
				return fmt.Errorf("partition %d is still moving", i)
			}
		}
		return nil
	})
	p.keep(t, "a replica of each partition was copied to another node")

	commitFor(t, admin, groups, partitions)
	p.keep(t, "groups have committed")
	manyProducers(t, nodes, producers)
	p.keep(t, "many idempotent producers have written")
	compactKeys(t, nodes, admin, keys)
	p.keep(t, "a log with many keys was compacted")

	var idle []*rawConn
	for range connections {
		c := dialRaw(t, nodes[0].KafkaAddr())
		r := kmsg.NewPtrApiVersionsRequest()
		c.send(r)
		if _, err := io.ReadAtLeast(c.conn, make([]byte, 64<<10), 100); err != nil {
			t.Fatal(err)
		}
		idle = append(idle, c)
	}
	p.connections = int64(connections)
	p.keep(t, "many connections have been opened")
	for _, c := range idle {
		_ = c.conn.Close()
	}
	p.connections, idle = 0, nil
	p.keep(t, "they are closed")
}

// commitFor commits an offset of each partition for many groups.
func commitFor(t *testing.T, c *kgo.Client, groups, partitions int) {
	t.Helper()
	for g := range groups {
		offsets := kadm.Offsets{}
		for i := range partitions {
			offsets.Add(kadm.Offset{Topic: "large", Partition: int32(i), At: 1, LeaderEpoch: -1, Metadata: "from a test of memory"})
		}
		poll.NoError(t, bound, func() error {
			return kadm.NewClient(c).CommitAllOffsets(testContext(t), fmt.Sprintf("group-%d", g), offsets)
		})
	}
}

// manyProducers writes a batch with each of many producer ids, to the first partition.
func manyProducers(t *testing.T, nodes []*testNode, n int) {
	t.Helper()
	send := batches(t, nodes, "large")
	for id := range n {
		b := record.NewBuilder()
		b.ProducerID, b.ProducerEpoch, b.BaseSequence = int64(1_000_000+id), 0, 0
		send(b.Add(1000, nil, []byte("x")))
	}
}

// compactKeys writes records with many keys to a topic, and waits until it is compacted.
func compactKeys(t *testing.T, nodes []*testNode, admin *kgo.Client, n int) {
	t.Helper()
	if r, err := kadm.NewClient(admin).CreateTopic(testContext(t), 1, 1, smallSegments("compact"), "keys"); err != nil || r.Err != nil {
		t.Fatal(err, r.Err)
	}
	leader := leaderOf(t, nodes, "keys", 0)
	send := batches(t, nodes, "keys")
	b := record.NewBuilder()
	b.Codec = record.Gzip
	for i := range n {
		b.Add(1000, binary.BigEndian.AppendUint32(nil, uint32(i)), nil)
	}
	send(b)
	send(record.NewBuilder().Add(1000, []byte("k"), nil)) // begins the next segment
	poll.Until(t, bound, "a pass over all keys", func() bool { return leader.core.Load().cleaner.Stats().Keys >= int64(n) })
}

// batches returns a function that writes a batch to the first partition of a topic.
func batches(t *testing.T, nodes []*testNode, topic string) (send func(*record.Builder)) {
	t.Helper()
	c := dialRaw(t, leaderOf(t, nodes, topic, 0).KafkaAddr())
	id := nodes[0].image().Topics.At(topic).ID
	return func(b *record.Builder) {
		t.Helper()
		batch, err := b.Build()
		if err != nil {
			t.Fatal(err)
		}
		r := kmsg.NewPtrProduceRequest()
		r.Version, r.Acks, r.TimeoutMillis = 13, -1, int32(bound.Milliseconds())
		r.Topics = []kmsg.ProduceRequestTopic{{TopicID: id, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}}}}
		c.send(r)
		resp := kmsg.NewPtrProduceResponse()
		resp.Version = r.Version
		c.receive(c.next, resp)
		if p := resp.Topics[0].Partitions[0]; p.ErrorCode != 0 {
			t.Fatalf("error %d: %+v", p.ErrorCode, p)
		}
	}
}
