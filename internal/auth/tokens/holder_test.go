package tokens_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/tokens"
	"github.com/chronik-go/chronik/internal/auth/tokens/tokenstest"
	"github.com/chronik-go/chronik/internal/config"
)

// withLogins returns the configuration of a node with single sign-on, whose client web is also an audience.
func withLogins(p *tokenstest.Provider) tokens.Config {
	cfg := p.Config()
	cfg.Audience = []string{tokenstest.Audience, "web"}
	cfg.Clients = []string{"web", "cli"}
	cfg.AdmitLogins = func() error { return nil }
	cfg.LoginsNeedACLs = true
	cfg.GroupsClaim = "groups"
	return cfg
}

// expectOutcome checks a token of the subject s with further claims. want is a part of its error or its description.
func expectOutcome(t *testing.T, v *tokens.Verifier, signer *tokenstest.Provider, further, want string) {
	t.Helper()
	claims := tokenstest.Claims("s", now, time.Minute)
	if err := json.Unmarshal([]byte("{"+further+"}"), &claims); err != nil {
		t.Fatal(err)
	}

	token, err := v.Check(t.Context(), signer.Token(claims), now)
	got := fmt.Sprint(err)
	if err == nil {
		got = fmt.Sprintf("%s %s login=%t", token.Principal, token.Groups, token.NeedsACLs)
	}
	if !strings.Contains(got, want) {
		t.Errorf("%s: got %s, want %s", further, got, want)
	}
}

func TestATokenForOurClientIsAPersonsUnlessItShowsOtherwise(t *testing.T) {
	p := tokenstest.New(t)
	v := running(t, withLogins(p))
	for claims, login := range map[string]bool{
		`"aud":"web"`:                                     true,
		`"aud":"web","azp":"cli"`:                         true,
		`"aud":["kafka","cli"]`:                           true,
		`"aud":"kafka","azp":"cli"`:                       true,
		`"aud":"web","oid":"s"`:                           true,
		`"aud":"web","azp":"web","oid":"s","scp":"a"`:     true,
		`"aud":[],"token_use":"access","client_id":"web"`: true,
		`"aud":"kafka"`:                                   false,
		`"aud":"web","azp":"job"`:                         false,
		`"aud":"web","appid":"job"`:                       false,
		`"aud":"web","cid":"job"`:                         false,
		`"aud":"web","client_id":"job"`:                   false,
		`"aud":"web","cid":"web","sub":"web"`:             false,
		`"aud":"web","azp":"web","idtyp":"app"`:           false,
		`"aud":"web","azp":"web","oid":"s"`:               false,
		`"aud":"web","gty":"client-credentials"`:          false,
		`"aud":"web","azp":"web","clientHost":"::1"`:      false,
	} {
		expectOutcome(t, v, p, claims, fmt.Sprint("login=", login))
	}
}

func TestOnlyServicesMayLackTheUserAndGroupsClaims(t *testing.T) {
	p := tokenstest.New(t)
	cfg := withLogins(p)
	cfg.UserClaim = "email"
	expectOutcome(t, running(t, cfg), p, ``, `its claim "email"`)

	cfg.SubjectFallback = true
	v := running(t, cfg)
	for claims, want := range map[string]string{
		``:                                      "User:s []",
		`"email":"a@b"`:                         "User:a@b [~Group:*]",
		`"email":"a@b","clientHost":"h"`:        "User:a@b []",
		`"email":7`:                             `its claim "email"`,
		`"aud":"web"`:                           `its claim "email"`,
		`"azp":"wiki","sid":"1"`:                `its claim "email"`,
		`"cid":"wiki","uid":"1"`:                `its claim "email"`,
		`"aud":"web","email":"a@b"`:             "User:a@b [~Group:*]",
		`"azp":"wiki","sid":"1","email":"a@b"`:  "User:a@b [~Group:*]",
		`"aud":"web","email":"a@b","groups":[]`: "User:a@b []",
	} {
		expectOutcome(t, v, p, claims, want)
	}
}

