package sso

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/auth/oidc"
	"github.com/chronik-go/chronik/internal/auth/tokens/tokenstest"
)

func TestTheBrowserFlow(t *testing.T) {
	groups := map[string]any{"groups": []string{"contractors"}}
	for _, c := range []struct {
		name, redirect string
		options        tokenstest.Options
		want           string
	}{
		{name: "no prompt", options: tokenstest.Options{DeclinesConsent: true}, want: "refresh=true missed=false"},
		{name: "localhost", redirect: "http://localhost/back", want: "refresh=true"},
		{name: "all interfaces", redirect: "http://0.0.0.0/back", want: "must begin with"},
		{name: "consent", options: tokenstest.Options{NeedsConsent: true}, want: "refresh=true"},
		{name: "declined", options: tokenstest.Options{NeedsConsent: true, DeclinesConsent: true}, want: "refresh=false"},
		{name: "no refresh token at all", options: tokenstest.Options{NoRefreshToken: true}, want: "refresh=false"},
		{name: "rejected", options: tokenstest.Options{Secret: "other"}, want: "invalid_client"},
		{name: "requested groups", options: tokenstest.Options{UserInfo: groups, HonorsClaims: true}, want: "missed=false"},
		{name: "missed groups", options: tokenstest.Options{UserInfo: groups}, want: "missed=true"},
		{name: "unknown groups", options: tokenstest.Options{UserInfoDown: true}, want: "missed=true"},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := tokenstest.New(t)
			p.Set(c.options)
			p.SignIn("ann", nil)
			provider := Provider{
				Issuer: p.URL(), ClientID: "cli", Scopes: []string{"openid", "offline_access"}, CAFile: p.CAFile(),
				Flow: BrowserFlow, RedirectURI: c.redirect, Claims: oidc.Claims{Groups: []string{"groups"}},
			}

			tokens, err := provider.Authorize(t.Context(), func(address, _ string) {
				at, _ := url.Parse(address)
				visit(t, p, at.Query().Get("redirect_uri")+"?state=other&error=access_denied", http.StatusBadRequest)
				visit(t, p, address, http.StatusOK)
			})

			got := fmt.Sprint(err)
			if tokens.valid() {
				got = fmt.Sprintf("refresh=%t missed=%t", tokens.Refresh != "", tokens.Missed != nil)
			}
			if !strings.Contains(got, c.want) {
				t.Errorf("got %s, want %s", got, c.want)
			}
		})
	}
}

func visit(t *testing.T, p *tokenstest.Provider, address string, want int) {
	t.Helper()
	res, err := p.Client().Get(address)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if res.StatusCode != want {
		t.Fatalf("%s: %s", address, res.Status)
	}
}
