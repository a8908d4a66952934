package config

import (
	"strings"
	"testing"
)

// Tokens are accepted of one issuer and for some audiences only, so OAUTHBEARER can't be set up
// without them.
func TestOAuthIsSetUpWhole(t *testing.T) {
	const url, issuer, audience = OAuthKeys + "=https://login.example.com/keys", OAuthIssuer + "=https://login.example.com", OAuthAudience + "=kafka"
	for _, c := range []struct {
		settings []string
		want     string // "" if nothing is wrong
	}{
		{[]string{url, issuer, audience}, ""},
		{[]string{url, issuer, audience, SASLMechanisms + "=PLAIN,OAUTHBEARER"}, ""},
		{[]string{OAuthKeys + "=file:///keys.json", issuer, audience}, ""},
		{[]string{url}, "OAUTHBEARER needs sasl.oauthbearer.expected.issuer and sasl.oauthbearer.expected.audience"},
		{[]string{url, issuer, OAuthAudience + "="}, "OAUTHBEARER needs sasl.oauthbearer.expected.audience"},
		{[]string{issuer, audience}, "OAUTHBEARER needs sasl.oauthbearer.jwks.endpoint.url"},
		{[]string{SASLMechanisms + "=OAUTHBEARER"}, "OAUTHBEARER needs sasl.oauthbearer.jwks.endpoint.url and"},
		{[]string{OAuthKeys + "=http://login.example.com/keys", issuer, audience}, "must be an address such as https://"},
		{[]string{OAuthKeys + "=file://keys.json", issuer, audience}, "must be an address such as https://"},
		{[]string{url, issuer, audience, OAuthUserClaim + "="}, "must be the name of a claim"},
		{[]string{url, issuer, audience, OAuthSkew + "=86400"}, ""},
	} {
		n := Default()
		for _, s := range c.settings {
			name, value, _ := strings.Cut(s, "=")
			n.SetKafka(name, value)
		}
		if err := n.Validate(); (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q: %v; want %q", c.settings, err, c.want)
		}
	}
}
