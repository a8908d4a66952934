package tokenstest

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/oauth2"

	"github.com/chronik-go/chronik/internal/auth/oidc"
)

// Options change how a Provider handles logins.
type Options struct {
	// Lifetime is that of ID tokens. 0 stands for an hour. With a negative one, tokens are issued already expired.
	Lifetime time.Duration
	// Secret is the client secret that the token endpoint requires. It is empty for public clients.
	Secret string
	// NoRefreshToken and NoIDTokenOnRefresh leave these tokens out of responses.
	NoRefreshToken, NoIDTokenOnRefresh bool
	// NeedsConsent issues a refresh token only after prompt=consent. With DeclinesConsent, the person declines that prompt.
	NeedsConsent, DeclinesConsent bool
	// RefreshPadding is appended to refresh tokens.
	RefreshPadding string
	// UserInfo has the claims of that endpoint. With HonorsClaims, a client can request them for the ID token.
	UserInfo                   map[string]any
	HonorsClaims, UserInfoDown bool
	// Down answers every request with status 503.
	Down bool
	// OnRefresh, unless it is nil, is called before a refresh is answered. It must not use the Provider.
	OnRefresh func()
}

// logins is the state of the code, device and refresh flows.
type logins struct {
	sync.Mutex
	options Options
	user    string                    // the person at the browser
	claims  map[string]map[string]any // by enabled user
	codes   map[string]*grant         // by authorization code
	devices map[string]*grant         // by user code
	refresh map[string]*grant         // by refresh token, also by those that were replaced
}

// grant is a person's consent to one login.
type grant struct {
	client, user               string // user is empty while a device waits for approval
	nonce, challenge, redirect string
	refresh                    string // the one valid refresh token
	requested                  string // the parameter claims
	consented                  bool
	revoked                    bool
}

// Set replaces the options.
func (p *Provider) Set(o Options) {
	p.logins.Lock()
	defer p.logins.Unlock()
	p.logins.options = o
}

// SignIn makes a user the person at the browser. From now on all ID tokens of that user have the claims, which may
// also replace the standard ones.
func (p *Provider) SignIn(user string, claims map[string]any) {
	p.logins.Lock()
	defer p.logins.Unlock()
	p.logins.user = user
	p.logins.claims[user] = claims
}

// Disable makes a user's logins and refreshes fail.
func (p *Provider) Disable(user string) {
	p.logins.Lock()
	defer p.logins.Unlock()
	delete(p.logins.claims, user)
}

// Approve confirms a device login as the person at the browser.
func (p *Provider) Approve(userCode string) {
	p.logins.Lock()
	defer p.logins.Unlock()
	p.logins.devices[userCode].user = p.logins.user
}

// IDToken returns an ID token as a login would.
func (p *Provider) IDToken(clientID, user string) string {
	p.logins.Lock()
	defer p.logins.Unlock()
	return p.idToken(&grant{client: clientID, user: user})
}

func (p *Provider) idToken(g *grant) string {
	claims := Claims(g.user, time.Now(), cmp.Or(p.logins.options.Lifetime, time.Hour))
	claims["iss"] = p.URL()
	claims["aud"] = g.client
	if g.nonce != "" {
		claims["nonce"] = g.nonce
	}
	for name, value := range p.logins.options.UserInfo {
		if p.logins.options.HonorsClaims && strings.Contains(g.requested, strconv.Quote(name)) {
			claims[name] = value
		}
	}
	maps.Copy(claims, p.logins.claims[g.user])
	return p.Token(claims)
}

// serveLogins answers a request of one of the flows. It returns false for any other request.
func (p *Provider) serveLogins(w http.ResponseWriter, r *http.Request) bool {
	p.logins.Lock()
	defer p.logins.Unlock()
	if p.logins.options.Down {
		http.Error(w, "down for maintenance", http.StatusServiceUnavailable)
		return true
	}
	at := p.URL()
	switch r.URL.Path {
	case "/.well-known/openid-configuration":
		respond(w, http.StatusOK, oidc.Metadata{Issuer: at, KeysURL: at + "/keys", AuthURL: at + "/authorize", TokenURL: at + "/token",
			DeviceAuthURL: at + "/device", RevocationURL: at + "/revoke", UserInfoURL: at + "/userinfo", ClaimsParameter: true})
	case "/userinfo":
		status := http.StatusOK
		if p.logins.options.UserInfoDown || r.Header.Get("Authorization") != "Bearer opaque" {
			status = http.StatusForbidden
		}
		respond(w, status, p.logins.options.UserInfo)
	case "/authorize":
		p.logins.authorize(w, r)
	case "/device":
		code := rand.Text()[:8]
		p.logins.devices[code] = &grant{client: r.FormValue("client_id"), challenge: r.FormValue("code_challenge"), requested: r.FormValue("claims")}
		respond(w, http.StatusOK, map[string]any{"device_code": code, "user_code": code, "verification_uri": at + "/activate",
			"interval": 1, "expires_in": 600})
	case "/token":
		p.issue(w, r)
	case "/revoke":
		if g := p.logins.refresh[r.FormValue("token")]; g != nil {
			g.revoked = true
		}
	default:
		return false
	}
	return true
}