func TestOtherClaimsGiveDenyOnlyGroups(t *testing.T) {
	p := tokenstest.New(t)
	cfg := withLogins(p)
	rules := &tokens.GroupRules{Claim: "new", Previous: []string{"old"}, Denied: auth.GroupsOf("b")}
	cfg.GroupRules = func() *tokens.GroupRules { return rules }
	v := running(t, cfg)

	const referred = `"new":"a","hasgroups":true`
	expectOutcome(t, v, p, `"new":"a","old":["a","b"],"groups":"c"`, "[Group:a ~Group:b ~Group:c]")
	expectOutcome(t, v, p, `"new":"a","old":{}`, "[Group:a]")
	expectOutcome(t, v, p, referred, "denials still apply")

	rules = &tokens.GroupRules{Claim: "new", Previous: []string{"old"}}
	expectOutcome(t, v, p, referred, "[Group:a]")
}

func TestNoIssuerNamesAnothersUsersOrGroups(t *testing.T) {
	main := tokenstest.New(t)
	first := tokenstest.New(t)
	second := tokenstest.New(t)
	cfg := withLogins(main)
	cfg.Services = []config.ServiceIssuer{
		{Issuer: "1", Prefix: "one:", Audience: []string{"a", "web"}, UserClaim: "sub", GroupsClaim: "roles", KeysURL: first.File()},
		{Issuer: "2", Prefix: "two:", Audience: []string{"b"}, UserClaim: "name", KeysURL: second.File()},
	}
	rules := &tokens.GroupRules{Denied: auth.GroupsOf("one:g")}
	cfg.GroupRules = func() *tokens.GroupRules { return rules }
	v := running(t, cfg)

	for _, c := range []struct {
		signer       *tokenstest.Provider
		claims, want string
	}{
		{first, `"iss":"1","aud":"a","roles":["g",""],"groups":"admins"`, "User:one:s [Group:one:g] login=false"},
		{second, `"iss":"2","aud":"b","name":"one:s","groups":"admins"`, "User:two:one:s []"},
		{second, `"iss":"2","aud":"b"`, `its claim "name"`},
		{first, `"iss":"2","aud":"b","name":"s"`, "signature is wrong"},
		{first, ``, "signature is wrong"},
		{main, `"iss":"1","aud":"a"`, "signature is wrong"},
		{first, `"iss":"3"`, "neither the main issuer"},
		{first, `"iss":"1","aud":["b","kafka"]`, "the audience in"},
		{first, `"iss":"1","aud":"a"`, "denial of Group:one:g could be missed"},
		{first, `"iss":"1","aud":"web"`, "is a person's"},
		{first, `"iss":"1","aud":"a","oid":"o","scp":"x"`, "is a person's"},
		{first, `"iss":"1","aud":"web","roles":[],"kubernetes.io":{}`, "User:one:s []"},
		{main, `"sub":"one:s"`, "begins with the prefix"},
		{main, `"groups":["one:g","one"]`, "User:s [Group:one ~Group:one:g]"},
	} {
		expectOutcome(t, v, c.signer, c.claims, c.want)
	}
}

func TestKeysAreRequestedWithTheCurrentBearerToken(t *testing.T) {
	p := tokenstest.New(t)
	p.Answer(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") == "Bearer new" {
			_, _ = w.Write(p.Document())
		}
	})
	file := filepath.Join(t.TempDir(), "token")
	write := func(token string) {
		if err := os.WriteFile(file, []byte(token), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	write("old")
	cfg := p.Config()
	cfg.Issuer = ""
	cfg.Services = []config.ServiceIssuer{{Issuer: p.URL(), Prefix: "k:", Audience: cfg.Audience, UserClaim: "sub", CAFile: p.CAFile(), TokenFile: file}}
	v := running(t, cfg)
	claims := fmt.Sprintf(`"iss":%q`, p.URL())
	expectOutcome(t, v, p, claims, "could not be loaded")

	write("new\n")
	expectOutcome(t, v, p, claims, "User:k:s")
}
