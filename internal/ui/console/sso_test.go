package console

import (
	"cmp"
	"encoding/json"
	"fmt"
	"html"
	"io"
	"maps"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/auth/oidc"
	"github.com/chronik-go/chronik/internal/auth/tokens/tokenstest"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// ssoSite is a cluster without users and with single sign-on, and a browser that follows no redirection by itself.
type ssoSite struct {
	*site
	provider *tokenstest.Provider
}

// expired makes the provider issue tokens that a login accepts within the clock skew, and the next request refreshes.
var expired = tokenstest.Options{Lifetime: -time.Second}

func serveSSO(t *testing.T, size int, edit ...func(*config.Node)) ssoSite {
	p := tokenstest.New(t)
	s := ssoSite{provider: p, site: serveOf(t, size, append([]func(*config.Node){func(n *config.Node) {
		n.ConsoleAccess = config.ForUsers
		n.OIDC = config.OIDC{Issuer: p.URL(), ClientID: "web", GroupsClaim: "groups", CAFile: p.CAFile(), ConsoleURL: "http://localhost/"}
		n.Kafka = map[string]string{config.AuthorizerMode: config.AuthorizerEnforce, config.SuperUsers: "User:ANONYMOUS", config.OAuthSkew: "300"}
	}}, edit...)...)}
	s.client.Transport = p.Client().Transport
	s.client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	s.reset()
	return s
}

// reset gives the test a new browser, at which ann sits, and a provider that works.
func (s ssoSite) reset() {
	s.client.Jar, _ = cookiejar.New(nil)
	s.provider.Set(tokenstest.Options{})
	s.provider.SignIn("ann", inGroups(1))
}

// inGroups returns the claim for n groups, whose names are as long as those of Entra ID.
func inGroups(n int) map[string]any {
	groups := make([]string, n)
	for i := range groups {
		groups[i] = fmt.Sprintf("team-%03d-%027d", i, i)
	}
	return map[string]any{"groups": groups}
}

// location returns the URL to which a page redirects.
func (s ssoSite) location(from string) *url.URL {
	s.t.Helper()
	res, err := s.client.Get(from)
	s.must(err)
	defer res.Body.Close()
	to, err := res.Location()
	if err != nil {
		body, _ := io.ReadAll(res.Body)
		s.t.Fatalf("%s: %s\n%s", from, res.Status, body)
	}
	return to
}

// callback begins a login on the last node, and returns the URL to which the provider sends the browser back.
func (s ssoSite) callback(to string) *url.URL {
	s.t.Helper()
	return s.location(s.location("http://" + s.all[len(s.all)-1].AdminAddr() + string(path(beginPath, "to", to))).String())
}

func (s ssoSite) signIn() {
	s.t.Helper()
	s.expect(s.callback("/").RequestURI(), http.StatusSeeOther, "")
}

func (s ssoSite) expect(path string, status int, text string) {
	s.t.Helper()
	if got, body := s.ask("GET", path, nil); got != status || !strings.Contains(html.UnescapeString(body), text) || strings.Contains(body, "<this>") {
		s.t.Fatalf("%s: want %d with %q, got %d\n%s", path, status, text, got, body)
	}
}

func (s ssoSite) cookies() []*http.Cookie {
	return s.client.Jar.Cookies(&url.URL{Scheme: "http", Host: s.node.AdminAddr(), Path: "/"})
}

// statusAt requests a page from a node with only the given cookies. It may be called from any goroutine.
func (s ssoSite) statusAt(node int, cookies ...*http.Cookie) int {
	req, _ := http.NewRequest("GET", "http://"+s.all[node].AdminAddr()+"/account", nil)
	for _, c := range cookies {
		req.AddCookie(c)
	}
	res, err := s.client.Transport.RoundTrip(req)
	if err != nil {
		s.t.Error(err)
		return 0
	}
	res.Body.Close()
	return res.StatusCode
}

func TestSSOReturnsToThePageWithAllGroups(t *testing.T) {
	s := serveSSO(t, 1)
	s.provider.SignIn("ann", inGroups(250))
	s.expect("/topics?find=a", http.StatusUnauthorized, `href="http://localhost/oidc-login?to=%2Ftopics%3Ffind%3Da"`)
	longest := "/topics?" + strings.Repeat("&", maxReturnPath-len("/topics?"))
	for to, want := range map[string]string{"/topics?find=a": "/topics?find=a", "//example.com": "/", longest: longest, longest + "a": "/"} {
		back := s.callback(to)
		for _, c := range s.cookies() {
			if len(c.String()) > 4096 {
				t.Errorf("a browser would drop %s", c.Name)
			}
		}
		if got := s.location(s.addr + back.RequestURI()).String(); got != s.addr+want || back.Host != "localhost" {
			t.Errorf("a login for %s leads through %s to %s", to, back.Host, got)
		}
	}
	s.expect("/account", http.StatusOK, "team-249")
	s.provider.SignIn("bob", nil) // His session has fewer cookies than the one that it replaces.
	s.signIn()
	s.expect("/account", http.StatusOK, "your token lacks the claim")
	if users := s.node.Users(); users.Len()+len(users.Ended()) != 0 || s.provider.Refreshes.Load() != 0 {
		t.Errorf("the logins have left %+v behind, after %d refreshes", users, s.provider.Refreshes.Load())
	}
}

func TestSSOFailuresArePagesWithTheCause(t *testing.T) {
	s := serveSSO(t, 1)
	s.signIn() // The node has the keys afterwards.
	for _, c := range []struct {
		query   url.Values
		claims  map[string]any
		options tokenstest.Options
		status  int
		want    string
	}{
		{query: url.Values{"state": {"other"}}, status: 400, want: "not begun in this browser"},
		{query: url.Values{"error": {"access_denied"}, "error_description": {"not <this>"}}, want: "access_denied: not <this>"},
		{query: url.Values{"iss": {"other"}}, want: `from the issuer "other"`},
		{query: url.Values{"code": {""}}, want: "no authorization code"},
		{query: url.Values{"code": {s.callback("/").Query().Get("code")}}, want: "invalid_grant"}, // another browser's, so PKCE fails
		{claims: map[string]any{"nonce": "other"}, want: "(nonce)"},
		{claims: map[string]any{"aud": "other"}, want: "(aud, azp)"},
		{claims: map[string]any{"azp": "other"}, want: "(aud, azp)"},
		{claims: map[string]any{"iss": "other"}, want: `its issuer is "other"`},
		{claims: map[string]any{"groups": 7}, want: `"groups"`},
		{claims: inGroups(400), want: "tokens are too large"},
		{options: tokenstest.Options{Secret: "other"}, want: "invalid_client"},
		{options: tokenstest.Options{Down: true}, status: 503, want: "status 503"},
	} {
		s.reset()
		s.provider.SignIn("ann", c.claims)
		query := s.callback("/").Query()
		maps.Copy(query, c.query)
		s.provider.Set(c.options)
		s.expect(oidc.CallbackPath+"?"+query.Encode(), cmp.Or(c.status, http.StatusUnauthorized), c.want)
		s.expect("/account", http.StatusUnauthorized, "Log in with single sign-on")
	}
}

func TestSSOAllowsAFewLoginsAtOnceAndEachOnlyOnce(t *testing.T) {
	s := serveSSO(t, 1)
	var tabs []string
	for range maxAttempts + 1 {
		tabs = append(tabs, s.callback("/").RequestURI())
	}
	s.expect(tabs[0], http.StatusBadRequest, "log in again")
	for _, tab := range tabs[1:] {
		s.expect(tab, http.StatusSeeOther, "")
		s.expect(tab, http.StatusBadRequest, "already finished")
	}
}

func TestSSORefreshOutcomes(t *testing.T) {
	s := serveSSO(t, 1)
	p := s.provider
	for _, c := range []struct {
		change func()
		status int
		want   string
		later  int // the status once the provider is as before
	}{
		{func() { p.SignIn("ann", inGroups(0)) }, 200, "in no group", 200},
		{func() { p.Set(tokenstest.Options{Lifetime: expired.Lifetime, NoRefreshToken: true}) }, 200, "team-000", 200},
		{func() { p.Set(tokenstest.Options{Down: true}) }, 503, "status 503", 200},
		{func() { p.SignIn("ann", map[string]any{"groups": 7}) }, 401, `"groups"`, 200},
		{func() { p.Disable("ann") }, 401, "invalid_grant", 401},
		{func() { p.Set(tokenstest.Options{NoIDTokenOnRefresh: true}) }, 401, "no ID token", 401},
		{func() { p.SignIn("ann", map[string]any{"sub": "bob"}) }, 401, "(sub)", 401},
		{func() { p.SignIn("ann", inGroups(400)) }, 401, "too large", 401},
	} {
		s.reset()
		p.Set(expired)
		s.signIn()
		c.change()
		s.expect("/account", c.status, c.want)
		p.Set(tokenstest.Options{})
		p.SignIn("ann", nil)
		s.expect("/account", c.later, "")
	}
	p.Set(tokenstest.Options{Lifetime: expired.Lifetime, NoRefreshToken: true})
	s.signIn()
	s.expect("/account", http.StatusUnauthorized, "offline_access")
}

func TestSSORefreshesOnceAndLogsOutOnAllNodes(t *testing.T) {
	s := serveSSO(t, 3)
	s.provider.Set(expired)
	s.signIn()
	s.provider.Set(tokenstest.Options{})
	poll.Until(t, bound, "all nodes have the secret and reach each other", func() bool {
		for _, n := range s.all {
			if n.Users() == nil || cmp.Or(n.Reaches(1), n.Reaches(2), n.Reaches(3)) != nil {
				return false
			}
		}
		return true
	})
	old := s.cookies()
	var requests sync.WaitGroup
	for i := range 12 {
		requests.Go(func() {
			if status := s.statusAt(i%3, old...); status != http.StatusOK {
				t.Errorf("request %d: status %d", i, status)
			}
		})
	}
	requests.Wait()
	s.expect("/account", http.StatusOK, "Log out")
	if n := s.provider.Refreshes.Load(); n != 1 {
		t.Errorf("%d refreshes", n)
	}
	s.provider.Set(tokenstest.Options{Down: true})
	s.expect("/account", http.StatusOK, "User:ann")
	refreshed := s.cookies()
	s.ask("POST", "/logout", url.Values{})
	if left := s.cookies(); len(left) > 0 {
		t.Errorf("the browser keeps %d cookies", len(left))
	}
	for node := range s.all {
		poll.Until(t, bound, "copies of the cookies are refused", func() bool {
			return s.statusAt(node, old...) == http.StatusUnauthorized && s.statusAt(node, refreshed...) == http.StatusUnauthorized
		})
	}
}

// A backup has the sealing secret, but not the provider's key.
func TestSSOCookiesNeedTheProvidersSignatureAndEnd(t *testing.T) {
	s := serveSSO(t, 1)
	s.signIn()
	backup, cookie := &Console{node: s.node}, s.cookies()[0]
	genuine := *backup.openSSO(cookie.Value)
	if left := time.Until(time.Unix(genuine.Ends, 0)); left > 12*time.Hour || left < 11*time.Hour {
		t.Errorf("the session lasts %v", left)
	}
	other := tokenstest.New(t)
	other.SignIn("root", map[string]any{"iss": s.provider.URL()})
	forged := other.IDToken("web", "root")
	for name, c := range map[string]struct {
		session ssoSession
		want    int
	}{
		"genuine":                 {genuine, 200},
		"after 12 hours":          {ssoSession{Tokens: genuine.Tokens, Ends: time.Now().Unix() - 1}, 401},
		"without a token":         {ssoSession{Ends: genuine.Ends}, 401},
		"signed with another key": {ssoSession{Tokens: oidc.Tokens{ID: forged}, Ends: genuine.Ends}, 401},
		"with a refresh token":    {ssoSession{Tokens: oidc.Tokens{ID: forged, Refresh: genuine.Tokens.Refresh}, Ends: genuine.Ends}, 401},
	} {
		cookie.Value = backup.sealJSON(sessionPurpose, c.session)
		if got := s.statusAt(0, cookie); got != c.want {
			t.Errorf("%s: status %d", name, got)
		}
	}
}

func TestSSOLogoutEndsAStream(t *testing.T) {
	s := serveSSO(t, 1, func(n *config.Node) { n.Kafka[config.SuperUsers] += ";User:ann" })
	s.topic("orders", 1)
	s.signIn()
	stream, err := s.client.Get(s.addr + "/topic/follow?name=orders")
	s.must(err)
	defer stream.Body.Close()
	s.ask("POST", "/logout", url.Values{})
	poll.Until(t, bound, "the logout is applied", func() bool { return len(s.node.Users().Ended()) == 1 })
	s.write(&kgo.Record{Topic: "orders", Value: []byte("late")})
	if body, err := io.ReadAll(stream.Body); err != nil || strings.TrimSpace(string(body)) != "" {
		t.Errorf("the stream has %q, %v", body, err)
	}
}

func TestSSOAndPasswordLoginsReplaceEachOther(t *testing.T) {
	s := serveSSO(t, 1)
	s.signIn()
	s.must(s.SetPassword(t.Context(), "root", "secret-root"))
	s.expect("/account", http.StatusOK, "User:ann")
	s.ask("POST", "/login", url.Values{"user": {"root"}, "password": {"secret-root"}})
	s.expect("/account", http.StatusOK, "User:root")
	if n := len(s.cookies()); n != 1 {
		t.Errorf("the browser has %d cookies", n)
	}
	s.signIn()
	s.expect("/account", http.StatusOK, "User:ann")
}

func TestSSONeedsEnforcedACLsOrTheOptOut(t *testing.T) {
	s := serveSSO(t, 1)
	s.signIn()
	s.configure(config.AuthorizerMode, config.AuthorizerTrial)
	poll.Until(t, bound, "the mode applies", func() bool { return s.node.AdmitLogins() != nil })
	for _, path := range []string{"/account", beginPath, oidc.ConfigPath} {
		s.expect(path, http.StatusForbidden, "--oidc-allow-without-acls")
	}
	if status, _ := s.ask("GET", "/account", nil, "Authorization", "Bearer "+s.provider.IDToken("web", "ann")); status != http.StatusUnauthorized {
		t.Errorf("a bearer token gets status %d", status)
	}
	s = serveSSO(t, 1, func(n *config.Node) {
		n.Kafka = nil
		n.OIDC.WithoutACLs = true
	})
	s.signIn()
	s.expect("/account", http.StatusOK, "User:ann")
}

func TestSSOReadsTheSecretForEachLoginAndDoesNotPublishIt(t *testing.T) {
	file := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(file, []byte("old\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	s := serveSSO(t, 1, func(n *config.Node) {
		n.OIDC.ClientSecretFile = file
		n.OIDC.CLIClientID = "cli"
		n.KafkaAddr += ",sasl_plaintext://127.0.0.1:0?advertised=localhost:1234"
		n.Kafka[config.SASLMechanisms] = config.OAuthBearer
	})
	s.must(os.WriteFile(file, []byte("s3cret\n"), 0o600))
	s.provider.Set(tokenstest.Options{Secret: "s3cret"})
	var got oidc.LoginConfig
	body := s.page(oidc.ConfigPath)
	s.must(json.Unmarshal([]byte(body), &got))
	if got.Issuer != s.provider.URL() || got.ClientID != "cli" || !slices.Equal(got.Brokers, []string{"localhost:1234"}) || strings.Contains(body, "s3cret") {
		t.Errorf("chronik login gets %s", body)
	}
	s.signIn()
}

func TestSSOCookiesFollowTheConsoleURL(t *testing.T) {
	for at, want := range map[string]string{
		"https://example.com":          `^__Host-chronik_.*; Path=/; .*HttpOnly; Secure; SameSite=Lax$`,
		"https://example.com/chronik/": `^chronik_.*; Path=/chronik/; .*HttpOnly; Secure; SameSite=Lax$`,
	} {
		s := serveSSO(t, 1, func(n *config.Node) { n.OIDC.ConsoleURL = at })
		res, err := s.client.Get(s.addr + beginPath)
		s.must(err)
		res.Body.Close()
		redirect := url.QueryEscape(strings.TrimSuffix(at, "/") + oidc.CallbackPath)
		if !regexp.MustCompile(want).MatchString(res.Header.Get("Set-Cookie")) || !strings.Contains(res.Header.Get("Location"), redirect) {
			t.Errorf("%s: %v", at, res.Header)
		}
	}
}

func TestSSORoutesSayWhatIsMissing(t *testing.T) {
	s := ssoSite{site: serve(t)}
	for _, path := range []string{beginPath, oidc.CallbackPath, oidc.ConfigPath} {
		s.expect(path, http.StatusNotFound, "--oidc-client-id")
	}
	s = serveSSO(t, 1)
	s.provider.Set(tokenstest.Options{Down: true})
	s.expect(beginPath, http.StatusServiceUnavailable, "provider is not available")
	s = serveSSO(t, 1, func(n *config.Node) {
		n.ConsoleAccess = ""
		n.KafkaAddr = "sasl_plaintext://127.0.0.1:0"
	})
	s.expect(beginPath, http.StatusForbidden, "--console-access users")
}

func TestSSOAllowsLargeHeadersButNotManyFields(t *testing.T) {
	s := serveSSO(t, 1)
	if status, _ := s.ask("GET", "/healthz", nil, "Cookie", strings.Repeat("x", 70<<10)); status != http.StatusOK {
		t.Errorf("a large cookie gets status %d", status)
	}

	many, _ := http.NewRequest("GET", s.addr+"/healthz", nil)
	for i := range 501 {
		many.Header.Set(fmt.Sprint("X", i), "1")
	}
	res, err := s.client.Do(many)
	s.must(err)
	defer res.Body.Close()
	if res.StatusCode != http.StatusRequestHeaderFieldsTooLarge {
		t.Errorf("many fields get %s", res.Status)
	}
}

func TestSSORefreshesAreRememberedWithinBounds(t *testing.T) {
	var r refreshes
	now := time.Now()
	asks := func(id int) (asked bool) {
		_, _ = r.once(t.Context(), oidc.Tokens{ID: fmt.Sprint(id)}, now, func() ([]byte, error) {
			asked = true
			return nil, nil
		})
		return asked
	}
	for id := range maxRemembered + 1 {
		asks(id)
	}
	if asks(1) || !asks(0) {
		t.Error("not exactly the oldest result was dropped")
	}
	now = now.Add(rememberTime + time.Second)
	if !asks(0) || len(r.recent) != 1 {
		t.Error("old results are kept")
	}
}
