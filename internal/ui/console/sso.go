package console

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"time"

	"github.com/chronik-go/chronik/internal/auth/oidc"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/node/httpserver"
)

// This file has the routes of single sign-on. The browser carries all state of a login in sealed cookies, so each
// request may reach another node. A failure is always a page and consent is requested only once, so that no loop can arise.

// SingleSignOn is the node's part of logins at an identity provider.
type SingleSignOn interface {
	// OIDCClient returns the console's client at the provider, or nil if the console has no single sign-on.
	OIDCClient() *oidc.Client
	// AdmitLogins returns an error while the cluster does not accept the provider's users.
	AdmitLogins() error
	// LoginConfig returns what chronik login needs. Its ClientID is empty without single sign-on.
	LoginConfig() oidc.LoginConfig
	// LoginClaims returns the claims that a login's ID token should have.
	LoginClaims() oidc.Claims
	// EnsureSecret returns nil once Node.Users has the secret that seals cookies.
	EnsureSecret(ctx context.Context) error
	// AwaitLogouts returns nil once Node.Users is recent enough to tell whether a session has ended.
	AwaitLogouts(ctx context.Context) error
	// RouteRefresh calls Console.RefreshLogin on a node. For the same choice, all nodes pick the same one.
	RouteRefresh(ctx context.Context, choice uint64, sealed []byte) ([]byte, error)
}

const (
	// beginPath is the route that sends the browser to the provider.
	beginPath = "/oidc-login"
	// attemptTime is how long a person may take at the provider.
	attemptTime = 15 * time.Minute
	// maxAttempts bounds the logins that the tabs of one browser have under way.
	maxAttempts = 4
	// maxReturnPath bounds the URL of the page that a login returns to, in bytes, so that the headers of each step
	// stay below the 4 KiB that nginx allows by default.
	maxReturnPath = 800
)

// attempt is a login that waits for the provider's response.
type attempt struct {
	oidc.Attempt
	To   []byte `json:"to"`   // the page to return to; as a string, JSON's escapes could multiply its size
	Ends int64  `json:"ends"` // in Unix seconds
}

var (
	errNoSSO    = failure{http.StatusNotFound, errors.New("this node has no single sign-on: it needs --oidc-issuer, --oidc-client-id and --console-url")}
	errNotReady = failure{http.StatusServiceUnavailable, errors.New("the node is still starting. Try again in a moment")}
	errAttempt  = failure{http.StatusBadRequest, errors.New("this login was not begun in this browser, is already finished, or " +
		"has taken more than 15 minutes. Allow cookies, and log in again")}
)

// ssoAvailable returns the reason why a visitor can't use single sign-on now, or nil.
func (c *Console) ssoAvailable(v *httpserver.Visitor) error {
	switch {
	case c.node.OIDCClient() == nil:
		return errNoSSO
	case c.node.Reaches(c.node.ID()) != nil:
		return errNotReady
	case v.NoTokens != nil:
		return failure{http.StatusForbidden, fmt.Errorf("single sign-on is not available: %w", v.NoTokens)}
	}
	if err := c.node.AdmitLogins(); err != nil {
		return failure{http.StatusForbidden, err}
	}
	return nil
}

// prepareSSO returns nil once a step of a login can run.
func (c *Console) prepareSSO(r *http.Request) error {
	if err := c.ssoAvailable(visitorOf(r)); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(r.Context(), requestTime)
	defer cancel()
	return c.node.EnsureSecret(ctx)
}

// beginSSO sends the browser to the provider.
func (c *Console) beginSSO(w http.ResponseWriter, r *http.Request) {
	to := localPath(r.FormValue("to"))
	if len(to) > maxReturnPath {
		to = "/"
	}
	if err := c.prepareSSO(r); err != nil {
		c.ssoFailed(w, r, to, err)
		return
	}

	flow, err := c.flow(r.Context())
	if err != nil {
		c.ssoFailed(w, r, to, err)
		return
	}
	c.sendToProvider(w, r, flow, to, false)
}

func (c *Console) flow(ctx context.Context) (*oidc.Flow, error) {
	return c.node.OIDCClient().Flow(ctx, c.node.LoginClaims())
}

// sendToProvider begins an attempt, which will return to the page to.
func (c *Console) sendToProvider(w http.ResponseWriter, r *http.Request, flow *oidc.Flow, to string, consent bool) {
	jar := c.ssoCookies(w, r)
	pending := jar.names(attemptCookie)
	for _, name := range pending[:max(len(pending)+1-maxAttempts, 0)] {
		jar.remove(name)
	}

	provider, begun := flow.Begin(consent)
	a := attempt{Attempt: begun, To: []byte(to), Ends: c.now().Add(attemptTime).Unix()}
	jar.set(attemptCookie+a.State, c.sealJSON(attemptPurpose, a), attemptTime)
	http.Redirect(w, r, provider, http.StatusSeeOther)
}

