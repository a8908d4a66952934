package console

import (
	"net/http"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/auth/certs/certstest"
	"github.com/chronik-go/chronik/internal/auth/tokens/tokenstest"
	"github.com/chronik-go/chronik/internal/config"
)

// A token opens the console only if it alone opens a listener, or with --console-access.
func TestTokensOpenNoMoreThanListeners(t *testing.T) {
	ca, p := certstest.New(t, "ca"), tokenstest.New(t)
	token := "Bearer " + p.Token(tokenstest.Claims("billing", time.Now(), time.Hour))
	const both = "sasl_ssl://127.0.0.1:0?client-auth=required"
	for _, c := range []struct {
		listeners, access, mechanisms string
		want                          int
	}{
		{"sasl_ssl://127.0.0.1:0", "", "", http.StatusOK},
		{both, "", "", http.StatusForbidden},
		{both + ",sasl_plaintext://127.0.0.1:0", "", "", http.StatusForbidden},
		{both + ",sasl_plaintext://127.0.0.1:0", "", "OAUTHBEARER", http.StatusOK},
		{"ssl://127.0.0.1:0", "", "", http.StatusForbidden},
		{"ssl://127.0.0.1:0", config.ForUsers, "", http.StatusOK},
	} {
		s := serve(t, func(n *config.Node) {
			n.CertsDir, n.KafkaAddr, n.ConsoleAccess = ca.Dir(1), c.listeners, c.access
			n.Kafka = map[string]string{config.OAuthKeys: p.File(),
				config.OAuthIssuer: tokenstest.Issuer, config.OAuthAudience: tokenstest.Audience}
			if c.mechanisms != "" {
				n.Kafka[config.SASLMechanisms] = c.mechanisms
			}
		})
		s.addr = "https://" + s.node.AdminAddr()
		s.client.Transport = &http.Transport{TLSClientConfig: ca.ClientConfig("", 0)}
		if status, _ := s.ask("GET", "/topics", nil, "Authorization", token); status != c.want {
			t.Errorf("%+v: status %d", c, status)
		}
	}
}
