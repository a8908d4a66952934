package tokengroups

import (
	"net/http"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/tokens/tokenstest"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node"
	"github.com/chronik-go/chronik/internal/node/nodetest"
	"github.com/chronik-go/chronik/internal/ui/console"
)

// Metrics name all topics, and the provider may know anybody. So other tokens than those of super users are not enough.
func TestSuperUsersByGroupReadMetricsAndProfiles(t *testing.T) {
	c := start(t, 1, func(cfg *config.Node) {
		cfg.TrustLocal = new(false)
		cfg.MetricsAccess = config.ForUsers
	})
	for _, p := range []struct {
		who, token string
		want       int
	}{
		{"a super user", c.token("ann", "admins"), http.StatusOK},
		{"a former super user", c.tokenUntil(time.Now().Add(-time.Second), "ann", "admins"), http.StatusUnauthorized},
		{"another user", c.token("ann", "payments"), http.StatusUnauthorized},
	} {
		for _, path := range []string{"/metrics", "/debug/pprof/"} {
			if status, _, err := c.send("GET", c.nodes[0].AdminAddr()+path, "*/*", p.token, ""); status != p.want {
				t.Errorf("%s at %s: status %d, %v", p.who, path, status, err)
			}
		}
	}
}

// A listener without TLS accepts no tokens by default.
func TestTurningTheConsoleOffAdmitsNoFurtherTokens(t *testing.T) {
	c := &cluster{provider: tokenstest.New(t), web: &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: bound}}
	for _, access := range []string{"", config.ConsoleOff} {
		for mechanism, want := range map[string]int{"": http.StatusUnauthorized, auth.OAuthBearer: http.StatusOK} {
			nodes := nodetest.Start(t, 1, func(n *node.Node) node.Console { return console.New(n) }, func(cfg *config.Node) {
				cfg.KafkaAddr = "sasl_plaintext://127.0.0.1:0"
				cfg.TrustLocal = new(false)
				cfg.ConsoleAccess = access
				cfg.Kafka = map[string]string{
					config.OAuthKeys: c.provider.File(), config.OAuthIssuer: tokenstest.Issuer, config.OAuthAudience: tokenstest.Audience,
					config.SuperUsers: "User:root",
				}
				if mechanism != "" {
					cfg.Kafka[config.SASLMechanisms] = mechanism
				}
			})
			if status, _, err := c.send("GET", nodes[0].AdminAddr()+"/debug/pprof/", "*/*", c.token("root"), ""); status != want {
				t.Errorf("--console-access %q with the mechanism %q: status %d, %v", access, mechanism, status, err)
			}
		}
	}
}
