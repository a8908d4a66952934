package cli

import (
	"io"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/auth/tokens/tokenstest"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node"
	"github.com/chronik-go/chronik/internal/node/nodetest"
	"github.com/chronik-go/chronik/internal/testutil/poll"
	"github.com/chronik-go/chronik/internal/ui/console"
)

func TestTheStartupProbeFailsOnlyBesideTheNodeWithAMistypedIssuer(t *testing.T) {
	provider := tokenstest.New(t)
	nodes := nodetest.Start(t, 3, func(n *node.Node) node.Console { return console.New(n) }, func(c *config.Node) {
		c.OIDC = config.OIDC{Issuer: provider.URL(), ClientID: "web", CAFile: provider.CAFile()}
		c.Kafka = map[string]string{config.OAuthAudience: tokenstest.Audience}
		if c.NodeID == 3 {
			c.OIDC.Issuer += "/mistyped"
		}
	})
	probe := func(node string) (code int, output string) {
		t.Setenv("CHRONIK_NODE_ID", node)
		var errs strings.Builder
		code = Execute([]string{"cluster", "restart-ready", "--brokers", nodes[0].KafkaAddr()}, strings.NewReader(""), io.Discard, &errs)
		return code, errs.String()
	}

	poll.Until(t, bound, "the probe passes beside a node with keys", func() bool {
		code, _ := probe("1")
		return code == 0
	})
	poll.Until(t, bound, "the probe fails beside the node without keys", func() bool {
		code, output := probe("3")
		return code == 1 && strings.Contains(output, "no longer trusts "+provider.URL())
	})
}
