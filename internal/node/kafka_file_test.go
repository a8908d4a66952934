package node

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/config"
)

// fromProperties configures a test node from a server.properties, with the given environment.
func fromProperties(t *testing.T, file string, environ ...string) func(*config.Node) {
	return func(c *config.Node) {
		read := func(string) ([]byte, error) { return []byte(file), nil }
		variables := append([]string{"CHRONIK_CONFIG=server.properties"}, environ...)
		if _, err := config.Load(c, pflag.NewFlagSet("", pflag.ContinueOnError), variables, read); err != nil {
			t.Fatal(err)
		}
	}
}

func TestTheStatusNotesABrokerThatMayLackItsPeers(t *testing.T) {
	t.Parallel()
	for file, want := range map[string]bool{"zookeeper.connect=localhost:2181": true, "num.partitions=2": false} {
		n := newTestNode(t, 1, fromProperties(t, file))
		n.start()
		if notes := n.core.Load().notes(); slices.Contains(notes, aloneNote) != want {
			t.Errorf("%s: %v", file, notes)
		}
	}
}

func TestAnAssignorsClassSelectsThatAssignor(t *testing.T) {
	t.Parallel()
	n := newTestNode(t, 1, fromProperties(t, "group.consumer.assignors=org.apache.kafka.coordinator.group.assignor.RangeAssignor"))
	n.start()
	if got := n.core.Load().groupSettings().ConsumerAssignors; !slices.Equal(got, []string{"range"}) {
		t.Errorf("the assignors are %q", got)
	}
}

func TestClientsSeePlaceholdersWhoseValuesAreInForce(t *testing.T) {
	t.Parallel()
	n := newTestNode(t, 1, fromProperties(t, `config.providers=env
config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
broker.rack=${env:ZONE}
log.retention.hours=${env:N}
max.connections.per.ip=${env:N}
group.consumer.heartbeat.interval.ms=${env:N}
`, "ZONE=zone-a", "N=7349"))
	n.start()
	c := client(t, []*testNode{n})

	create := kmsg.NewPtrCreateTopicsRequest()
	create.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: "t", NumPartitions: 1, ReplicationFactor: 1}}
	created, err := create.RequestWith(testContext(t), c)
	if err != nil {
		t.Fatal(err)
	}
	shown := []any{created.Topics[0].Configs}
	for kind, name := range map[kmsg.ConfigResourceType]string{
		kmsg.ConfigResourceTypeBroker: "1", kmsg.ConfigResourceTypeTopic: "t", kmsg.ConfigResourceTypeGroupConfig: "g",
	} {
		describe := kmsg.NewPtrDescribeConfigsRequest()
		describe.IncludeSynonyms = true
		describe.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kind, ResourceName: name}}
		described, err := describe.RequestWith(testContext(t), c)
		if err != nil {
			t.Fatal(err)
		}
		shown = append(shown, described.Resources)
	}

	for _, response := range shown {
		raw, _ := json.Marshal(response)
		text := string(raw)
		if !strings.Contains(text, `"${env:N}"`) || strings.Contains(text, `"7349"`) || strings.Contains(text, `"26456400000"`) {
			t.Errorf("a client sees %s", text)
		}
	}
	if hours := n.core.Load().configs.topic("t").Segment.RetentionAge.Hours(); hours != 7349 || n.cfg.Rack != "zone-a" {
		t.Errorf("the retention is %v hours, and the rack %q", hours, n.cfg.Rack)
	}
}
