package tokens

import (
	"cmp"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/config"
)

// checkAudience accepts a token for one of the issuer's audiences, and an ID token of a single sign-on client.
func (v *Verifier) checkAudience(from *issuer, c *claims, all map[string]any) (holder, error) {
	forServices := slices.ContainsFunc(from.Audience, c.audience().Contains)
	who := holderOf(all, c.audience(), v.cfg.Clients)

	switch {
	case from.isMain() && forServices:
		return who, nil
	case from.isMain():
		return login, v.checkLoginAudience(c)
	case !forServices:
		return who, refuse("it is for %.200q, and the audience in --oidc-service-issuer is %q", strings.Join(c.audience(), ","), strings.Join(from.Audience, ","))
	case who == login, who == delegate: // With a prefix, a person would escape the denials of their user and groups.
		return who, refuse("it comes from an --oidc-service-issuer, but is a person's or for a single sign-on client: " +
			"use client credentials, and an audience other than the client id")
	}
	return service, nil
}

// checkLoginAudience accepts only a token that was issued to a single sign-on client.
func (v *Verifier) checkLoginAudience(c *claims) error {
	foreign := func(id string) bool { return !slices.Contains(v.cfg.Clients, id) }
	audience := strings.Join(c.audience(), ",")
	switch {
	case len(v.cfg.Clients) == 0:
		expected := cmp.Or(v.cfg.ShownAudience, strings.Join(v.cfg.Audience, ","))
		return refuse("it is for %.200q, and %s is %q", audience, config.OAuthAudience, expected)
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
	return nil
}
