package node

import (
	"fmt"
	"io"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/kafka/broker"
	"github.com/chronik-go/chronik/internal/raft/remote"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// racks is three nodes in three racks, whose objects are never closed: a batch is held until something else releases it.
// leader leads the topic "orders", which has one partition and remote replication.
type racks struct {
	nodes  []*testNode
	leader *testNode
}

func startRacks(t *testing.T) *racks {
	r := &racks{}
	bucket := "file://" + t.TempDir()
	r.nodes = newTestCluster(t, 3, func(c *config.Node) {
		c.RemoteReplicationURL = bucket
		c.Limits.MemoryLimit = 1 << 30
		c.Limits.ElectionTimeout = 5 * time.Second
	})
	for i, n := range r.nodes {
		n.cfg.Rack = []string{"a", "b", "c"}[i]
		n.tune = &Tuning{
			Remote: func(c *remote.Config) { c.Limits.GatherTime = 10 * bound },
			Broker: func(c *broker.Config) { c.ProduceTimeout = time.Hour },
		}
	}
	startAll(r.nodes)
	r.leader = r.nodes[0]

	configs := map[string]*string{config.RemoteReplication: new("true")}
	admin := kadm.NewClient(client(t, r.nodes))
	poll.NoError(t, bound, func() error {
		_, _ = admin.CreateTopic(testContext(t), 1, 3, configs, "orders") // allLed reports a failure.
		return allLed(r.nodes, "orders")
	})
	r.moveTo(t, r.leader, "orders", 0)

	raftGroup := r.leader.image().Topics.At("orders").Partitions[0].Group
	poll.Until(t, bound, "the bucket is in use", func() bool { return r.leader.core.Load().remote.Accepts(raftGroup, 1, time.Hour) })
	return r
}

// hold sends count records with acks=0 to the leader, waits until it has them, and returns the connection and their values.
func (r *racks) hold(t *testing.T, count int) (c *rawConn, values []string) {
	c = dialRaw(t, r.leader.KafkaAddr())
	bytes := 0
	for i := range count {
		values = append(values, fmt.Sprint(i))
		req := produceRequest(t, "orders", 0, -1, values[i])
		req.Acks = 0
		req.TimeoutMillis = int32(time.Hour.Milliseconds())
		bytes += len(req.Topics[0].Partitions[0].Records)
		c.send(req)
	}

	becomes(t, []*testNode{r.leader}, float64(bytes), "chronik_broker_produced_bytes_total")
	return c, values
}

func (r *racks) moveTo(t *testing.T, to *testNode, topic string, partition int32) {
	poll.Until(t, bound, "the leader has moved", func() bool {
		leader := leaderOf(t, r.nodes, topic, partition)
		if leader != to {
			replica, _ := leader.core.Load().raft.Lookup(topic, partition)
			replica.TransferLeadership(to.cfg.ID())
			return false
		}
		known, _ := to.core.Load().view.Leader(to.image().Topics.At(topic).Partitions[partition].Group)
		return known == to.cfg.ID()
	})
}

func checkLog(t *testing.T, nodes []*testNode, want []string) {
	if got := consume(t, nodes, "orders", 0, len(want)); !slices.Equal(got, want) {
		t.Errorf("the log has %v", got)
	}
}

// A stopping node could not forward so many requests one at a time.
func TestAGracefulStopLosesNoHeldRecordWithAcksZero(t *testing.T) {
	t.Parallel()
	r := startRacks(t)
	c, values := r.hold(t, 2000)

	var closed sync.WaitGroup
	defer closed.Wait()
	closed.Go(func() {
		_, _ = io.Copy(io.Discard, c.conn) // A client closes its end when the node does.
		c.conn.Close()
	})

	r.leader.stop()
	checkLog(t, r.nodes[1:], values)
}

// A producer that learns of the new leader writes there.
func TestAPlannedLeaderChangeKeepsTheOrderOfHeldBatches(t *testing.T) {
	t.Parallel()
	r := startRacks(t)
	_, values := r.hold(t, 20)

	r.moveTo(t, r.nodes[1], "orders", 0)
	produce(t, client(t, r.nodes), "orders", 0, "later")
	checkLog(t, r.nodes, append(values, "later"))
}

// The last request's timeout is too short for this bucket, so its batch is not held.
func TestABatchThatSkipsTheBucketReleasesTheHeldOnes(t *testing.T) {
	t.Parallel()
	r := startRacks(t)
	c, values := r.hold(t, 20)

	c.send(produceRequest(t, "orders", 0, -1, "hurried"))
	checkLog(t, r.nodes, append(values, "hurried"))
}