// finishSSO takes the provider's response.
func (c *Console) finishSSO(w http.ResponseWriter, r *http.Request) {
	if err := c.prepareSSO(r); err != nil {
		c.ssoFailed(w, r, "/", err)
		return
	}
	v, jar := visitorOf(r), c.ssoCookies(w, r)
	name := attemptCookie + r.FormValue("state")
	var a attempt
	if !c.openJSON(attemptPurpose, jar.get(name), &a) || c.now().Unix() >= a.Ends {
		v.Refused(errAttempt)
		c.ssoFailed(w, r, "/", errAttempt)
		return
	}
	jar.remove(name)

	to := string(a.To)
	if a.Consent && r.URL.Query().Has("error") { // The first attempt's session lasts until its ID token expires.
		redirect(w, r, to)
		return
	}

	flow, tokens, err := c.startSession(w, r, a)
	if err != nil {
		v.Refused(err)
		c.ssoFailed(w, r, to, err)
		return
	}
	v.Entered()
	c.removePasswordCookie(w, v)

	switch {
	case flow.NeedsConsent(a.Attempt, tokens):
		c.sendToProvider(w, r, flow, to, true)
	case tokens.Missed != nil && tokens.Missed.Unknown == "":
		redirect(w, r, "/account") // That page says what to change.
	default:
		w.Header().Del("Content-Security-Policy") // A response without a body needs none, and the cookies need the room.
		redirect(w, r, to)
	}
}

// startSession gets and verifies the person's tokens, and stores them in the browser.
func (c *Console) startSession(w http.ResponseWriter, r *http.Request, a attempt) (*oidc.Flow, oidc.Tokens, error) {
	flow, err := c.flow(r.Context())
	if err != nil {
		return nil, oidc.Tokens{}, err
	}
	tokens, err := flow.Finish(r.Context(), a.Attempt, r.URL.Query())
	if err != nil {
		return nil, oidc.Tokens{}, err
	}
	if err := c.useTokens(r, tokens); err != nil {
		return nil, oidc.Tokens{}, err
	}

	s := &ssoSession{Tokens: tokens, Number: rand.Uint64(), Ends: c.now().Add(loginTime).Unix()}
	return flow, tokens, c.storeSSO(w, r, s)
}

// useTokens verifies an ID token, and gives the visitor its identity. Unlike the sender of a bearer token, the person may
// learn why it is refused, because the console has got it from the provider itself.
func (c *Console) useTokens(r *http.Request, tokens oidc.Tokens) error {
	err := visitorOf(r).UseToken(r.Context(), tokens.ID)
	if err == nil {
		return nil
	}
	if both, ok := err.(interface{ Unwrap() []error }); ok {
		err = both.Unwrap()[len(both.Unwrap())-1] // The cause follows the general refusal, which it repeats.
	}
	return failure{http.StatusUnauthorized, err}
}

// ssoFailed shows the login page with the cause of a failure. to is the page that another login returns to.
func (c *Console) ssoFailed(w http.ResponseWriter, r *http.Request, to string, err error) {
	c.loginPage(w, r, visitorOf(r), ssoStatus(err), login{To: to, SSOError: sentence(err)})
}

// ssoStatus returns the HTTP status for a failure. An open page reloads after status 401, and retries after 503.
func ssoStatus(err error) int {
	if f, ok := errors.AsType[failure](err); ok {
		return f.status
	}
	if errors.Is(err, oidc.ErrRejected) {
		return http.StatusUnauthorized
	}
	return http.StatusServiceUnavailable
}

// offerSSO adds the button to a login page, or the reason why it is missing. The button leads to --console-url, because
// the attempt's cookie must be set for the host to which the provider sends the browser back.
func (c *Console) offerSSO(l *login, v *httpserver.Visitor) {
	switch err := c.ssoAvailable(v); {
	case err == nil:
		l.SSO = c.node.OIDCClient().ConsoleURL().String() + string(path(beginPath, "to", l.To))
	case errors.Is(err, errNotReady):
		l.SSOError = "" // login.Closed says so.
	case !errors.Is(err, errNoSSO):
		l.SSOError = sentence(err)
	}
}

// serveLoginConfig answers chronik login.
func (c *Console) serveLoginConfig(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	config, err := c.loginConfig()
	if err != nil {
		w.WriteHeader(ssoStatus(err))
		_ = json.NewEncoder(w).Encode(problem{Error: sentence(err)})
		return
	}
	_ = json.NewEncoder(w).Encode(config)
}

func (c *Console) loginConfig() (oidc.LoginConfig, error) {
	if c.node.Reaches(c.node.ID()) != nil {
		return oidc.LoginConfig{}, errNotReady
	}
	config := c.node.LoginConfig()
	if config.ClientID == "" {
		return oidc.LoginConfig{}, errNoSSO
	}
	if err := c.node.AdmitLogins(); err != nil {
		return oidc.LoginConfig{}, failure{http.StatusForbidden, err}
	}
	return config, nil
}

// now returns the time against which the ends of logins are checked.
func (c *Console) now() time.Time { return clock.Likely(c.node.Clock()) }
