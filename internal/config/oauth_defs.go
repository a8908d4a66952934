package config

import (
	"math"
	"net/url"
	"path"
	"slices"
	"strings"
)

// Broker configs of the mechanism OAUTHBEARER. A node reads them when it starts.
const (
	OAuthKeys       = "sasl.oauthbearer.jwks.endpoint.url"
	OAuthIssuer     = "sasl.oauthbearer.expected.issuer"
	OAuthAudience   = "sasl.oauthbearer.expected.audience"
	OAuthUserClaim  = "sasl.oauthbearer.sub.claim.name"
	OAuthSkew       = "sasl.oauthbearer.clock.skew.seconds"
	OAuthRefresh    = "sasl.oauthbearer.jwks.endpoint.refresh.ms"
	OAuthBackoff    = "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms"
	OAuthMaxBackoff = "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms"
)

// OAuthBearer is the SASL name of the mechanism.
const OAuthBearer = "OAUTHBEARER"

// oauthDefs returns these configs.
func oauthDefs() []*Def {
	return []*Def{
		{Name: OAuthKeys, Type: String, NullDefault: true, ReadOnly: true, check: keysAddress,
			Doc: "Where the public keys of the identity provider are (JWKS): https://host/path or file:///path. With it, " + OAuthIssuer + " and " + OAuthAudience + ", clients can log in by " + OAuthBearer + "."},
		{Name: OAuthIssuer, Type: String, NullDefault: true, ReadOnly: true,
			Doc: "The issuer that a token must name in its claim iss."},
		{Name: OAuthAudience, Type: List, ReadOnly: true,
			Doc: "The accepted audiences of a token: one of them must be in its claim aud, or be the client_id of an access token of Amazon Cognito, which has no aud."},
		{Name: OAuthUserClaim, Type: String, Default: "sub", ReadOnly: true, check: claim,
			Doc: "The claim of a token that has the user's name."},
		{Name: OAuthSkew, Type: Int, Default: "30", Min: 0, Max: 300, ReadOnly: true,
			Doc: "How far the clocks of the node and of the identity provider may differ, in seconds."},
		{Name: OAuthRefresh, Type: Long, Default: "3600000", Min: 10_000, Max: math.MaxInt64, ReadOnly: true,
			Doc: "How often the identity provider's keys are loaded again, in milliseconds. They are also loaded when a token names a key that is not among them, and from a file every minute."},
		{Name: OAuthBackoff, Type: Long, Default: "100", Min: 1, Max: 3_600_000, ReadOnly: true,
			Doc: "How long the node waits before it tries again to load the identity provider's keys, in milliseconds. The time doubles with each failure."},
		{Name: OAuthMaxBackoff, Type: Long, Default: "10000", Min: 1, Max: 3_600_000, ReadOnly: true,
			Doc: "The longest time that the node waits before it tries again to load the identity provider's keys, in milliseconds."},
	}
}

var keysAddress = &rule{accepts: "an address such as https://login.example.com/keys or file:///etc/chronik/keys.json", holds: func(value string) bool {
	u, err := url.Parse(strings.TrimSpace(value))
	return err == nil && (u.Scheme == "https" && u.Host != "" || u.Scheme == "file" && u.Host == "" && path.IsAbs(u.Path))
}}

var claim = &rule{accepts: "the name of a claim", holds: func(value string) bool { return strings.TrimSpace(value) != "" }}

// oauth reports an incomplete setup of OAUTHBEARER: a token must never be accepted without a check
// of its issuer and audience.
func (v *validator) oauth() {
	l := Layers{Static: v.n.Kafka}
	var missing []string
	for _, name := range []string{OAuthKeys, OAuthIssuer, OAuthAudience} {
		if l.BrokerValue(name) == "" {
			missing = append(missing, name)
		}
	}
	wanted := l.IsSet(SASLMechanisms) && slices.Contains(SplitList(l.BrokerValue(SASLMechanisms)), OAuthBearer)
	if len(missing) > 0 && (wanted || len(missing) < 3) {
		v.bad("kafka-config", "%s needs %s", OAuthBearer, strings.Join(missing, " and "))
	}
}

// TakesTokens reports whether clients can log in by OAUTHBEARER on this node. The configuration has
// been validated.
func (n *Node) TakesTokens() bool { return strings.TrimSpace(n.Kafka[OAuthKeys]) != "" }
