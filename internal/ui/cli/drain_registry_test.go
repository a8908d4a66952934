package cli

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node/nodetest"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// firstReplicas returns the replicas of a topic's partition 0.
func firstReplicas(t *testing.T, topic string) []int32 {
	t.Helper()
	var described []struct {
		Partitions []struct{ Replicas []int32 }
	}
	if err := json.Unmarshal([]byte(must(t, "", "topic", "describe", topic, "-o", "json")), &described); err != nil {
		t.Fatal(err)
	}
	return described[0].Partitions[0].Replicas
}

// With a configured factor of 2, a cluster of three nodes must be able to give up one of them.
func TestAThirdReplicaOfAnInternalTopicDoesNotPreventADrain(t *testing.T) {
	for name, withRegistry := range map[string]bool{"offsets": false, "offsets and schemas": true} {
		t.Run(name, func(t *testing.T) {
			nodes := nodetest.Start(t, 3, nil, func(cfg *config.Node) {
				cfg.Registry.Addr = "127.0.0.1:0"
				cfg.Kafka = map[string]string{"offsets.topic.replication.factor": "2", "offsets.topic.num.partitions": "1"}
			})
			reach(t, nodes[0].KafkaAddr())
			chronik(t, "", "group", "describe", "any") // This creates the offsets topic.
			must(t, "", "topic", "describe", "__consumer_offsets")
			if withRegistry {
				must(t, `"long"`, "schema", "--registry", "http://"+nodes[0].RegistryAddr(), "register", "t-key", "-")
			}

			must(t, "", "cluster", "drain", "3")
		})
	}
}

// The topic is created as docs/schemas.md describes for a migration. Kafka's sample file sets the offsets' factor to 1.
func TestADrainDoesNotShrinkTheRegistryForGood(t *testing.T) {
	beside(t)
	nodes := nodetest.Start(t, 3, nil, func(cfg *config.Node) {
		cfg.Kafka = map[string]string{"offsets.topic.replication.factor": "1"}
	})
	reach(t, nodes[0].KafkaAddr())
	must(t, "", "topic", "create", "_schemas", "-p", "1", "-r", "3", "-c", "cleanup.policy=compact")
	must(t, "", "topic", "alter", "_schemas", "--set", "schema.registry=true")

	if code, _, _ := chronik(t, "", "cluster", "drain", "3"); code == 0 {
		t.Error("the drain takes a replica that the topic would never get back")
	}
}

// The tools run the controller's planner on their own description of the cluster.
func TestTheStatusKnowsThatADrainShrinksTheRegistry(t *testing.T) {
	beside(t)
	nodes := nodetest.Start(t, 3, nil, func(cfg *config.Node) { cfg.Registry.Addr = "127.0.0.1:0" })
	reach(t, nodes[0].KafkaAddr())
	must(t, `"long"`, "schema", "--registry", "http://"+nodes[0].RegistryAddr(), "register", "t-key", "-")
	poll.Until(t, bound, "_schemas is on all nodes", func() bool { return len(firstReplicas(t, "_schemas")) == 3 })
	if err := nodes[2].Close(t.Context()); err != nil {
		t.Fatal(err)
	}

	var status string
	poll.Until(t, bound, "the status misses node 3", func() bool {
		_, status, _ = chronik(t, "", "cluster", "status")
		status = strings.Join(strings.Fields(status), " ")
		return strings.Contains(status, "gone for good")
	})
	must(t, "", "cluster", "drain", "3")
	if strings.Contains(status, "No other node can take its replicas") {
		t.Errorf("the drain is accepted, but the status had said: %s", status)
	}
}
