package upgrade

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/test/support/harness"
)

// The previous release sets a topic policy, enables Kerberos and replicates a topic through a bucket. All three must
// work after each node of the upgrade and of the rollback.
func TestPolicyKerberosAndRemoteReplicationGoOn(t *testing.T) {
	needsRolling(t)
	c := newCluster(t, older)
	tickets := c.addKerberos()
	remote := c.addRemoteReplication()
	c.startAll()

	c.setPolicy()
	tickets.enable()
	c.createRemote()

	check := func() {
		c.must(newer, "", "cluster", "restart-ready", "--wait")
		for _, b := range []*build{older, newer} {
			c.checkPolicy(b)
			tickets.checkCommand(b)
		}
		tickets.check()
		remote.check()
	}
	check()
	c.roll(newer, check)
	c.roll(older, check)
	c.healthy()
}

const (
	remoteTopic = "remote"
	// remoteRecordBytes makes a single record worth an upload.
	remoteRecordBytes = 256 << 10
)

// remoteReplication is the state of remoteTopic in a cluster of three nodes, each of which leads one partition.
type remoteReplication struct {
	c   *cluster
	end int64 // of each partition
}

// addRemoteReplication gives a cluster that is not started yet a bucket for it, and each node a rack of its own.
func (c *cluster) addRemoteReplication() *remoteReplication {
	bucket := "file://" + c.t.TempDir()
	c.addFlags(func(n *harness.Node) []string {
		return []string{"--rack", rackOf(n), "--remote-replication-url", bucket,
			"--kafka-config", "replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector"}
	})
	return &remoteReplication{c: c}
}

func rackOf(n *harness.Node) string { return fmt.Sprint("zone-", n.ID) }

func (c *cluster) createRemote() {
	c.t.Helper()
	c.create(remoteTopic, numberedPartitions, "remote.replication.enable=true")
}

// remoteValue returns the value of a record, which does not compress.
func remoteValue(part int32, offset int64) string {
	var seed [32]byte
	copy(seed[:], numberedValue(part, offset))

	value := make([]byte, remoteRecordBytes)
	_, _ = rand.NewChaCha8(seed).Read(value) // never fails
	return string(value)
}

// check writes records until each node has sent one to both other nodes through the bucket alone. A follower that can't
// use the bucket's copy gets the record directly, so the leader's direct bytes must not rise until all replicas have it.
func (r *remoteReplication) check() {
	c := r.c
	c.t.Helper()
	c.elect()

	proven := map[int]bool{} // by node
	c.eventually(c.versions()+": all nodes replicate through the bucket", func(ctx context.Context) error {
		before := r.sentBytes(ctx)
		c.write(remoteTopic, numberedPartitions, r.end, r.end+1, remoteValue)
		r.awaitReplicas(r.end)
		r.end++

		var errs []error
		for id, sent := range r.sentBytes(ctx) {
			bucket := sent.bucket - before[id].bucket
			direct := sent.direct - before[id].direct
			if bucket >= 2*remoteRecordBytes && direct < remoteRecordBytes {
				proven[id] = true
			}
			if !proven[id] {
				errs = append(errs, fmt.Errorf("node %d has sent %.0f bytes through it, and %.0f directly", id, bucket, direct))
			}
		}
		return errors.Join(errs...)
	})
}

// sentBytes is what a node has sent to its followers on each path.
type sentBytes struct{ bucket, direct float64 }

// sentBytes returns the counters of each node.
func (r *remoteReplication) sentBytes(ctx context.Context) map[int]sentBytes {
	all := map[int]sentBytes{}
	for _, n := range r.c.Nodes {
		metrics, err := n.Metrics(ctx)
		harness.Check(r.c.t, err)

		all[n.ID] = sentBytes{
			bucket: metrics[`chronik_remote_replication_bytes_total{path="bucket"}`],
			direct: metrics[`chronik_remote_replication_bytes_total{path="direct"}`],
		}
	}
	return all
}

// awaitReplicas waits until every replica of each partition serves the record at an offset.
func (r *remoteReplication) awaitReplicas(offset int64) {
	c := r.c
	c.t.Helper()

	for _, n := range c.Nodes {
		for part := range int32(numberedPartitions) {
			what := fmt.Sprintf("%s: node %d has %s", c.versions(), n.ID, numberedValue(part, offset))
			c.eventually(what, func(ctx context.Context) error {
				batches, err := r.fetchFrom(ctx, n, part, offset)
				if err == nil && !bytes.Contains(batches, []byte(remoteValue(part, offset))) {
					return fmt.Errorf("the %d bytes that it returns lack the value", len(batches))
				}
				return err
			})
		}
	}
}

// fetchFrom returns the record batches of a node's own replica, as a consumer in its rack gets them.
func (r *remoteReplication) fetchFrom(ctx context.Context, n *harness.Node, part int32, offset int64) ([]byte, error) {
	topics, err := r.c.admin.ListTopics(ctx, remoteTopic)
	if err != nil {
		return nil, err
	}

	partition := kmsg.NewFetchRequestTopicPartition()
	partition.Partition = part
	partition.FetchOffset = offset
	partition.PartitionMaxBytes = 2 * remoteRecordBytes

	req := kmsg.NewPtrFetchRequest()
	req.Rack = rackOf(n)
	req.Topics = []kmsg.FetchRequestTopic{{TopicID: topics[remoteTopic].ID, Partitions: []kmsg.FetchRequestTopicPartition{partition}}}

	res, err := req.RequestWith(ctx, r.c.client.Broker(n.ID))
	if err != nil {
		return nil, err
	}
	if len(res.Topics) != 1 || len(res.Topics[0].Partitions) != 1 {
		return nil, fmt.Errorf("the response is %+v", res)
	}

	got := res.Topics[0].Partitions[0]
	return got.RecordBatches, kerr.ErrorForCode(got.ErrorCode)
}
