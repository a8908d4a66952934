package node

import (
	"fmt"
	"time"

	"github.com/chronik-go/chronik/internal/auth/tokens"
	"github.com/chronik-go/chronik/internal/config"
)

// readTokenKeys creates the verifier of OAUTHBEARER tokens, if an identity provider is configured. It reads the
// signing keys now if they are in a file. Keys on a server are fetched later, by openTokens.
func (n *Node) readTokenKeys() (err error) {
	if !n.cfg.TakesTokens() {
		return nil
	}
	l := config.Layers{Static: n.cfg.Static()}
	n.tokens, err = tokens.Open(tokens.Config{
		URL: l.BrokerValue(config.OAuthKeys), Issuer: l.BrokerValue(config.OAuthIssuer), Audience: config.SplitList(l.BrokerValue(config.OAuthAudience)),
		UserClaim: l.BrokerValue(config.OAuthUserClaim), Skew: time.Duration(l.BrokerNumber(config.OAuthSkew)) * time.Second,
		Refresh: config.Milliseconds(l.BrokerNumber(config.OAuthRefresh)),
		Backoff: config.Milliseconds(l.BrokerNumber(config.OAuthBackoff)), MaxBackoff: config.Milliseconds(l.BrokerNumber(config.OAuthMaxBackoff)),
		Clients: n.cfg.OIDC.Clients(), AdmitLogins: n.AdmitLogins, LoginsNeedACLs: !n.cfg.OIDC.WithoutACLs, Roots: n.providerRoots,
		GroupsClaim: n.cfg.OIDC.GroupsClaim, AgreedClaim: n.agreedClaim, Logger: n.log,
		// Kafka's own configs accept unverified addresses, as they do in Kafka.
		VerifiedEmail: n.cfg.OIDC != config.Default().OIDC,
	})
	if err != nil {
		return fmt.Errorf("%s: %w", config.OAuthKeys, err)
	}
	return nil
}

// openTokens keeps the identity provider's keys up to date.
func (n *Node) openTokens() error {
	if n.tokens != nil {
		n.wg.Go(func() { n.tokens.Run(n.ctx) })
	}
	return nil
}

// missingTokenKeys returns a line for the health checks while the node has no keys of its --oidc-issuer, or "".
func (n *Node) missingTokenKeys() string {
	if n.cfg.OIDC.Issuer == "" || n.tokens == nil || n.tokens.HasKeys() {
		return ""
	}
	return "this node rejects all tokens, because it has no signing keys of the identity provider: check --oidc-issuer and the log\n"
}
