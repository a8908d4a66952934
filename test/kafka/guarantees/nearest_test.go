package guarantees

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/testutil/long"
)

// source is the broker from which a client has last read records.
type source struct{ atomic.Int32 }

func (s *source) OnFetchBatchRead(b kgo.BrokerMetadata, _ string, _ int32, _ kgo.FetchBatchMetrics) {
	s.Store(b.NodeID)
}

// A consumer reads from the follower in its rack. That replica is removed, and the leader and its
// epoch stay. The consumer goes on at the leader.
func TestAReaderLeavesAReplicaThatIsRemoved(t *testing.T) {
	t.Parallel()
	if foreign != "" {
		return
	}
	long.Test(t)
	endpoints, _ := cluster(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	const topic = "t"
	var from source
	cl, err := endpoints[0].client(kgo.Rack("rack1"), kgo.ConsumeTopics(topic), kgo.FetchMaxWait(100*time.Millisecond), kgo.WithHooks(&from))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	adm := kadm.NewClient(cl)
	if _, err := adm.CreateTopic(ctx, 1, 3, nil, topic); err != nil {
		t.Fatal(err)
	}
	// place moves the partition to these nodes, and lets the first one lead.
	place := func(nodes ...int32) {
		for {
			var to kadm.AlterPartitionAssignmentsReq
			to.Assign(topic, 0, nodes)
			_, _ = adm.AlterPartitionAssignments(ctx, to) // the metadata show whether these two have worked
			_, _ = adm.ElectLeaders(ctx, kadm.ElectPreferredReplica, kadm.TopicsSet{topic: {0: {}}})
			known, err := adm.ListTopics(ctx, topic)
			if p := known[topic].Partitions[0]; err == nil && p.Leader == nodes[0] && len(p.Replicas) == len(nodes) {
				return
			}
			if pause(ctx) != nil {
				t.Fatalf("the partition does not move to %v: %v", nodes, err)
			}
		}
	}
	// readFrom writes and reads records until one comes from a node that ok accepts.
	readFrom := func(ok func(node int32) bool) {
		for from.Store(0); !ok(from.Load()); {
			if err := cl.ProduceSync(ctx, &kgo.Record{Topic: topic}).FirstErr(); err != nil {
				t.Fatal(err)
			}
			if err := cl.PollFetches(ctx).Err(); err != nil {
				t.Fatalf("the reader stands still: %v", err)
			}
		}
	}
	place(2, 3, 1)
	readFrom(func(node int32) bool { return node == 1 })
	place(2, 3)
	readFrom(func(node int32) bool { return node > 1 })
}
