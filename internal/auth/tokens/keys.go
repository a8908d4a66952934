package tokens

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/config"
)

const (
	// refreshPause is the minimum time before a refresh that a token causes, because unauthenticated clients can send such
	// tokens too. It is well below the ten seconds that some clients allow for an authentication.
	refreshPause = 5 * time.Second
	// filePause replaces refreshPause for a file, and fileInterval is the longest time between two readings of it.
	filePause    = 250 * time.Millisecond
	fileInterval = time.Minute
)

// keySource keeps the keys of one issuer up to date. Only run loads them, so a client that leaves cancels no refresh.
type keySource struct {
	cfg      *Config
	log      *slog.Logger
	endpoint *keyEndpoint
	file     *keyFile // It is nil if the keys are not stored.
	waiting  *waitBudget
	// interval is the time between periodic refreshes, and pause the least time before one that a token asks for.
	interval, pause time.Duration

	state atomic.Pointer[keyState]
	// stored says that file has the keys of the last successful refresh.
	stored atomic.Bool
	// begun counts the refreshes that have begun.
	begun atomic.Uint64
	// wanted asks run for a refresh as soon as pause permits.
	wanted chan struct{}
}

// keyState is the outcome of a refresh. It never changes.
type keyState struct {
	keys *keySet
	// expires is zero unless the keys were stored before the node's start.
	expires time.Time
	// number is the refresh's value of keySource.begun. failure is its error, after which the earlier keys remain.
	number  uint64
	failure error
	ended   time.Time
	// replaced is closed once there is a newer state.
	replaced chan struct{}
}

func openKeys(cfg *Config, of config.ServiceIssuer, roots *x509.CertPool, waiting *waitBudget) (*keySource, error) {
	endpoint, err := newKeyEndpoint(of, roots)
	if err != nil {
		return nil, err
	}
	s := &keySource{
		cfg: cfg, log: cfg.Logger.With("issuer", of.Issuer), endpoint: endpoint, waiting: waiting,
		interval: cfg.Refresh, pause: refreshPause, wanted: make(chan struct{}, 1),
	}

	keys := &keySet{}
	if endpoint.path != "" {
		s.interval = min(cfg.Refresh, fileInterval)
		s.pause = filePause
		keys, err = endpoint.load(context.Background())
		if err != nil {
			return nil, fmt.Errorf("%s: %w", endpoint, err)
		}
	}

	s.publish(&keyState{keys: keys})
	return s, nil
}

func (s *keySource) publish(next *keyState) {
	next.replaced = make(chan struct{})
	old := s.state.Swap(next)
	if old != nil {
		close(old.replaced)
	}
}

// restore takes over the stored keys, and stores all later ones. Keys that come from a file need no copy.
func (s *keySource) restore(file *keyFile) {
	if s.endpoint.path != "" || file.maxAge == 0 {
		file.remove()
		return
	}
	s.file = file
	s.interval = min(s.interval, max(file.maxAge/2, s.pause)) // The copy must not expire while the provider is up.

	keys, expires, err := file.read(time.Now())
	switch {
	case err == nil:
		s.publish(&keyState{keys: keys, expires: expires})
		s.stored.Store(true)
	case !errors.Is(err, fs.ErrNotExist):
		s.log.Warn("the stored OAuth signing keys (JWKS) are not used", "file", file.path, "error", err)
	}
}

func (s *keySource) run(ctx context.Context) {
	backoff := clock.Backoff{Min: s.cfg.Backoff, Max: max(s.cfg.MaxBackoff, s.cfg.Backoff)}
	var pause time.Duration
	for ctx.Err() == nil {
		s.refresh(ctx)

		if s.state.Load().failure == nil {
			pause = 0
			s.sleep(ctx, s.interval)
		} else {
			pause = backoff.Next(pause)
			s.sleep(ctx, pause)
		}
	}
}

// sleep returns after a time, or after s.pause if a token wants a refresh.
func (s *keySource) sleep(ctx context.Context, longest time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, longest)
	defer cancel()

	select {
	case <-ctx.Done():
	case <-time.After(s.pause):
	}
	select {
	case <-ctx.Done():
	case <-s.wanted:
	}
}

// refresh loads the keys once, and publishes the outcome.
func (s *keySource) refresh(ctx context.Context) {
	old := s.state.Load()
	number := s.begun.Add(1)
	keys, err := s.endpoint.load(ctx)
	if ctx.Err() != nil {
		return
	}

	next := &keyState{keys: keys, number: number, ended: time.Now()}
	if err != nil {
		next.failure = fmt.Errorf("%s: %w", s.endpoint, err)
		next.keys = old.keys
		next.expires = old.expires
	}
	if !next.expires.IsZero() && next.ended.After(next.expires) {
		next.keys = &keySet{}
	}

	select {
	case <-s.wanted: // A token that this refresh does not settle asks again.
	default:
	}
	s.publish(next)
	s.logChange(old, next)

	if err == nil && s.file != nil {
		err := s.file.write(keys, next.ended)
		s.stored.Store(err == nil)
		if err != nil {
			s.log.Warn("the OAuth signing keys (JWKS) can't be stored, so the next start needs the identity provider", "error", err)
		}
	}
}

func (s *keySource) logChange(old, next *keyState) {
	keys := len(next.keys.all)
	changed := fmt.Sprint(old.failure) != fmt.Sprint(next.failure) || len(old.keys.all) != keys
	switch {
	case next.failure != nil && changed:
		s.log.Warn("the OAuth signing keys (JWKS) can't be loaded; keeping the current keys and retrying", "keys", keys, "error", next.failure)
	case next.failure == nil && old.failure != nil:
		s.log.Info("the OAuth signing keys (JWKS) are loaded again", "keys", keys)
	}
}
