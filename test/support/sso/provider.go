// Package sso runs the identity providers for "make suite NAME=sso". The test itself is TestSingleSignOn in test/features/console, which has
// the browser.
package sso

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"golang.org/x/oauth2/clientcredentials"

	"github.com/chronik-go/chronik/internal/auth/oidc"
	"github.com/chronik-go/chronik/internal/testutil/freeport"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// Secret is that of the console's client.
const Secret = "console-secret"

// Provider is an identity provider with the clients and users that keycloak.sh lists. Its methods fail the test on errors.
type Provider interface {
	// Issuer and Scopes return the values for --oidc-issuer and --oidc-scopes.
	Issuer() string
	Scopes() string

	Start(consoleURL string, tokenSeconds int)
	Stop()

	ServiceToken() string
	ReplaceKey()
	RemoveMember(user, group string)
	EndSessions(user string)
}

// process is a provider's program, which may be running or not.
type process struct {
	t                testing.TB
	port, issuerPath string
	script           []string // the first arguments of sh
	cmd              *exec.Cmd
	ended            chan struct{}
}

func newProcess(t testing.TB, issuerPath string, script ...string) *process {
	p := &process{t: t, issuerPath: issuerPath, script: script, ended: make(chan struct{})}
	ports, err := freeport.Ports(1)
	p.must(err)
	p.port = strconv.Itoa(ports[0])
	return p
}

func (p *process) must(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

// url has the host localhost, so that browsers treat it as another site than a console at 127.0.0.1.
func (p *process) url(path string) string { return "http://localhost:" + p.port + path }

// Issuer returns the value for --oidc-issuer.
func (p *process) Issuer() string { return p.url(p.issuerPath) }

// Start returns once the provider serves requests. It stops with the test.
func (p *process) Start(consoleURL string, tokenSeconds int) {
	log, err := os.Create(filepath.Join(p.t.TempDir(), "provider.log"))
	p.must(err)
	defer log.Close()

	p.cmd = exec.Command("sh", append(p.script, p.port, consoleURL, strconv.Itoa(tokenSeconds))...)
	p.cmd.Stdout = log
	p.cmd.Stderr = log
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	p.must(p.cmd.Start())
	go func() {
		_ = p.cmd.Wait()
		close(p.ended)
	}()

	p.t.Cleanup(func() {
		p.Stop()
		if p.t.Failed() {
			text, _ := os.ReadFile(log.Name())
			p.t.Logf("The provider:\n%s", text[max(len(text)-4000, 0):])
		}
	})

	poll.Every(time.Second).For(10*time.Minute).NoError(p.t, func() error {
		if !p.running() {
			p.t.Fatal("the provider has ended")
		}
		_, err := oidc.Discover(p.t.Context(), oidc.HTTPClient(nil), p.Issuer())
		return err
	})
}

func (p *process) running() bool {
	select {
	case <-p.ended:
		return false
	default:
		return true
	}
}

// Stop kills a provider that was started, and waits for it.
func (p *process) Stop() {
	if p.running() {
		_ = syscall.Kill(-p.cmd.Process.Pid, syscall.SIGKILL)
	}
	<-p.ended
}

// ServiceToken returns an access token for the console's own client credentials, whose audience is that client.
func (p *process) ServiceToken() string {
	endpoints, err := oidc.Discover(p.t.Context(), oidc.HTTPClient(nil), p.Issuer())
	p.must(err)

	client := clientcredentials.Config{ClientID: "chronik", ClientSecret: Secret, TokenURL: endpoints.TokenURL}
	token, err := client.Token(p.t.Context())
	p.must(err)
	return token.AccessToken
}
