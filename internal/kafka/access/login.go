package access

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/kerberos"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/waits"
)

const (
	// loginDelay is the response time of every kind of authentication failure. It slows down password
	// guessing, and keeps the timing from revealing the cause.
	loginDelay = 100 * time.Millisecond
	// minBetweenLogins is the shortest time between two authentications on one connection.
	minBetweenLogins = time.Second
	// minSession is the shortest time for which a client may use a connection with a token that is about to expire.
	// Some clients re-authenticate ten seconds before their session expires.
	minSession = 30 * time.Second
)

// Login is the SASL exchange of a client that is authenticating: a Handshake, and then the tokens of
// the mechanism.
type Login struct {
	session   *Session
	mechanism string // empty before SaslHandshake
	claimed   string // the name that the client claims; empty if it has sent none
	scram     *auth.SCRAM
	kerberos  *kerberos.Exchange
	badToken  bool // the client has been told that its token is refused
}

// NewLogin begins the client's first authentication.
func (s *Session) NewLogin() *Login { return &Login{session: s} }

// HandshakeAgain begins re-authentication on a connection (KIP-368). It returns false if the client may not
// authenticate now. If the handshake is rejected, Check ends the session at the next request.
func (s *Session) HandshakeAgain(ctx context.Context, req *kmsg.SASLHandshakeRequest) (resp *kmsg.SASLHandshakeResponse, ok bool) {
	if s.user == "" || s.expires.IsZero() || req.Version == 0 || s.guard.cfg.Clock.Now().Sub(s.since) < minBetweenLogins {
		return nil, false
	}
	s.again = s.NewLogin()
	if resp, s.refused = s.again.Handshake(req); s.refused != nil {
		s.logRefusal(ctx, s.user, s.refused)
	}
	return resp, true
}

// AuthenticateAgain handles a SaslAuthenticate request of the re-authentication that HandshakeAgain began. It returns
// false if no re-authentication is in progress.
func (s *Session) AuthenticateAgain(ctx context.Context, req *kmsg.SASLAuthenticateRequest) (resp *kmsg.SASLAuthenticateResponse, ok bool) {
	if s.again == nil {
		return nil, false
	}
	resp, in, err := s.again.Authenticate(ctx, req)
	if err != nil {
		s.again.LogRefusal(ctx, err)
	}
	if in || err != nil {
		s.again = nil
	}
	s.refused = err
	return resp, true
}

// LogRefusal logs the error that has ended the authentication.
func (l *Login) LogRefusal(ctx context.Context, why error) { l.session.logRefusal(ctx, l.claimed, why) }

// ErrLogin matches every error that ends an authentication.
var ErrLogin error = loginError{}

type loginError struct{}

func (loginError) Error() string { return "login refused" }

// LoggedOut lets internal/kafka/server count the error as the end of the client's session, not as a bad request.
func (loginError) LoggedOut() bool { return true }

// Handshake handles a SaslHandshake request, which selects the mechanism. For an unsupported mechanism it returns both
// a response and an error: the caller sends the response and then closes the connection, as Kafka does.
func (l *Login) Handshake(req *kmsg.SASLHandshakeRequest) (*kmsg.SASLHandshakeResponse, error) {
	resp := req.ResponseKind().(*kmsg.SASLHandshakeResponse)
	resp.SupportedMechanisms = l.session.guard.Mechanisms(l.session.conn.Protocol)
	if !slices.Contains(resp.SupportedMechanisms, req.Mechanism) {
		resp.ErrorCode = kerr.UnsupportedSaslMechanism.Code
		return resp, fmt.Errorf("%w: the client wants the mechanism %.32q, and this listener has %q", ErrLogin, req.Mechanism, resp.SupportedMechanisms)
	}
	l.mechanism = req.Mechanism
	if l.mechanism == auth.GSSAPI {
		l.kerberos = l.session.guard.cfg.Kerberos.NewExchange()
	}
	if m := auth.ParseMechanism(req.Mechanism); m != 0 {
		l.scram = auth.NewSCRAM(m, l.session.guard.Users)
	}
	return resp, nil
}

// Authenticate handles a SaslAuthenticate request. in is true once the client is authenticated.
func (l *Login) Authenticate(ctx context.Context, req *kmsg.SASLAuthenticateRequest) (resp *kmsg.SASLAuthenticateResponse, in bool, err error) {
	resp = req.ResponseKind().(*kmsg.SASLAuthenticateResponse)
	answer, in, err := l.Step(ctx, req.SASLAuthBytes)
	resp.SASLAuthBytes = answer
	if answer == nil {
		resp.SASLAuthBytes = []byte{}
	}
	if err != nil {
		resp.ErrorCode = kerr.SaslAuthenticationFailed.Code
		resp.ErrorMessage = kmsg.StringPtr(l.failure(err))
		return resp, false, err
	}
	if in && !l.session.expires.IsZero() {
		left := l.session.expires.Sub(clock.Likely(l.session.guard.cfg.Clock))
		resp.SessionLifetimeMillis = max(left.Milliseconds(), 1) // 0 would mean no limit
	}
	return resp, in, nil
}

