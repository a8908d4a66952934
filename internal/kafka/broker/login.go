package broker

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/config"
)

// On a SASL listener a client logs in before it makes requests:
//
//  1. It may ask for the versions of the APIs.
//  2. It names a mechanism with SaslHandshake.
//  3. It sends the tokens of the mechanism with SaslAuthenticate, or as bare frames if its
//     SaslHandshake had version 0.
//
// Anything else closes the connection. Later the client may log in again on the same connection, by
// the same requests among others (KIP-368).

const (
	// maxLoginFrames bounds how often a client may try the patience of this node. Logging in takes
	// four frames at most.
	maxLoginFrames = 16
	// loginDelay is how long a refused client waits for the answer after any kind of refusal, so
	// that guessing passwords takes time and the time says nothing.
	loginDelay = 100 * time.Millisecond
	// minBetweenLogins is the shortest time between two logins on one connection.
	minBetweenLogins = time.Second
	// minSession is the shortest time for which a client may use a connection with a token that is
	// about to expire. Some clients log in again ten seconds before the end.
	minSession = 30 * time.Second
)

// loginState is the state of a client that is logging in.
type loginState struct {
	c         *conn
	frames    int
	mechanism string // empty before SaslHandshake
	bare      bool   // tokens come without a request around them
	claimed   string // the name that the client claims; empty if it has sent none
	scram     *auth.SCRAM
	users     *auth.Users // against which the password was last checked
	badToken  bool        // the client has been told that its token is refused
}

// errLogin matches every error that ends a login.
var errLogin error = loginError{}

type loginError struct{}

func (loginError) Error() string { return "login refused" }

// LoggedOut tells internal/kafka/server that a request was not a bad one: the client's session has ended.
func (loginError) LoggedOut() bool { return true }

// take handles a frame of a client that has not logged in; it is a server.Login.
func (l *loginState) take(ctx context.Context, frame []byte) (answer []byte, in bool, err error) {
	if answer, in, err = l.frame(ctx, frame); err != nil {
		l.c.logRefusal(ctx, l.claimed, err)
	}
	return answer, in, err
}

func (l *loginState) frame(ctx context.Context, frame []byte) (answer []byte, in bool, err error) {
	if l.frames++; l.frames > maxLoginFrames {
		return nil, false, fmt.Errorf("%w: %d frames and no end", errLogin, l.frames)
	}
	if err := l.c.b.awaitCurrent(ctx); err != nil { // users may have been deleted
		return nil, false, err
	}
	if l.bare {
		answer, in, err = l.step(ctx, frame)
		return answer, in, err
	}
	if len(frame) < 8 {
		return nil, false, fmt.Errorf("%w: %d bytes are no request", errLogin, len(frame))
	}
	key, version, corr := int16(binary.BigEndian.Uint16(frame)), int16(binary.BigEndian.Uint16(frame[2:])), binary.BigEndian.Uint32(frame[4:])
	reply := func(resp kmsg.Response) []byte {
		out := binary.BigEndian.AppendUint32(nil, corr)
		if resp.IsFlexible() && resp.Key() != int16(kmsg.ApiVersions) {
			out = append(out, 0)
		}
		return resp.AppendTo(out)
	}
	if key == int16(kmsg.ApiVersions) && lookupAPI(key, version) == nil {
		return reply(unsupportedApiVersions()), false, nil
	}
	expected := key == int16(kmsg.SASLHandshake) || key == int16(kmsg.ApiVersions)
	if l.mechanism != "" {
		expected = key == int16(kmsg.SASLAuthenticate)
	}
	if !expected || lookupAPI(key, version) == nil {
		return nil, false, fmt.Errorf("%w: API key %d, version %d, before the client has logged in", errLogin, key, version)
	}
	r, err := walkRequest(key, version, frame[8:])
	if err == nil {
		err = r.decode()
	}
	if err != nil {
		return nil, false, err
	}
	switch req := r.req.(type) {
	case *kmsg.ApiVersionsRequest:
		resp, err := handleApiVersions(l.c.b, ctx, &RequestContext{Key: key, Version: version, ClientID: r.clientID, Mode: l.c.mode, Listener: l.c.Listener}, req)
		if err != nil {
			return nil, false, err
		}
		return reply(resp), false, nil
	case *kmsg.SASLHandshakeRequest:
		resp, err := l.handshake(req)
		return reply(resp), false, err
	case *kmsg.SASLAuthenticateRequest:
		resp, in, err := l.authenticate(ctx, req)
		return reply(resp), in, err
	}
	return nil, false, errLogin
}

