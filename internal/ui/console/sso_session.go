package console

import (
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/oidc"
)

// ssoSession is a login at the identity provider. Backups contain the secret that seals it, so the seal only hides the
// tokens. The user and the groups come from the signed ID token, which each request verifies.
type ssoSession struct {
	Tokens oidc.Tokens `json:"tokens"`
	// Number and Ends are as in session. A refresh changes neither, so a logout ends all versions of the cookie.
	Number uint64 `json:"number"`
	Ends   int64  `json:"ends"`
}

// ended returns the form in which the cluster records this session's logout.
func (s *ssoSession) ended() auth.EndedLogin {
	return session{number: s.Number, ends: uint64(s.Ends)}.ended()
}

// lasts reports whether a session has neither expired nor been logged out.
func (c *Console) lasts(s *ssoSession) bool {
	return c.now().Unix() < s.Ends && !c.node.Users().LoginEnded(s.ended())
}

// openSSO returns a sealed session if it lasts, otherwise nil. It does not verify the ID token.
func (c *Console) openSSO(sealed string) *ssoSession {
	s := new(ssoSession)
	opened := c.openCompact(sealed, s) || c.openJSON(sessionPurpose, sealed, s)
	if !opened || !c.lasts(s) {
		return nil
	}
	return s
}

// storeSSO puts a session into the browser's cookies.
func (c *Console) storeSSO(w http.ResponseWriter, r *http.Request, s *ssoSession) error {
	sealed := c.sealJSON(sessionPurpose, s)
	if len(sealed) > maxParts*partBytes {
		return failure{http.StatusUnauthorized, fmt.Errorf("your tokens are too large: they need %s bytes of cookies, and the limit is %s. "+
			"An administrator can have the identity provider send only the groups that this cluster uses", count(len(sealed)), count(maxParts*partBytes))}
	}

	c.ssoCookies(w, r).setSession(c.sealCompact(*s), time.Unix(s.Ends, 0).Sub(c.now()))
	return nil
}

// removeSSO removes the session from the browser's cookies, and returns it. It returns nil if there was none.
func (c *Console) removeSSO(w http.ResponseWriter, r *http.Request) *ssoSession {
	if c.node.OIDCClient() == nil {
		return nil
	}
	jar := c.ssoCookies(w, r)
	jar.setSession("", 0)
	return c.openSSO(jar.session())
}

// resumeSSO gives the visitor the identity of the request's session, which it refreshes if necessary. It returns
// neither a session nor an error if the request has no session.
func (c *Console) resumeSSO(w http.ResponseWriter, r *http.Request) (*ssoSession, error) {
	if c.node.OIDCClient() == nil {
		return nil, nil
	}
	sealed := c.ssoCookies(w, r).session()
	if sealed == "" {
		return nil, nil
	}
	if c.node.Reaches(c.node.ID()) != nil {
		return nil, errNotReady
	}
	if err := c.node.AwaitLogouts(r.Context()); err != nil {
		return nil, err
	}
	s := c.openSSO(sealed)
	if s == nil {
		return nil, nil
	}
	if err := c.ssoAvailable(visitorOf(r)); err != nil {
		c.removeSSO(w, r) // The session would otherwise keep the person from using a client certificate.
		return nil, err
	}
	// A token can be refused before its expiry, if the provider has withdrawn the signing key. A refresh helps then too.
	if c.now().Before(s.Tokens.Expiry()) && c.useTokens(r, s.Tokens) == nil {
		return s, nil
	}
	if err := c.renewSSO(w, r, s); err != nil {
		visitorOf(r).Refused(err)
		return nil, fmt.Errorf("your login could not be renewed: %w", err)
	}
	return s, nil
}

// renewSSO replaces the tokens of s. If the provider is only unavailable, the browser keeps its session for a retry.
func (c *Console) renewSSO(w http.ResponseWriter, r *http.Request, s *ssoSession) error {
	tokens, err := c.refreshTokens(r.Context(), s)
	if errors.As(err, new(rejectedRefresh)) {
		c.removeSSO(w, r)
		return failure{http.StatusUnauthorized, err}
	}
	if err != nil {
		return err
	}
	// The old refresh token may be used up, so the new one is stored even if this node can't verify the ID token yet.
	s.Tokens = tokens
	if err := c.storeSSO(w, r, s); err != nil {
		c.removeSSO(w, r)
		return err
	}
	return c.useTokens(r, tokens)
}
