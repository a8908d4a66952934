package console

import (
	"crypto/rand"
	"encoding/base64"
	"net/http"
	"net/http/httputil"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/chronik-go/chronik/internal/auth/tokens/tokenstest"
	"github.com/chronik-go/chronik/internal/config"
)

func TestSSOWithGroupsOnlyInUserInfo(t *testing.T) {
	const advice = "only at its UserInfo endpoint"
	s := serveSSO(t, 1)
	s.provider.SignIn("carl", nil)
	s.provider.Set(tokenstest.Options{UserInfo: inGroups(1)})
	s.expect(s.location(s.addr+s.callback("/topics").RequestURI()).RequestURI(), http.StatusOK, advice)

	denial := kadm.NewACLs().Deny("Group:contractors").DenyHosts("*").Topics("salaries").Operations(kadm.OpRead).ResourcePatternType(kadm.ACLPatternLiteral)
	_, err := s.Admin.CreateACLs(t.Context(), denial)
	s.must(err)
	s.expect("/account", http.StatusOK, "all groups")

	s.provider.Set(tokenstest.Options{UserInfo: inGroups(0)})
	s.signIn()

	s.provider.Set(tokenstest.Options{UserInfo: inGroups(1), HonorsClaims: true})
	s.signIn()
	s.expect("/account", http.StatusOK, "team-000")
}

func TestSSOAsksForConsentOnlyToGetARefreshToken(t *testing.T) {
	s := serveSSO(t, 1, func(n *config.Node) { n.OIDC.Scopes = "offline_access" })
	for _, c := range []struct {
		options tokenstest.Options
		prompts bool
	}{
		{expired, false},
		{tokenstest.Options{NeedsConsent: true, Lifetime: expired.Lifetime}, true},
		{tokenstest.Options{NeedsConsent: true, DeclinesConsent: true}, true},
		{tokenstest.Options{NoRefreshToken: true}, true},
	} {
		s.reset()
		s.provider.Set(c.options)
		next := s.location(s.addr + s.callback("/topics").RequestURI())
		if c.prompts {
			next = s.location(s.addr + s.location(next.String()).RequestURI())
		}

		if next.Path != "/topics" {
			t.Errorf("%+v: the login leads to %s", c.options, next)
		}
		s.expect("/account", http.StatusOK, "User:ann")
	}
}

func randomText(length int) string {
	raw := make([]byte, length)
	rand.Read(raw)
	return base64.RawURLEncoding.EncodeToString(raw)[:length]
}

func TestSSOHeadersFitNginxWithTokensOfEntraID(t *testing.T) {
	s := serveSSO(t, 1)
	fits := func(path string, status int) {
		t.Helper()
		res, err := s.client.Get(s.addr + path)
		s.must(err)
		defer res.Body.Close()

		headers, err := httputil.DumpResponse(res, false)
		s.must(err)
		if len(headers) >= 4096 || res.StatusCode != status {
			t.Errorf("%.20s: %s with %d bytes of headers", path, res.Status, len(headers))
		}
	}

	// The ID token has about 1,600 bytes, like the refresh token.
	claims := inGroups(5)
	claims["others"] = randomText(750)
	s.provider.SignIn("ann", claims)
	s.provider.Set(tokenstest.Options{RefreshPadding: randomText(1600), Lifetime: expired.Lifetime})

	fits(beginPath+"?to=/"+strings.Repeat("a", maxReturnPath-1), http.StatusSeeOther)
	fits(s.callback("/topic?name="+strings.Repeat("a", 249)).RequestURI(), http.StatusSeeOther)
	fits("/account", http.StatusOK) // This request refreshes the tokens.
}
