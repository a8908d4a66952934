package tokens_test

import (
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/tokens"
	"github.com/chronik-go/chronik/internal/auth/tokens/tokenstest"
	"github.com/chronik-go/chronik/internal/config"
)

func TestARenamedServiceEscapesNoDenial(t *testing.T) {
	p := tokenstest.New(t)
	cfg := withLogins(p)
	cfg.UserClaim = "usrname"
	cfg.SubjectFallback = true
	cfg.Services = []config.ServiceIssuer{
		{Issuer: "1", Prefix: "k9s:", Audience: cfg.Audience, UserClaim: "sub", GroupsClaim: "roles", KeysURL: p.File()},
		{Issuer: "2", Prefix: "two:", Audience: cfg.Audience, UserClaim: "sub", KeysURL: p.File()},
	}
	var rules *tokens.GroupRules
	cfg.GroupRules = func() *tokens.GroupRules { return rules }
	v := running(t, cfg)

	for _, c := range []struct{ denied, claims, want string }{
		{"User:job", `"username":"job"`, "escape the denial of User:job"},
		{"User:job User:s", `"username":"job"`, "User:s []"},
		{"User:job", `"username":"job","usrname":"own"`, "escape the denial of User:job"},
		{"User:job", `"team":"job","usrname":"own"`, "User:own []"},
		{"User:ann User:kafka User:* Group:job", `"username":"job","scope":"*"`, "User:s []"},
		{"User:k9s:job", `"iss":"1","username":"job"`, "escape the denial of User:k9s:job"},
		{"User:k8s:system:s", `"iss":"1","sub":"system:s"`, "escape the denial of User:k8s:system:s"},
		{"Group:k8s:g", `"iss":"1","roles":"g"`, "escape the denial of Group:k8s:g"},
		{"User:k8s:s User:k9s:s", `"iss":"1"`, "User:k9s:s []"},
		{"User:s User:two:s Group:k8s:s", `"iss":"1"`, "User:k9s:s []"},
	} {
		var acls []auth.ACL
		for who := range strings.FieldsSeq(c.denied) {
			acls = append(acls, auth.ACL{Principal: auth.Principal(who), Permission: auth.Deny})
		}

		rules = &tokens.GroupRules{Denials: tokens.DenialsOf(slices.Values(acls))}
		expectOutcome(t, v, p, c.claims, c.want)
	}
}

// People's access tokens need no claim of their session (RFC 9068, section 2.2.1), and usually have no address.
func TestAPersonsAccessTokenGetsNoExemptionOfServices(t *testing.T) {
	p := tokenstest.New(t)
	cfg := withLogins(p)
	cfg.UserClaim = "email"
	cfg.SubjectFallback = true
	cfg.Services = []config.ServiceIssuer{{Issuer: "1", Prefix: "one:", Audience: cfg.Audience, UserClaim: "sub", KeysURL: p.File()}}
	v := running(t, cfg)

	for claims, want := range map[string]string{
		`"client_id":"wiki"`:                     `its claim "email"`,
		`"azp":"wiki","email":"a@b"`:             "User:a@b [~Group:*]",
		`"azp":"wiki","email":"a@b","groups":[]`: "User:a@b [] login=false",
		`"client_id":"s"`:                        "User:s []",
		`"client_id":"job","sub":"job@clients"`:  "User:job@clients []",
		`"iss":"1","client_id":"job"`:            "User:one:s []",
	} {
		expectOutcome(t, v, p, claims, want)
	}
}

func TestATokenWithoutTheGroupsClaimIsLogged(t *testing.T) {
	p := tokenstest.New(t)
	var log strings.Builder
	cfg := withLogins(p)
	cfg.URL = p.File()
	cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
	rules := &tokens.GroupRules{}
	cfg.GroupRules = func() *tokens.GroupRules { return rules }
	v := open(t, cfg)

	expect := func(claims string, warnings int) {
		t.Helper()
		expectOutcome(t, v, p, claims, "User:s [")
		if got := strings.Count(log.String(), "level=WARN"); got != warnings {
			t.Errorf("%s: want %d warnings in %q", claims, warnings, log.String())
		}
	}

	expect(`"aud":"web"`, 0)
	rules = &tokens.GroupRules{Denied: auth.GroupsOf("contractors")}
	expect(`"aud":"web","groups":[]`, 0)
	expect(`"roles":"contractors"`, 1)
	expect(`"aud":"web","roles":"contractors"`, 2)
	expect(`"aud":"web"`, 2)
}

func TestTheFallbackToSubNamesNoSuperUser(t *testing.T) {
	p := tokenstest.New(t)
	cfg := withLogins(p)
	cfg.UserClaim = "username"
	cfg.SubjectFallback = true
	cfg.IsSuper = func(user auth.Principal) bool { return user == "User:admin" }
	v := running(t, cfg)

	expectOutcome(t, v, p, `"sub":"admin"`, "names the super user")
	expectOutcome(t, v, p, `"sub":"job"`, "User:job []")
	expectOutcome(t, v, p, `"username":"admin"`, "User:admin []")
}

func TestAChangedUserClaimLiftsNoDenial(t *testing.T) {
	p := tokenstest.New(t)
	cfg := withLogins(p)
	acls := []auth.ACL{{Principal: "User:a@b", Permission: auth.Deny}}
	rules := &tokens.GroupRules{Denials: tokens.DenialsOf(slices.Values(acls))}
	cfg.GroupRules = func() *tokens.GroupRules { return rules }
	v := running(t, cfg)

	for claims, want := range map[string]string{
		`"email":"c@d"`:             "User:s [",
		`"manager":"a@b"`:           "User:s []",
		`"email":"a@b"`:             "escape the denial of User:a@b",
		`"aud":"web","email":"a@b"`: "escape the denial of User:a@b",
	} {
		expectOutcome(t, v, p, claims, want)
	}
}
