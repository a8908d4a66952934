package restcatalog

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/auth/clientgrant"
)

// session is what all clones of a Catalog share: the catalog's token, and the pause that a server has asked for. It is
// safe for concurrent use.
type session struct {
	// renewing has an element while a client requests a token, so that the others wait for that one.
	renewing chan struct{}

	mu    sync.Mutex
	token clientgrant.Token
	// notBefore is the end of the pause, and throttled the response that has asked for it.
	notBefore time.Time
	throttled error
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

// pause lets no request begin for a time. It never shortens a pause.
func (s *session) pause(length time.Duration, cause error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	end := time.Now().Add(length)
	if end.After(s.notBefore) {
		s.notBefore = end
		s.throttled = cause
	}
}

// checkPause returns an error during a pause. The caller retries, and decides what else to do meanwhile. The cause is not
// wrapped, because nothing was sent. The text stays the same, so that each table reports the pause once.
func (s *session) checkPause() error {
	s.mu.Lock()
	defer s.mu.Unlock()

	if time.Now().Before(s.notBefore) {
		return fmt.Errorf("%v, and its Retry-After ends at %s", s.throttled, s.notBefore.Format(time.TimeOnly))
	}
	return nil
}
