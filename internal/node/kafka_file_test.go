package node

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/oauth"

	"github.com/chronik-go/chronik/internal/auth/tokens/tokenstest"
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
	const alone = "zookeeper.connect=localhost:2181\noffsets.topic.replication.factor=1"
	for file, want := range map[string]bool{alone: true, "num.partitions=2": false} {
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

func TestABrokerShowsPlaceholdersAndItsTopicsTheValuesInForce(t *testing.T) {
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
	shown := map[string]any{"the new topic": created.Topics[0].Configs}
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
		shown[name] = described.Resources
	}

	for name, response := range shown {
		raw, _ := json.Marshal(response)
		text := string(raw)
		hasValue := strings.Contains(text, `"7349"`) || strings.Contains(text, `"26456400000"`)
		isBroker := name == "1"
		if strings.Contains(text, `"${env:N}"`) != isBroker || hasValue == isBroker {
			t.Errorf("for %s, a client sees %s", name, text)
		}
	}
	if hours := n.core.Load().configs.topic("t").Segment.RetentionAge.Hours(); hours != 7349 || n.cfg.Rack != "zone-a" {
		t.Errorf("the retention is %v hours, and the rack %q", hours, n.cfg.Rack)
	}
}

func TestTheLogOfARefusedTokenShowsNoResolvedValue(t *testing.T) {
	t.Parallel()
	p := tokenstest.New(t)
	file := `config.providers=env
config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
sasl.oauthbearer.expected.audience=${env:AUDIENCE}
` + config.OAuthKeys + "=" + p.File() + "\n" + config.OAuthIssuer + "=" + tokenstest.Issuer
	n := newTestNode(t, 1, fromProperties(t, file, "AUDIENCE=hunter2"), func(c *config.Node) {
		c.KafkaAddr = "sasl_plaintext://127.0.0.1:0"
		c.Kafka[config.SASLMechanisms] = config.OAuthBearer
	})
	n.start()

	token := p.Token(tokenstest.Claims("billing", time.Now(), time.Hour))
	c := client(t, []*testNode{n}, kgo.SASL(oauth.Auth{Token: token}.AsMechanism()), kgo.RequestRetries(0))
	if c.Ping(testContext(t)) == nil {
		t.Fatal("a token for another audience is accepted")
	}
	for line := range strings.Lines(n.log.String()) {
		if strings.Contains(line, "hunter2") {
			t.Errorf("the log has %s", line)
		}
	}
}