// handshake takes the name of a mechanism. Once an unknown one is answered, the connection is
// closed, as in Kafka.
func (l *loginState) handshake(req *kmsg.SASLHandshakeRequest) (*kmsg.SASLHandshakeResponse, error) {
	resp := req.ResponseKind().(*kmsg.SASLHandshakeResponse)
	resp.SupportedMechanisms = l.c.b.mechanisms(l.c.Protocol)
	if !slices.Contains(resp.SupportedMechanisms, req.Mechanism) {
		resp.ErrorCode = kerr.UnsupportedSaslMechanism.Code
		return resp, fmt.Errorf("%w: the client wants the mechanism %.32q, and this listener has %q", errLogin, req.Mechanism, resp.SupportedMechanisms)
	}
	l.mechanism, l.bare = req.Mechanism, req.Version == 0
	if m := auth.ParseMechanism(req.Mechanism); m != 0 {
		l.scram = auth.NewSCRAM(m, func() *auth.Users {
			l.users = l.c.b.cfg.Cluster.Image().Users
			return l.users
		})
	}
	return resp, nil
}

// authenticate takes a token.
func (l *loginState) authenticate(ctx context.Context, req *kmsg.SASLAuthenticateRequest) (resp *kmsg.SASLAuthenticateResponse, in bool, err error) {
	resp = req.ResponseKind().(*kmsg.SASLAuthenticateResponse)
	answer, in, err := l.step(ctx, req.SASLAuthBytes)
	resp.SASLAuthBytes = answer
	if answer == nil {
		resp.SASLAuthBytes = []byte{}
	}
	if err != nil {
		resp.ErrorCode = kerr.SaslAuthenticationFailed.Code
		resp.ErrorMessage = kmsg.StringPtr("Authentication failed: invalid credentials with SASL mechanism " + l.mechanism)
		return resp, false, err
	}
	if in && !l.c.expires.IsZero() {
		resp.SessionLifetimeMillis = l.c.expires.Sub(l.c.b.cfg.Clock.Now()).Milliseconds()
	}
	return resp, in, nil
}

// step takes a token of the mechanism. With in the client has logged in. An error comes after
// loginDelay.
func (l *loginState) step(ctx context.Context, token []byte) (answer []byte, in bool, err error) {
	b := l.c.b
	began := b.cfg.Clock.Now()
	var user string
	var expires time.Time
	switch {
	case l.scram != nil:
		answer, user, err = l.scram.Step(token)
		l.claimed = l.scram.User()
	case l.mechanism == auth.OAuthBearer:
		answer, user, expires, err = l.bearer(ctx, token)
	default:
		l.claimed = auth.PlainUser(token)
		user, err = l.checkPlain(ctx, token)
	}
	if err == nil && user != "" {
		err = l.c.loggedIn(user, l.users.Account(user), l.mechanism, expires)
	}
	if err != nil {
		_ = clock.Sleep(ctx, b.cfg.Clock, loginDelay-b.cfg.Clock.Now().Sub(began))
		return nil, false, fmt.Errorf("%w: %s: %w", errLogin, l.mechanism, err)
	}
	if user != "" {
		b.audit.LoggedIn(l.c.attempt(), l.mechanism)
	}
	if answer == nil {
		answer = []byte{}
	}
	return answer, user != "", nil
}

// attempt describes the client's login for the log.
func (c *conn) attempt() auth.Attempt {
	return auth.Attempt{Principal: c.who.principal, Host: c.who.host, Resource: auth.OfListener, Name: c.Listener}
}

// logRefusal logs why a client could not log in, or may not go on without logging in again. The
// error may have details that a stranger must not know; the client is not told it.
func (c *conn) logRefusal(ctx context.Context, claimed string, why error) {
	if ctx.Err() != nil || errors.Is(why, errBadToken) {
		return // the node stops, or the log has the reason
	}
	what := c.attempt()
	if what.Principal = ""; claimed != "" {
		what.Principal = auth.User(claimed)
	}
	c.b.audit.LoginRefused(what, strings.TrimPrefix(why.Error(), errLogin.Error()+": "))
}

// invalidToken is the answer to a token that is refused (RFC 7628, section 3.2.2). It is the same
// for every fault of the token.
const invalidToken = `{"status":"invalid_token"}`

// bearer takes a message of OAUTHBEARER, and returns when the token expires. A bad token is
// answered in two steps: the client reads invalidToken, asks for the end with a byte 0x01, and is
// refused.
func (l *loginState) bearer(ctx context.Context, message []byte) (answer []byte, user string, expires time.Time, err error) {
	if l.badToken {
		return nil, "", time.Time{}, errBadToken
	}
	token, as, err := auth.ParseBearer(message)
	if err != nil {
		return nil, "", time.Time{}, err
	}
	user, expires, err = l.c.b.cfg.Tokens(ctx, token, l.c.b.cfg.Clock.Now())
	if err == nil && as != "" && as != user {
		l.claimed, err = as, fmt.Errorf("the token is that of the user %q", user)
	}
	if err != nil {
		l.badToken = true
		l.c.logRefusal(ctx, l.claimed, fmt.Errorf("%s: %w", l.mechanism, err))
		return []byte(invalidToken), "", time.Time{}, nil
	}
	l.claimed = user
	return nil, user, expires, nil
}

