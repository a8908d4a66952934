package restcatalog

import (
	"context"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/auth/clientgrant"
)

// session is what all clones of a Catalog share: the catalog's token, and the pauses that servers have asked for. It is
// safe for concurrent use.
type session struct {
	// renewing has an element while a client requests a token, so that the others wait for that one.
	renewing chan struct{}

	// The token endpoint has a pause of its own, because tables with a valid token need not wait for it.
	catalog, tokenEndpoint pause

	mu    sync.Mutex
	token clientgrant.Token
}

// newSession returns a session that begins with a fixed token, which may be empty.
func newSession(token string) *session {
	return &session{renewing: make(chan struct{}, 1), token: clientgrant.Token{Value: token}}
}

// current returns the token, and whether it needs no renewal yet.
func (s *session) current() (token string, fresh bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	due := !s.token.RenewAt.IsZero() && !time.Now().Before(s.token.RenewAt)
	return s.token.Value, s.token.Value != "" && !due
}

// freshToken returns a token other than rejected, which may be empty, and calls fetch if there is none. The old token
// stays until fetch succeeds, because the catalog may have rejected it for one table only.
func (s *session) freshToken(ctx context.Context, rejected string, fetch func(context.Context) (clientgrant.Token, error)) (string, error) {
	token, fresh := s.current()
	if fresh && token != rejected {
		return token, nil
	}

	select {
	case s.renewing <- struct{}{}:
		defer func() { <-s.renewing }()
	case <-ctx.Done():
		return "", ctx.Err()
	}

	token, fresh = s.current()
	if fresh && token != rejected {
		return token, nil
	}

	renewed, err := fetch(ctx)
	if err != nil {
		return "", err
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.token = renewed
	return renewed.Value, nil
}
