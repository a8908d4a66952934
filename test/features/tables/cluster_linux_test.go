package tables

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/records"
	"github.com/chronik-go/chronik/internal/table/source"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
	"github.com/chronik-go/chronik/test/support/harness"
	"github.com/chronik-go/chronik/test/support/netfault"
)

// A writer would report the hidden partition as removed, or leave it out with --until-end. With a hidden schema,
// it would commit undecoded rows.
func TestAnIsolatedNodeHidesNoPartitionAndNoSchema(t *testing.T) {
	long.Test(t)
	check := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	cluster := harness.NewForTest(t, harness.BuildForTest(t), 3)
	links := cluster.LinksForTest(t)
	cluster.RunForTest(t, time.Minute)
	cl := cluster.ClientForTest(t, kgo.MetadataMinAge(100*time.Millisecond))
	onFirst := kmsg.CreateTopicsRequestTopic{
		Topic: "orders", NumPartitions: -1, ReplicationFactor: -1,
		ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{1, 2}}},
	}
	_, err := cl.Request(t.Context(), &kmsg.CreateTopicsRequest{TimeoutMillis: 30000, Topics: []kmsg.CreateTopicsRequestTopic{onFirst}})
	check(err)
	knows := func(node, partitions int) bool {
		req := kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new("orders")}}}
		resp, err := req.RequestWith(t.Context(), cl.SeedBrokers()[node-1])
		return err == nil && len(resp.Topics[0].Partitions) == partitions
	}
	poll.Until(t, time.Minute, "node 3 knows the topic", func() bool { return knows(3, 1) })
	for _, other := range []string{"1", "2"} {
		links.Set("3", other, netfault.Rule{Stall: true})
		links.Set(other, "3", netfault.Rule{Stall: true})
	}
	poll.Until(t, time.Minute, "the topic has grown", func() bool {
		grow := kmsg.CreatePartitionsRequestTopic{
			Topic: "orders", Count: 2, Assignment: []kmsg.CreatePartitionsRequestTopicAssignment{{Replicas: []int32{1, 2}}},
		}
		req := kmsg.CreatePartitionsRequest{TimeoutMillis: 2000, Topics: []kmsg.CreatePartitionsRequestTopic{grow}}
		_, err := req.RequestWith(t.Context(), cl.SeedBrokers()[0])
		return err == nil && knows(1, 2) && knows(2, 2)
	})
	inspected := 0
	poll.Until(t, time.Minute, "new clients have inspected the topic", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		cl := cluster.ClientForTest(t, kgo.MetadataMinAge(100*time.Millisecond))
		topic := source.Topic{Cluster: &client.Cluster{Client: cl, Admin: kadm.NewClient(cl)}, Name: "orders"}
		if state, err := topic.Inspect(ctx, source.Position{}); err == nil {
			if len(state.Partitions) != 2 {
				t.Fatalf("the topic has %d partitions", len(state.Partitions))
			}
			inspected++
		}
		return inspected == 20
	})

	onFirst.Topic = client.SchemasTopic
	_, err = cl.SeedBrokers()[0].Request(t.Context(), &kmsg.CreateTopicsRequest{TimeoutMillis: 30000, Topics: []kmsg.CreateTopicsRequestTopic{onFirst}})
	check(err)
	registered := kgo.KeyStringRecord(`{"keytype":"SCHEMA","subject":"s","version":1,"magic":1}`, `{"subject":"s","version":1,"id":1,"schema":"\"long\""}`)
	registered.Topic = client.SchemasTopic
	poll.NoError(t, time.Minute, func() error { return cl.ProduceSync(t.Context(), registered).FirstErr() })
	synced := 0
	poll.Until(t, time.Minute, "new clients have read the schemas", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		cl := cluster.ClientForTest(t, kgo.MetadataMinAge(100*time.Millisecond))
		reader := client.Cluster{Client: cl, Admin: kadm.NewClient(cl)}
		var registry client.Registry
		if err := reader.SyncRegistry(ctx, &registry, 1); err == nil {
			if registry.Find(records.SchemaID{ID: 1}) == nil {
				t.Fatalf("the schema is missing after %d clients have found it", synced)
			}
			synced++
		}
		return synced == 20
	})
}
