package kafkatools

import (
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node/nodetest"
)

func TestTheProducerWorksIfAPlaceholderSetsTheTopicsLimit(t *testing.T) {
	const file = "config.providers=env\n" +
		"config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider\n" +
		"message.max.bytes=${env:LIMIT}\n"
	nodes := nodetest.Start(t, 1, nil, func(n *config.Node) {
		read := func(string) ([]byte, error) { return []byte(file), nil }
		environ := []string{"CHRONIK_CONFIG=server.properties", "LIMIT=4000000"}
		if _, err := config.Load(n, pflag.NewFlagSet("", pflag.ContinueOnError), environ, read); err != nil {
			t.Fatal(err)
		}
	})

	follow(t, nodes[0].KafkaAddr(), []step{
		{"kafka-topics --create --topic t --partitions 1", 0, ""},
		{produce + "<" + strings.Repeat("x", 2000), 0, ""},
	})
}
