package node

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// A client may name an internal topic before a coordinator needs it. With the defaults of other
// topics, retention would delete committed offsets and the state of transactions.
func TestInternalTopicsThatClientsCreateAreCompacted(t *testing.T) {
	t.Parallel()
	names := []string{metadata.OffsetsTopic, metadata.TransactionTopic}
	for how, create := range map[string]func(*testing.T, *kgo.Client){
		"Metadata": func(t *testing.T, c *kgo.Client) {
			req := kmsg.NewPtrMetadataRequest()
			req.AllowAutoTopicCreation = true
			for _, name := range names {
				req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
			}
			if _, err := req.RequestWith(testContext(t), c); err != nil {
				t.Fatal(err)
			}
		},
		"CreateTopics": func(t *testing.T, c *kgo.Client) { createTopics(t, c, 4, 1, names...) },
	} {
		t.Run(how, func(t *testing.T) {
			n := newTestNode(t, 1, quickGroups, func(c *config.Node) {
				c.AutoCreateTopics, c.Kafka["transaction.state.log.num.partitions"] = true, "4"
			})
			n.start()
			create(t, client(t, []*testNode{n}))
			for _, name := range names {
				poll.Until(t, bound, name+" exists", func() bool { return n.image().Topics.At(name) != nil })
				if topic := n.image().Topics.At(name); len(topic.Partitions) != 4 || topic.Configs["cleanup.policy"] != "compact" {
					t.Errorf("%s has %d partitions and the configs %v", name, len(topic.Partitions), topic.Configs)
				}
			}
		})
	}
}

// Retention must not delete committed offsets because an internal topic has no cleanup.policy.
func TestInternalTopicsKeepACleanupPolicy(t *testing.T) {
	t.Parallel()
	n := newTestNode(t, 1, quickGroups)
	n.start()
	c, core, ctx := client(t, []*testNode{n}), n.core.Load(), testContext(t)
	admin, topic := kadm.NewClient(c), metadata.OffsetsTopic
	createTopics(t, c, 1, 1, topic)
	for _, step := range []struct {
		name  string
		alter func(context.Context, []kadm.AlterConfig, ...string) (kadm.AlterConfigsResponses, error)
		op    kadm.AlterConfig
		only  bool // compaction without retention
	}{
		{"AlterConfigs replaces all configs", admin.AlterTopicConfigsState, set("segment.ms", "3600000"), true},
		{"an operator asks for retention", admin.AlterTopicConfigs, set("cleanup.policy", "compact,delete"), false},
		{"another config changes", admin.AlterTopicConfigs, set("segment.ms", "60000"), false},
		{"the policy is reset", admin.AlterTopicConfigs, kadm.AlterConfig{Op: kadm.DeleteConfig, Name: "cleanup.policy"}, true},
	} {
		if r, err := step.alter(ctx, []kadm.AlterConfig{step.op}, topic); err != nil || r[0].Err != nil {
			t.Fatal(step.name, r, err)
		}
		if _, err := core.controller.Read(ctx); err != nil {
			t.Fatal(err)
		}
		if got := core.configs.topic(topic); got.Compaction.Only != step.only {
			t.Errorf("%s: configs %v, retention after %v", step.name, n.image().Topics.At(topic).Configs, got.Segment.RetentionAge)
		}
	}
}

// Two replicas survive the loss of a broker in Kafka, and only three do here.
func TestInternalTopicsWithAFactorOfTwoGetThreeReplicas(t *testing.T) {
	t.Parallel()
	nodes := newTestCluster(t, 3, func(c *config.Node) {
		c.Kafka = map[string]string{
			"offsets.topic.replication.factor": "2", "offsets.topic.num.partitions": "1",
			"transaction.state.log.replication.factor": "2", "transaction.state.log.num.partitions": "1",
		}
	})
	startAll(nodes)
	if _, replicas, _, _ := nodes[0].core.Load().internalTopic("offsets.topic.")(); replicas != 3 {
		t.Errorf("a new internal topic gets %d replicas", replicas)
	}

	// An earlier release has created the topics with two replicas.
	createTopics(t, client(t, nodes), 1, 2, "orders", metadata.OffsetsTopic, metadata.TransactionTopic)
	poll.NoError(t, bound, func() error {
		for name, want := range map[string]int{metadata.OffsetsTopic: 3, metadata.TransactionTopic: 3, "orders": 2} {
			topic := nodes[0].image().Topics.At(name)
			if topic == nil || topic.Partitions[0].Change != nil || len(topic.Partitions[0].Replicas) != want {
				return fmt.Errorf("%s lacks %d replicas: %+v", name, want, topic)
			}
		}
		return nil
	})

	logs := nodes[0].log.String() + nodes[1].log.String() + nodes[2].log.String()
	if !strings.Contains(logs, "chronik reassign plan orders -r 3") {
		t.Error("no node has warned of the topic with two replicas")
	}
}
