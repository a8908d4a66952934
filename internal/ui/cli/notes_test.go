package cli

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node/nodetest"
)

func TestStatusNamesTheHolderOfALimitToThoseWhoMayDescribeTheCluster(t *testing.T) {
	addr := unused(t)
	single(t, func(c *config.Node) {
		c.KafkaAddr = "sasl_plaintext://" + addr
		c.BootstrapUserFile = savedSecret(t, "admin:sesame")
		c.Kafka[config.AuthorizerMode] = config.AuthorizerEnforce
		c.Limits.MaxConnectionsPerAddr = 12
	})
	logInAs(t, "admin", "sesame")
	must(t, "secret", "user", "create", "ann", "--from", "-")
	nodetest.ExhaustConnections(t, addr, kgo.ClientID("leaky"), kgo.SASL(scram.Auth{User: "admin", Pass: "sesame"}.AsSha256Mechanism()))

	answers(t, "cluster status", 0, `client "leaky" of user "admin" at 127.0.0.1`)
	answers(t, "cluster status -o json", 0, `client \"leaky\" of user \"admin\" at 127.0.0.1`)

	logInAs(t, "ann", "secret")
	_, out, errs := chronik(t, "", "cluster", "status")
	if all := out + errs; strings.Contains(all, "leaky") {
		t.Errorf("without the permission:\n%s", all)
	}
}
