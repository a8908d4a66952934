package tokens

import (
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/config"
)

// hasAudience says whether a token is for one of the configured audiences.
func (v *Verifier) hasAudience(c *claims) bool {
	return slices.ContainsFunc(v.cfg.Audience, c.audience().Contains)
}

// checkAudience accepts a token for one of the configured audiences, and an ID token of a single sign-on client.
func (v *Verifier) checkAudience(c *claims) error {
	foreign := func(id string) bool { return !slices.Contains(v.cfg.Clients, id) }
	audience := strings.Join(c.audience(), ",")
	switch {
	case v.hasAudience(c):
		return nil
	case len(v.cfg.Clients) == 0:
		return refuse("it is for %.200q, and %s is %q", audience, config.OAuthAudience, strings.Join(v.cfg.Audience, ","))
	case !slices.ContainsFunc(v.cfg.Clients, c.Audience.Contains):
		return refuse("it is for %.200q, which is neither in %s nor the OIDC client %q", audience, config.OAuthAudience, strings.Join(v.cfg.Clients, ","))
	}
	// Another application may get tokens that list our client as an audience (OpenID Connect Core 1.0, section 3.1.3.7).
	party, _ := c.AuthorizedParty.(string)
	switch {
	case party != "" && foreign(party):
		return refuse("it was issued to the client %.100q (azp), and its audience %.200q is not in %s", party, audience, config.OAuthAudience)
	case party == "" && slices.ContainsFunc(c.Audience, foreign):
		return refuse("it is for %.200q, and does not say to which of these it was issued (azp)", audience)
	}
	if err := v.cfg.AdmitLogins(); err != nil {
		return refuse("%w", err)
	}
	return nil
}
