package node

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/oauth"

	"github.com/chronik-go/chronik/internal/auth/certs/certstest"
	"github.com/chronik-go/chronik/internal/auth/tokens/tokenstest"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// Two of three nodes start after an outage. The clients log in at node 1, whose clock is correct.
func TestAPeersSlowClockDoesNotDecideOnTokens(t *testing.T) {
	long.Test(t)
	t.Parallel()
	ca, p := certstest.New(t, "ca"), tokenstest.New(t)
	nodes := newTestCluster(t, 3, func(c *config.Node) {
		c.CertsDir, c.KafkaAddr = ca.Dir(c.ID()), "sasl_ssl://"+c.KafkaAddr
		c.Kafka = map[string]string{config.OAuthKeys: p.File(), config.OAuthIssuer: tokenstest.Issuer, config.OAuthAudience: tokenstest.Audience}
	})
	slow := &settableClock{}
	nodes[1].clock = slow
	startAll(nodes)
	for _, n := range nodes {
		n.stop()
	}
	slow.jump(-5 * time.Minute)
	startAll(nodes[:2])
	login := func(issued time.Time) error {
		token := oauth.Auth{Token: p.Token(tokenstest.Claims("billing", issued, time.Hour))}
		c := client(t, nodes[:1], kgo.DialTLSConfig(ca.ClientConfig("", 0)), kgo.SASL(token.AsMechanism()), kgo.RequestRetries(0))
		return c.Ping(testContext(t))
	}
	if err := login(time.Now()); err != nil {
		t.Errorf("a new token is rejected: %v", err)
	}
	if login(time.Now().Add(-63*time.Minute)) == nil {
		t.Error("a token is accepted three minutes after its expiry")
	}
}
