package access

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/quota"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/config"
)

// Session is the client of one connection: who it is, and until when it must wait for its quotas.
// Only the goroutine that begins the connection's requests may use it, unless a method says
// otherwise.
type Session struct {
	guard *Guard
	conn  auth.Connection
	who   *Caller
	// latest is who, for other goroutines.
	latest atomic.Pointer[Caller]

	// These fields are set once the client has authenticated. since is the time of the authentication. expires is when
	// the client must re-authenticate, or zero if it never has to.
	user, mechanism string
	since, expires  time.Time
	again           *Login // nil unless the client is re-authenticating
	refused         error  // why re-authentication failed; no further request is allowed

	pause pause // because of quotas
	debts quota.Conn
	isNew quota.Limit // the quota for new connections from the client's address; zero once this connection is counted

	queued time.Duration // how long that quota has delayed the first request
}

// Connect returns the session of a new connection. Its caller is anonymous, unless the client has
// shown a certificate or has authenticated at an HTTP port.
func (g *Guard) Connect(client auth.Connection) *Session {
	s := &Session{guard: g, conn: client}
	s.who = NewCaller(client.Identity(), s.host())
	if client.User != "" {
		s.user = client.User
		s.who.user, s.who.account = client.User, cmp.Or(client.Account, g.cfg.Image().Users.Account(client.User))
	}
	if client.Token != nil {
		s.who.token = client.Token
		s.who.until = client.Token.Until
	}
	s.isNew = g.cfg.Image().Quotas.ForIP(s.who.Host)
	s.latest.Store(s.who)
	return s
}

// Caller returns the client that makes the next request.
func (s *Session) Caller() *Caller { return s.who }

// LatestCaller is Caller for any goroutine.
func (s *Session) LatestCaller() *Caller { return s.latest.Load() }

// ClosedByClient says whether the client has closed the connection. Any goroutine may call it.
func (s *Session) ClosedByClient() bool {
	return s.conn.Socket != nil && s.conn.Socket.ClosedByClient()
}

// LogCertificate logs that the client has authenticated with a certificate.
func (s *Session) LogCertificate() { s.guard.cfg.Audit.LoggedIn(s.attempt(), "certificate") }

// host returns the client's IP address.
func (s *Session) host() string {
	if s.conn.Remote == nil {
		return ""
	}
	host, _, err := net.SplitHostPort(s.conn.Remote.String())
	if err != nil {
		return s.conn.Remote.String()
	}
	return host
}

// attempt describes the client's authentication for the log.
func (s *Session) attempt() auth.Attempt {
	return auth.Attempt{Principal: s.who.Principal, Host: s.who.Host, Resource: auth.OfListener, Name: s.conn.Listener}
}

// logRefusal logs why a client could not authenticate, or may not go on without re-authenticating. The error may have
// details that an unauthenticated client must not know, so it is not sent to the client.
func (s *Session) logRefusal(ctx context.Context, claimed string, why error) {
	if ctx.Err() != nil || errors.Is(why, errBadToken) {
		return // The node is stopping, or the reason is already logged.
	}
	what := s.attempt()
	if what.Principal = ""; claimed != "" {
		what.Principal = auth.User(claimed)
	}
	s.guard.cfg.Audit.LoginRefused(what, strings.TrimPrefix(why.Error(), ErrLogin.Error()+": "))
}

// loggedIn sets the session's authenticated user. A client that re-authenticates must be the same user.
// token is nil for a password or a ticket. A token's groups replace those of the token before it.
func (s *Session) loggedIn(user string, account *auth.Account, mechanism string, token *auth.Token) error {
	now := clock.Likely(s.guard.cfg.Clock)
	if s.user != "" && (s.user != user || s.mechanism != mechanism) {
		return errors.New("re-authentication must use the same user and mechanism")
	}
	s.user, s.mechanism, s.since, s.expires = user, mechanism, now, time.Time{}
	if ms := s.guard.cfg.ConfigLayers(s.guard.cfg.Image()).BrokerNumber(config.MaxReauthenticated); ms > 0 {
		s.expires = now.Add(config.Milliseconds(ms))
	}
	s.who = NewCaller(auth.User(user).Alone(), s.host())
	defer s.latest.Store(s.who)
	if mechanism == auth.GSSAPI { // The KDC has the account, so the cluster's users do not matter.
		s.who.kerberos = true
		return nil
	}
	if token == nil {
		s.who.user, s.who.account = user, account
		return nil
	}
	end := sessionEnd(token, now)
	if s.expires.IsZero() || end.Before(s.expires) {
		s.expires = end
	}
	s.who.Identity = token.Identity
	s.who.token = token
	s.who.until = end
	if token.Until.After(end) { // Requests that are under way may finish.
		s.who.until = token.Until
	}
	return nil
}

// Check returns an error if the client must re-authenticate before this request, or if its connection was
// revoked.
func (s *Session) Check(ctx context.Context, key int16) error {
	hasNoLogin := s.user == "" && s.who.token == nil
	if hasNoLogin && !s.who.disconnected.Load() || s.refused != nil {
		return s.refused
	}
	err := s.sessionEnded(key)
	if err != nil {
		s.logRefusal(ctx, s.who.Principal.Name(), err)
	}
	return err
}

func (s *Session) sessionEnded(key int16) error {
	if err := s.guard.CheckRevoked(s.who); err != nil {
		return err
	}
	if key == int16(kmsg.SASLHandshake) || key == int16(kmsg.SASLAuthenticate) {
		return nil
	}
	if !s.expires.IsZero() && !clock.Likely(s.guard.cfg.Clock).Before(s.expires) {
		return fmt.Errorf("%w: the user %q did not re-authenticate before the session expired", ErrLogin, s.user)
	}
	return s.guard.CheckExpiry(s.who)
}

// Deleted says whether a caller, which may be nil, has authenticated as a user that no longer exists.
func (g *Guard) Deleted(who *Caller) bool {
	return who != nil && who.user != "" && !g.cfg.Image().Users.Has(who.user)
}

// CheckRevoked returns an error if an administrator has disconnected a caller, deleted its user, or ended the password that
// it has used. who may be nil. The error matches ErrLogin.
func (g *Guard) CheckRevoked(who *Caller) error {
	switch {
	case who == nil:
		return nil
	case who.disconnected.Load():
		return fmt.Errorf("%w: an administrator has closed the connection", ErrLogin)
	case who.user == "":
		return nil
	}

	switch present := g.cfg.Image().Users.Account(who.user); {
	case present == nil:
		return fmt.Errorf("%w: the user %q was deleted", ErrLogin, who.user)
	case who.account == nil, who.account == present, who.account == g.Users().OldAccount(who.user):
		return nil
	}
	return fmt.Errorf("%w: the password of the user %q was replaced", ErrLogin, who.user)
}

// CheckAccount returns an error that closes the caller's connection if that was revoked (see CheckRevoked), or if its
// token has ended.
func (g *Guard) CheckAccount(who *Caller) error {
	if err := g.CheckRevoked(who); err != nil {
		return err
	}
	return g.CheckExpiry(who)
}
