// Package sso runs Keycloak for the test of single sign-on, "make sso". keycloak.sh describes the realm. The test itself
// is TestSingleSignOn in test/console, which has the browser.
package sso

import (
	"bytes"
	_ "embed"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"golang.org/x/oauth2"

	"github.com/chronik-go/chronik/internal/auth/oidc"
	"github.com/chronik-go/chronik/internal/testutil/freeport"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

//go:embed keycloak.sh
var script string

// Secret is that of the console's client.
const Secret = "console-secret"

// Keycloak is a provider, which may be running or not.
type Keycloak struct {
	t     testing.TB
	port  string
	cmd   *exec.Cmd
	ended chan struct{}
}

// New returns a provider with a free port, which is not started yet.
func New(t testing.TB) *Keycloak {
	k := &Keycloak{t: t, ended: make(chan struct{})}
	ports, err := freeport.Ports(1)
	k.must(err)
	k.port = strconv.Itoa(ports[0])
	return k
}

func (k *Keycloak) must(err error) {
	k.t.Helper()
	if err != nil {
		k.t.Fatal(err)
	}
}

// url has the host localhost, so that browsers treat it as another site than a console at 127.0.0.1.
func (k *Keycloak) url(path string) string { return "http://localhost:" + k.port + path }

// Issuer returns the value for --oidc-issuer.
func (k *Keycloak) Issuer() string { return k.url("/realms/company") }

// Start returns once the provider serves requests. It stops with the test.
func (k *Keycloak) Start(consoleURL string, tokenSeconds int) {
	log, err := os.Create(filepath.Join(k.t.TempDir(), "keycloak.log"))
	k.must(err)
	defer log.Close()
	k.cmd = exec.Command("sh", "-c", script, "keycloak.sh", k.port, consoleURL, strconv.Itoa(tokenSeconds))
	k.cmd.Stdout, k.cmd.Stderr = log, log
	k.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	k.must(k.cmd.Start())
	go func() {
		_ = k.cmd.Wait()
		close(k.ended)
	}()
	k.t.Cleanup(func() {
		k.Stop()
		if k.t.Failed() {
			text, _ := os.ReadFile(log.Name())
			k.t.Logf("Keycloak:\n%s", text[max(len(text)-4000, 0):])
		}
	})
	poll.Every(time.Second).For(10*time.Minute).NoError(k.t, func() error {
		if !k.running() {
			k.t.Fatal("Keycloak has ended")
		}
		_, err := oidc.Discover(k.t.Context(), oidc.HTTPClient(nil), k.Issuer())
		return err
	})
}

func (k *Keycloak) running() bool {
	select {
	case <-k.ended:
		return false
	default:
		return true
	}
}

// Stop kills a provider that was started, and waits for it.
func (k *Keycloak) Stop() {
	if k.running() {
		_ = syscall.Kill(-k.cmd.Process.Pid, syscall.SIGKILL)
	}
	<-k.ended
}

// admin sends a request to the realm's admin API. For GET it returns the id of the first result.
func (k *Keycloak) admin(method, path string, body any) (id string) {
	k.t.Helper()
	login := oauth2.Config{ClientID: "admin-cli", Endpoint: oauth2.Endpoint{TokenURL: k.url("/realms/master/protocol/openid-connect/token")}}
	token, err := login.PasswordCredentialsToken(k.t.Context(), "admin", "admin")
	k.must(err)
	text, err := json.Marshal(body)
	k.must(err)
	req, err := http.NewRequestWithContext(k.t.Context(), method, k.url("/admin/realms/company"+path), bytes.NewReader(text))
	k.must(err)
	req.Header.Set("Content-Type", "application/json")
	token.SetAuthHeader(req)
	res, err := (&http.Client{Timeout: time.Minute}).Do(req)
	k.must(err)
	defer res.Body.Close()
	if res.StatusCode >= http.StatusMultipleChoices {
		k.t.Fatalf("%s %s: %s", method, path, res.Status)
	}
	if method != http.MethodGet {
		return ""
	}
	var found []struct{ ID string }
	k.must(json.NewDecoder(res.Body).Decode(&found))
	if len(found) == 0 {
		k.t.Fatalf("%s finds nothing", path)
	}
	return found[0].ID
}

// ReplaceKey makes a new signing key, and withdraws the realm's first one.
func (k *Keycloak) ReplaceKey() {
	old := k.admin(http.MethodGet, "/components?name=rsa-generated", nil)
	k.admin(http.MethodPost, "/components", map[string]any{"name": "next", "providerId": "rsa-generated",
		"providerType": "org.keycloak.keys.KeyProvider", "config": map[string][]string{"priority": {"200"}}})
	k.admin(http.MethodDelete, "/components/"+old, nil)
}

func (k *Keycloak) userPath(user string) string {
	return "/users/" + k.admin(http.MethodGet, "/users?exact=true&username="+user, nil)
}

// RemoveMember takes a user out of a group.
func (k *Keycloak) RemoveMember(user, group string) {
	id := k.admin(http.MethodGet, "/groups?exact=true&search="+group, nil)
	k.admin(http.MethodDelete, fmt.Sprintf("%s/groups/%s", k.userPath(user), id), nil)
}

// EndSessions logs a user out at the provider.
func (k *Keycloak) EndSessions(user string) {
	k.admin(http.MethodPost, k.userPath(user)+"/logout", nil)
}