// authorize sends the browser back at once, as for a person who is logged in at the provider.
func (l *logins) authorize(w http.ResponseWriter, r *http.Request) {
	g := &grant{client: r.FormValue("client_id"), user: l.user, nonce: r.FormValue("nonce"),
		challenge: r.FormValue("code_challenge"), redirect: r.FormValue("redirect_uri"),
		requested: r.FormValue("claims"), consented: r.FormValue("prompt") == "consent"}
	answer := url.Values{"state": {r.FormValue("state")}}
	switch _, enabled := l.claims[g.user]; {
	case g.challenge == "" || r.FormValue("code_challenge_method") != "S256":
		answer.Set("error", "invalid_request")
	case !enabled, g.consented && l.options.DeclinesConsent:
		answer.Set("error", "access_denied")
		answer.Set("error_description", "The user is not assigned to <this> application.")
	default:
		answer.Set("code", rand.Text())
		l.codes[answer.Get("code")] = g
	}
	http.Redirect(w, r, g.redirect+"?"+answer.Encode(), http.StatusFound)
}

// issue is the token endpoint.
func (p *Provider) issue(w http.ResponseWriter, r *http.Request) {
	l := &p.logins
	refreshing := r.FormValue("grant_type") == "refresh_token"
	if refreshing {
		p.Refreshes.Add(1)
		if l.options.OnRefresh != nil {
			l.options.OnRefresh()
		}
	}
	g, problem := l.redeem(r)
	if problem != "" {
		respond(w, http.StatusBadRequest, map[string]string{"error": problem})
		return
	}
	answer := map[string]any{"access_token": "opaque", "token_type": "Bearer", "expires_in": 86400}
	if !refreshing || !l.options.NoIDTokenOnRefresh {
		answer["id_token"] = p.idToken(g)
	}
	g.nonce = ""
	g.challenge = ""
	if !l.options.NoRefreshToken && (g.consented || !l.options.NeedsConsent) {
		g.refresh = rand.Text() + l.options.RefreshPadding
		l.refresh[g.refresh] = g
		answer["refresh_token"] = g.refresh
	}
	respond(w, http.StatusOK, answer)
}

// redeem returns the grant of a token request, or an OAuth error code. A refresh token that is used twice revokes its
// grant.
func (l *logins) redeem(r *http.Request) (g *grant, problem string) {
	client, secret, _ := r.BasicAuth()
	if cmp.Or(secret, r.FormValue("client_secret")) != l.options.Secret {
		return nil, "invalid_client"
	}
	switch r.FormValue("grant_type") {
	case "authorization_code":
		g = l.codes[r.FormValue("code")]
		delete(l.codes, r.FormValue("code"))
		if g != nil && g.redirect != r.FormValue("redirect_uri") {
			return nil, "invalid_grant"
		}
	case "refresh_token":
		g = l.refresh[r.FormValue("refresh_token")]
		if g != nil && g.refresh != r.FormValue("refresh_token") {
			g.revoked = true
		}
	case "urn:ietf:params:oauth:grant-type:device_code":
		g = l.devices[r.FormValue("device_code")]
		if g != nil && g.user == "" {
			return nil, "authorization_pending"
		}
		delete(l.devices, r.FormValue("device_code"))
	}
	if g == nil || g.revoked || g.client != cmp.Or(client, r.FormValue("client_id")) {
		return nil, "invalid_grant"
	}
	_, enabled := l.claims[g.user]
	if !enabled || g.challenge != "" && g.challenge != oauth2.S256ChallengeFromVerifier(r.FormValue("code_verifier")) {
		return nil, "invalid_grant"
	}
	return g, ""
}

func respond(w http.ResponseWriter, status int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(body)
}
