package access

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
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
		s.who.user, s.who.account = client.User, g.cfg.Image().Users.Account(client.User)
	}
	if client.Token != nil {
		s.who.token = client.Token
		s.who.until = client.Token.Until
	}
	s.isNew = g.cfg.Image().Quotas.ForIP(s.who.Host)
	return s
}

// Caller returns the client that makes the next request.
func (s *Session) Caller() *Caller { return s.who }

// LoggedIn says whether the client has authenticated, with a password, a token or a ticket.
func (s *Session) LoggedIn() bool { return s.user != "" }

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

// Check returns an error if the client must re-authenticate before this request, or if its user was
// deleted.
func (s *Session) Check(ctx context.Context, key int16) error {
	if s.user == "" && s.who.token == nil || s.refused != nil {
		return s.refused
	}
	err := s.sessionEnded(key)
	if err != nil {
		s.logRefusal(ctx, s.who.Principal.Name(), err)
	}
	return err
}

func (s *Session) sessionEnded(key int16) error {
	if s.who.deleted(s.guard.cfg.Image().Users) {
		return fmt.Errorf("%w: the user %q was deleted", ErrLogin, s.user)
	}
	if key == int16(kmsg.SASLHandshake) || key == int16(kmsg.SASLAuthenticate) {
		return nil
	}
	if !s.expires.IsZero() && !clock.Likely(s.guard.cfg.Clock).Before(s.expires) {
		return fmt.Errorf("%w: the user %q did not re-authenticate before the session expired", ErrLogin, s.user)
	}
	return s.guard.CheckExpiry(s.who)
}

// LoggedOut says whether a caller, which may be nil, has authenticated as a user that was deleted
// since.
func (g *Guard) LoggedOut(who *Caller) bool {
	return who != nil && who.deleted(g.cfg.Image().Users)
}

// CheckAccount returns an error that closes the caller's connection if the caller's user was deleted (see LoggedOut),
// or if its token has ended.
func (g *Guard) CheckAccount(who *Caller) error {
	if g.LoggedOut(who) {
		return fmt.Errorf("%w: the user %q was deleted", ErrLogin, who.user)
	}
	return g.CheckExpiry(who)
}