// failure returns what the client is told about an error. The usual causes in Kerberos help nobody to guess a credential.
func (l *Login) failure(err error) string {
	text := "Authentication failed: invalid credentials with SASL mechanism " + l.mechanism
	if cause := kerberos.Cause(err); cause != "" {
		return text + ": " + cause
	}
	return text
}

// Step processes one SASL token. in is true once the client is authenticated. An error is returned
// after loginDelay. The answer is nil if a client that sends bare frames expects none.
func (l *Login) Step(ctx context.Context, token []byte) (answer []byte, in bool, err error) {
	g := l.session.guard
	began := g.cfg.Clock.Now()
	var user string
	var account *auth.Account
	var bearer *auth.Token
	switch {
	case l.scram != nil:
		answer, user, err = l.scram.Step(token)
		l.claimed = l.scram.User()
		account = l.scram.Account()
	case l.kerberos != nil:
		answer, user, err = l.kerberos.Step(token, clock.Likely(g.cfg.Clock))
		l.claimed = l.kerberos.Principal()
	case l.mechanism == auth.OAuthBearer:
		if answer, bearer, err = l.bearer(ctx, token); bearer != nil {
			user = bearer.Principal.Name()
		}
	default:
		l.claimed = auth.PlainUser(token)
		user, account, err = l.checkPlain(ctx, token)
	}
	if err == nil && user != "" {
		err = l.session.loggedIn(user, account, l.mechanism, bearer)
	}
	if err != nil {
		_ = clock.Sleep(ctx, g.cfg.Clock, loginDelay-g.cfg.Clock.Now().Sub(began))
		return nil, false, fmt.Errorf("%w: %s: %w", ErrLogin, l.mechanism, err)
	}
	if user != "" {
		g.cfg.Audit.LoggedIn(l.session.attempt(), l.method())
	}
	if answer == nil && l.kerberos == nil {
		answer = []byte{}
	}
	return answer, user != "", nil
}

// method says for the audit log how the client has authenticated. Many Kerberos principals may map to one user.
func (l *Login) method() string {
	if l.kerberos != nil {
		return l.mechanism + " as " + l.kerberos.Principal()
	}
	return l.mechanism
}

// invalidToken is the answer to a token that is refused (RFC 7628, section 3.2.2). It is the same
// for every fault of the token.
const invalidToken = `{"status":"invalid_token"}`

// bearer handles an OAUTHBEARER message, and returns the token's content. An invalid token is rejected in two
// steps: the server first responds with invalidToken, and fails the authentication when the client acknowledges that
// response with the byte 0x01.
func (l *Login) bearer(ctx context.Context, message []byte) (answer []byte, token *auth.Token, err error) {
	if l.badToken {
		return nil, nil, errBadToken
	}
	text, as, err := auth.ParseBearer(message)
	if err != nil {
		return nil, nil, err
	}
	token, err = l.session.guard.verifyToken(ctx, text)
	if err == nil && as != "" && as != token.Principal.Name() {
		l.claimed, err = as, fmt.Errorf("the token is that of the user %q", token.Principal.Name())
	}
	if err != nil {
		l.badToken = true
		l.session.logRefusal(ctx, l.claimed, fmt.Errorf("%s: %w", l.mechanism, err))
		return []byte(invalidToken), nil, nil
	}
	l.claimed = token.Principal.Name()
	return nil, token, nil
}

// errBadToken ends an authentication whose token was refused, which is in the log already.
var errBadToken = errors.New("the token was refused")

// checkPlain checks the user name and password in a SASL/PLAIN message.
func (l *Login) checkPlain(ctx context.Context, token []byte) (user string, account *auth.Account, err error) {
	guard := l.session.guard
	if known := guard.passwords.KnownPlain(token, guard.Users()); known != nil {
		return auth.PlainUser(token), known, nil
	}

	holder := l.session.conn.Holder // A place in the queue counts too, because each check is short.
	holder.Add(waits.PasswordChecks, 1)
	defer holder.Add(waits.PasswordChecks, -1)

	err = guard.withPasswordSlot(ctx, func(users *auth.Users) (err error) {
		user, err = auth.CheckPlain(token, users)
		if err == nil {
			account = guard.passwords.AddPlain(token, users)
		}
		return err
	})
	return user, account, err
}
