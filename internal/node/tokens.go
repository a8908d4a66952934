package node

import (
	"time"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/tokens"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/config"
)

// readTokenKeys creates the verifier of OAUTHBEARER tokens, if an identity provider is configured. It reads the
// signing keys now if they are in a file. Keys on a server are fetched later, by openTokens.
func (n *Node) readTokenKeys() (err error) {
	if !n.cfg.TakesTokens() {
		return nil
	}
	l := config.Layers{Static: n.cfg.Static()}
	flags := n.cfg.OIDC

	// A main issuer that has only Kafka's own configs accepts unverified addresses, as it does in Kafka.
	hasFlags := flags != config.OIDC{ServiceIssuers: flags.ServiceIssuers}

	n.tokens, err = tokens.Open(tokens.Config{
		Issuer:          l.BrokerValue(config.OAuthIssuer),
		URL:             l.BrokerValue(config.OAuthKeys),
		Roots:           n.providerRoots,
		Audience:        config.SplitList(l.BrokerValue(config.OAuthAudience)),
		ShownAudience:   n.cfg.Placeholders()[config.OAuthAudience],
		Clients:         flags.Clients(),
		AdmitLogins:     n.AdmitLogins,
		LoginsNeedACLs:  !flags.WithoutACLs,
		UserClaim:       l.BrokerValue(config.OAuthUserClaim),
		SubjectFallback: flags.UserClaim != "",
		IsSuper:         n.mayBeSuper,
		VerifiedEmail:   hasFlags,
		GroupsClaim:     flags.GroupsClaim,
		GroupRules:      n.groupRules,
		Services:        flags.Services(),
		Skew:            time.Duration(l.BrokerNumber(config.OAuthSkew)) * time.Second,
		Refresh:         config.Milliseconds(l.BrokerNumber(config.OAuthRefresh)),
		Backoff:         config.Milliseconds(l.BrokerNumber(config.OAuthBackoff)),
		MaxBackoff:      config.Milliseconds(l.BrokerNumber(config.OAuthMaxBackoff)),
		Logger:          n.log,
	})
	return err
}

// mayBeSuper reports whether a user is a super user. Until the node has its metadata, anybody may be one.
func (n *Node) mayBeSuper(user auth.Principal) bool {
	core := n.core.Load()
	return core == nil || core.broker.Guard().Super(user.Alone())
}

// openTokens restores the issuers' keys from the data directory, and keeps them up to date.
func (n *Node) openTokens() error {
	m := metrics{reg: n.reg, subsystem: "oauth"}
	m.gauge("issuers_without_keys", "Token issuers of which this node has no signing keys (JWKS), so that it rejects their tokens.",
		func() float64 { return n.countIssuers(lacksKeys) })
	m.gauge("issuers_failing", "Token issuers whose signing keys (JWKS) this node could not refresh at its last attempt.",
		func() float64 { return n.countIssuers(func(k adminapi.SigningKeys) bool { return k.Failing }) })
	if n.tokens == nil {
		return nil
	}

	maxAge := config.Layers{Static: n.cfg.Kafka}.BrokerNumber(config.OAuthCacheAge)
	n.tokens.KeepKeys(n.fs, n.cfg.DataDir, config.Milliseconds(maxAge))
	n.wg.Go(func() { n.tokens.Run(n.ctx) })
	return nil
}

// signingKeys describes the keys of each issuer.
func (n *Node) signingKeys() (all []adminapi.SigningKeys) {
	if n.tokens == nil {
		return nil
	}
	for _, status := range n.tokens.Keys() {
		all = append(all, adminapi.SigningKeys(status))
	}
	return all
}

func lacksKeys(k adminapi.SigningKeys) bool { return k.Keys == 0 }

func (n *Node) countIssuers(matches func(adminapi.SigningKeys) bool) (count float64) {
	for _, keys := range n.signingKeys() {
		count += truth(matches(keys))
	}
	return count
}

// missingTokenKeys returns a line for the health checks while the node lacks the keys of an issuer, or "". With only
// Kafka's own configs there is no such line, because older probes may compare the whole response.
func (n *Node) missingTokenKeys() string {
	hasFlags := n.cfg.OIDC.Issuer != "" || n.cfg.OIDC.ServiceIssuers != ""
	if !hasFlags || n.countIssuers(lacksKeys) == 0 {
		return ""
	}
	return "this node rejects all tokens of an issuer, because it has no signing keys of the identity provider: check the --oidc flags and the log\n"
}
