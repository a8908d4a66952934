package sso

import (
	"net/http"
	"testing"

	"github.com/chronik-go/chronik/internal/auth/oidc"
)

// OIDCProvider is the Provider that oidc-provider/provider.mjs describes.
type OIDCProvider struct{ *process }

// NewOIDCProvider returns a provider with a free port, which is not started yet. The test must run in a folder beside this one.
func NewOIDCProvider(t testing.TB) Provider {
	return &OIDCProvider{newProcess(t, "", "../../support/sso/oidc-provider/run.sh")}
}

// Scopes implements Provider.
func (p *OIDCProvider) Scopes() string { return "profile,groups,offline_access" }

// ReplaceKey makes a new signing key, and withdraws the old one.
func (p *OIDCProvider) ReplaceKey() { p.act("replace-key") }

// RemoveMember takes a user out of a group.
func (p *OIDCProvider) RemoveMember(user, group string) {
	p.act("remove-member?user=" + user + "&group=" + group)
}

// EndSessions deletes the user, because offline access outlasts a logout.
func (p *OIDCProvider) EndSessions(user string) { p.act("delete-user?user=" + user) }

func (p *OIDCProvider) act(action string) {
	res, err := oidc.HTTPClient(nil).Post(p.url("/test/"+action), "", nil)
	p.must(err)
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		p.t.Fatalf("%s: %s", action, res.Status)
	}
}
