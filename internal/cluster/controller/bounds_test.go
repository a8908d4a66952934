package controller

import (
	"testing"

	"github.com/chronik-go/chronik/internal/config"
)

// Nodes of release ca231d9d would use the default in place of a number beyond their bounds.
func TestOlderNodesGetOnlyNumbersThatTheyObey(t *testing.T) {
	const generous = "20971520"
	for upgraded, want := range map[bool]string{false: "16777216", true: generous} {
		fc := newFakeCluster(t, testImage(3), 1, func(c *Config) { c.WideBounds = func() bool { return upgraded } })
		for _, r := range fc.ctl(1).CreateTopics(testContext(t), []NewTopic{
			{Name: "created", Partitions: 1, ReplicationFactor: 1, Configs: map[string]string{"max.message.bytes": generous}},
			{Name: "altered", Partitions: 1, ReplicationFactor: 1},
		}, false) {
			wantErr(t, "creating", r.Err, nil)
		}
		for _, r := range fc.ctl(1).AlterConfigs(testContext(t), []ConfigChange{
			{Resource: Resource{ResourceTopic, "altered"}, Ops: []config.Op{set("max.message.bytes", generous)}},
			{Resource: Resource{ResourceBroker, ""}, Ops: []config.Op{set("message.max.bytes", generous)}},
		}, false) {
			wantErr(t, "altering", r.Err, nil)
		}
		img := fc.nodes[0].machine.Image()
		got := [3]string{img.Topics.At("created").Configs["max.message.bytes"],
			img.Topics.At("altered").Configs["max.message.bytes"], img.BrokerConfigs[-1]["message.max.bytes"]}
		if got != [3]string{want, want, want} {
			t.Errorf("all nodes are upgraded: %v; the cluster stores %q", upgraded, got)
		}
	}
}
