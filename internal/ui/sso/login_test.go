package sso

import (
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/auth/tokens/tokenstest"
	"github.com/chronik-go/chronik/internal/ui/profile"
)

const name = "prod"

func loggedIn(t *testing.T) *tokenstest.Provider {
	t.Setenv(profile.DirVariable, t.TempDir())
	p := tokenstest.New(t)
	p.SignIn("ann", nil)
	provider := Provider{Issuer: p.URL(), ClientID: "cli", CAFile: p.CAFile()}
	tokens, err := provider.Authorize(t.Context(), func(_, code string) { p.Approve(code) })
	if err = errors.Join(err, Save(t.Context(), name, Login{Provider: provider, Tokens: tokens})); err != nil {
		t.Fatal(err)
	}
	return p
}

// age makes the stored token older. Its lifetime is an hour.
func age(t *testing.T, by time.Duration) {
	t.Helper()
	err := withLogin(t.Context(), name, func(f *profile.LoginFile, l *Login) error {
		l.Tokens.RefreshAt = l.Tokens.RefreshAt.Add(-by)
		l.Tokens.Expires = l.Tokens.Expires.Add(-by)
		return f.Write(l)
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestConcurrentCommandsRefreshOnce(t *testing.T) {
	p := loggedIn(t)
	for round := range int32(3) {
		var commands sync.WaitGroup
		for range 8 {
			commands.Go(func() {
				if _, err := Fresh(t.Context(), name); err != nil {
					t.Error(err)
				}
			})
		}
		commands.Wait()
		if got := p.Refreshes.Load(); got != round {
			t.Fatalf("%d refreshes, want %d", got, round)
		}
		age(t, time.Hour)
	}
}

func TestALoginSurvivesTheProvidersFailures(t *testing.T) {
	p := loggedIn(t)
	for i, step := range []struct {
		provider     tokenstest.Options
		fails, ended bool
	}{
		{provider: tokenstest.Options{Down: true}}, // The token is still valid.
		{provider: tokenstest.Options{Down: true}, fails: true},
		{provider: tokenstest.Options{NoIDTokenOnRefresh: true}, fails: true, ended: true},
		{provider: tokenstest.Options{NoRefreshToken: true}}, // The refresh token of the failed step was kept.
		{},
		{},
	} {
		p.Set(step.provider)
		age(t, 40*time.Minute)
		if _, err := Fresh(t.Context(), name); (err != nil) != step.fails || errors.Is(err, ErrLoginEnded) != step.ended {
			t.Fatalf("step %d: %v", i, err)
		}
	}
}

func TestACopyOfARevokedLoginEnds(t *testing.T) {
	loggedIn(t)
	l, err := Forget(t.Context(), name)
	if err = errors.Join(err, l.Provider.Revoke(t.Context(), l.Tokens), Save(t.Context(), name, l)); err != nil {
		t.Fatal(err)
	}
	age(t, time.Hour)
	if _, err := Fresh(t.Context(), name); !errors.Is(err, ErrLoginEnded) {
		t.Errorf("got %v", err)
	}
}