// errBadToken ends a login whose token was refused, which is in the log already.
var errBadToken = errors.New("the token was refused")

// loggedIn makes a user the one whose requests these are. A client that logs in again must be the
// same user. account is nil for a token. expires is zero for credentials that do not expire.
func (c *conn) loggedIn(user string, account *auth.Account, mechanism string, expires time.Time) error {
	now := c.b.cfg.Clock.Now()
	if c.user != "" && (c.user != user || c.mechanism != mechanism) {
		return errors.New("a client that logs in again must be the same user, by the same mechanism")
	}
	c.user, c.mechanism, c.since, c.expires = user, mechanism, now, time.Time{}
	if ms := c.b.configLayers(c.b.cfg.Cluster.Image()).BrokerNumber(config.MaxReauthenticated); ms > 0 {
		c.expires = now.Add(config.Milliseconds(ms))
	}
	if least := now.Add(minSession); !expires.IsZero() && expires.Before(least) {
		expires = least
	}
	if c.expires.IsZero() || !expires.IsZero() && expires.Before(c.expires) {
		c.expires = expires
	}
	c.who = newCaller(auth.User(user), c.host())
	if mechanism != auth.OAuthBearer {
		c.who.user, c.who.account = user, account
	}
	return nil
}

// mechanisms returns the mechanisms by which clients can log in on a listener.
func (b *Broker) mechanisms(p config.Protocol) []string {
	l := b.configLayers(b.cfg.Cluster.Image())
	list := config.SplitList(l.BrokerValue(config.SASLMechanisms))
	open := !p.TLS() && !l.IsSet(config.SASLMechanisms)
	return slices.DeleteFunc(list, func(m string) bool {
		return open && (m == auth.Plain || m == auth.OAuthBearer) || m == auth.OAuthBearer && b.cfg.Tokens == nil
	})
}

// checkPlain checks a token of PLAIN.
func (l *loginState) checkPlain(ctx context.Context, token []byte) (user string, err error) {
	err = l.c.b.inTurn(ctx, func(users *auth.Users) (err error) {
		l.users = users
		user, err = auth.CheckPlain(token, users)
		return err
	})
	return user, err
}

// CheckPassword checks the password of a user. The error matches auth.ErrCredentials if the user
// does not exist or has another one.
func (b *Broker) CheckPassword(ctx context.Context, user, password string) error {
	return b.inTurn(ctx, func(users *auth.Users) error { return auth.CheckPassword(user, password, users) })
}

// CheckToken returns the user and the end of a token, if clients can log in with it on a listener
// with TLS.
func (b *Broker) CheckToken(ctx context.Context, token string) (user string, ends time.Time, err error) {
	if !slices.Contains(b.mechanisms(config.SASLSSL), auth.OAuthBearer) {
		return "", time.Time{}, errors.New("this node takes no tokens")
	}
	return b.cfg.Tokens(ctx, token, b.cfg.Clock.Now())
}

// inTurn checks a password. Only some of these checks run at a time, because each takes
// milliseconds of a processor.
func (b *Broker) inTurn(ctx context.Context, check func(*auth.Users) error) error {
	if _, err := clock.Recv(b.cfg.Clock, ctx, b.passwordChecks); err != nil {
		return err
	}
	defer func() { b.passwordChecks <- struct{}{} }()
	return check(b.cfg.Cluster.Image().Users)
}

// newPasswordChecks returns a channel with a turn for each check that may run at a time: on half of
// the processors.
func newPasswordChecks() chan struct{} {
	n := max(runtime.GOMAXPROCS(0)/2, 1)
	turns := make(chan struct{}, n)
	for range n {
		turns <- struct{}{}
	}
	return turns
}

// checkSession returns an error if the client must log in again before this request, or if its user
// was deleted.
func (c *conn) checkSession(ctx context.Context, key int16) error {
	if c.user == "" || c.refused != nil {
		return c.refused
	}
	err := c.sessionEnded(key)
	if err != nil {
		c.logRefusal(ctx, c.user, err)
	}
	return err
}

func (c *conn) sessionEnded(key int16) error {
	if c.who.deleted(c.b.cfg.Cluster.Image().Users) {
		return fmt.Errorf("%w: the user %q was deleted", errLogin, c.user)
	}
	if !c.expires.IsZero() && key != int16(kmsg.SASLHandshake) && key != int16(kmsg.SASLAuthenticate) && !c.b.cfg.Clock.Now().Before(c.expires) {
		return fmt.Errorf("%w: the user %q has to log in again, and did not", errLogin, c.user)
	}
	return nil
}
