package node

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/metadata"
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
				until(t, name+" exists", func() bool { return n.image().Topics.At(name) != nil })
				if topic := n.image().Topics.At(name); len(topic.Partitions) != 4 || topic.Configs["cleanup.policy"] != "compact" {
					t.Errorf("%s has %d partitions and the configs %v", name, len(topic.Partitions), topic.Configs)
				}
			}
		})
	}
}
