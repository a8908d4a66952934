package broker

import (
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/oauth"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/tokens"
	"github.com/chronik-go/chronik/internal/auth/tokens/tokenstest"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/config"
)

// withTokens makes a node take the tokens of a provider.
func withTokens(t *testing.T, p *tokenstest.Provider) func(int32, *Config) {
	t.Helper()
	cfg := p.Config()
	cfg.URL = p.File()
	v, err := tokens.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return func(_ int32, c *Config) { c.Tokens = v.Check }
}

func TestClientsLogInByToken(t *testing.T) {
	p := tokenstest.New(t)
	var log lockedBuffer
	f := newFleet(t, 1, withTokens(t, p), func(_ int32, c *Config) { c.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
	f.topic("t", 1)
	f.set(config.SASLMechanisms, auth.OAuthBearer)
	f.set(config.AuthorizerMode, config.AuthorizerEnforce)
	f.allow("billing", auth.Write, auth.Topic, "t")
	produce := func(a oauth.Auth) error {
		c := f.nodes[1].saslClient(t, a.AsMechanism())
		return c.ProduceSync(bounded(t), &kgo.Record{Topic: "t", Value: []byte("x")}).FirstErr()
	}
	good := p.Token(tokenstest.Claims("billing", time.Now(), time.Hour))
	if err := produce(oauth.Auth{Token: good, Extensions: map[string]string{"traceId": "1"}}); err != nil {
		t.Errorf("a good token: %v", err)
	}
	if err := produce(oauth.Auth{Token: good, Zid: "billing"}); err != nil {
		t.Errorf("as oneself: %v", err)
	}
	if err := produce(oauth.Auth{Token: p.Token(tokenstest.Claims("mallory", time.Now(), time.Hour))}); !errors.Is(err, kerr.TopicAuthorizationFailed) {
		t.Errorf("somebody without permission: %v", err)
	}
	expired := p.Token(tokenstest.Claims("billing", time.Now().Add(-time.Hour), time.Minute))
	for what, a := range map[string]oauth.Auth{
		"sasl.oauthbearer.expected.issuer": {Token: foreignToken(p)}, "it expired at": {Token: expired},
		`that of the user \"billing\"`: {Token: good, Zid: "root"},
	} {
		if err := f.nodes[1].saslClient(t, a.AsMechanism()).Ping(bounded(t)); err == nil ||
			strings.Contains(err.Error(), "issuer") || strings.Contains(err.Error(), "billing") {
			t.Errorf("%s: %v", what, err)
		}
		if !strings.Contains(log.String(), what) {
			t.Errorf("the log does not say %q: %s", what, log.String())
		}
	}
	if strings.Contains(log.String(), good) || strings.Contains(log.String(), expired) {
		t.Error("a token is in the log")
	}
}

func foreignToken(p *tokenstest.Provider) string {
	claims := tokenstest.Claims("billing", time.Now(), time.Hour)
	claims["iss"] = "https://other.example.com"
	return p.Token(claims)
}

// bearer sends a token, and returns the answer.
func (c *client) bearer(token string) *kmsg.SASLAuthenticateResponse {
	c.t.Helper()
	return c.token(2, "n,,\x01auth=Bearer "+token+"\x01\x01")
}

// A refused client is told so in two steps (RFC 7628), and nothing about the reason.
func TestABadTokenIsAnsweredInTwoSteps(t *testing.T) {
	p := tokenstest.New(t)
	f := newFleet(t, 1, withTokens(t, p))
	f.set(config.SASLMechanisms, auth.OAuthBearer)
	for _, token := range []string{"guess", foreignToken(p)} {
		c := f.nodes[1].dial(t, "sasl")
		if resp := c.handshake(1, auth.OAuthBearer); resp.ErrorCode != 0 || !slices.Equal(resp.SupportedMechanisms, []string{auth.OAuthBearer}) {
			t.Fatalf("%+v", resp)
		}
		if resp := c.bearer(token); resp.ErrorCode != 0 || string(resp.SASLAuthBytes) != `{"status":"invalid_token"}` || resp.SessionLifetimeMillis != 0 {
			t.Errorf("%+v", resp)
		}
		if resp := c.token(2, "\x01"); resp.ErrorCode != kerr.SaslAuthenticationFailed.Code || len(resp.SASLAuthBytes) != 0 {
			t.Errorf("%+v", resp)
		}
		c.closed()
	}
	// A good token after a bad one is too late, and what is no message of the mechanism is refused
	// at once.
	c := f.nodes[1].dial(t, "sasl")
	c.handshake(1, auth.OAuthBearer)
	c.bearer("guess")
	if resp := c.bearer(p.Token(tokenstest.Claims("billing", time.Now(), time.Hour))); resp.ErrorCode != kerr.SaslAuthenticationFailed.Code {
		t.Errorf("%+v", resp)
	}
	c.closed()
	c = f.nodes[1].dial(t, "sasl")
	c.handshake(1, auth.OAuthBearer)
	if resp := c.token(2, "\x01"); resp.ErrorCode != kerr.SaslAuthenticationFailed.Code {
		t.Errorf("%+v", resp)
	}
	c.closed()
}

func TestASessionEndsWithItsToken(t *testing.T) {
	start := time.Unix(1_700_000_000, 0)
	now := clock.NewSim(start)
	p := tokenstest.New(t)
	f := newFleet(t, 1, withTokens(t, p), func(_ int32, c *Config) { c.Clock = now })
	f.set(config.SASLMechanisms, auth.OAuthBearer)
	login := func(c *client, user string, valid time.Duration) *kmsg.SASLAuthenticateResponse {
		t.Helper()
		if resp := c.handshake(1, auth.OAuthBearer); resp.ErrorCode != 0 {
			t.Fatalf("%+v", resp)
		}
		return c.bearer(p.Token(tokenstest.Claims(user, now.Now(), valid)))
	}
	for _, x := range []struct {
		reauth string
		valid  time.Duration
		want   int64
	}{{"0", 5 * time.Minute, 300_000}, {"60000", 5 * time.Minute, 60_000}, {"600000", 5 * time.Minute, 300_000}, {"0", 2 * time.Second, 30_000}} {
		f.set(config.MaxReauthenticated, x.reauth)
		if resp := login(f.nodes[1].dial(t, "sasl"), "billing", x.valid); resp.SessionLifetimeMillis != x.want {
			t.Errorf("%+v: %d ms", x, resp.SessionLifetimeMillis)
		}
	}
	f.set(config.MaxReauthenticated, "0")
	c := f.nodes[1].dial(t, "sasl")
	login(c, "billing", time.Minute)
	f.addUser("another", "x") // the users of tokens are not among those of the cluster, and are not taken for deleted
	for range 3 {
		now.Advance(50 * time.Second)
		if resp := login(c, "billing", time.Minute); resp.ErrorCode != 0 || resp.SessionLifetimeMillis != 60_000 {
			t.Fatalf("again: %+v", resp)
		}
		if resp := ask[*kmsg.MetadataResponse](c, 12, kmsg.NewPtrMetadataRequest()); resp.ClusterID == nil {
			t.Errorf("%+v", resp)
		}
	}
	now.Advance(time.Minute)
	c.send(12, kmsg.NewPtrMetadataRequest())
	c.closed()
}

// Without a provider nobody is offered the mechanism, and without TLS only if the operator names
// it.
func TestWhereTokensAreOffered(t *testing.T) {
	with, without := newFleet(t, 1, withTokens(t, tokenstest.New(t))), newFleet(t, 1)
	for _, x := range []struct {
		f        *fleet
		set      string
		protocol config.Protocol
		want     bool
	}{
		{with, "", config.SASLSSL, true}, {with, "", config.SASLPlaintext, false}, {with, "PLAIN,OAUTHBEARER", config.SASLPlaintext, true},
		{with, "PLAIN", config.SASLSSL, false}, {without, "", config.SASLSSL, false}, {without, "OAUTHBEARER", config.SASLSSL, false},
	} {
		if x.set != "" {
			x.f.set(config.SASLMechanisms, x.set)
		}
		if got := x.f.nodes[1].b.guard.Mechanisms(x.protocol); slices.Contains(got, auth.OAuthBearer) != x.want {
			t.Errorf("set to %q, %s: %v", x.set, x.protocol, got)
		}
	}
}
