package httpserver

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"time"

	"github.com/chronik-go/chronik/internal/auth"
)

// Access says which clients may read something.
type Access int

// The values of Access.
const (
	// Everyone admits clients without authentication.
	Everyone Access = iota
	// Users are the clients with a certificate, and the users of the cluster.
	Users
	// Admins are the super users among them.
	Admins
	// AdminsOrLocal admits super users, and local clients that connect to localhost or a loopback address without
	// a proxy.
	AdminsOrLocal
	// UsersOrLocal admits Users and those local clients.
	UsersOrLocal
)

// local says whether programs on the node's machine have access.
func (a Access) local() bool { return a == AdminsOrLocal || a == UsersOrLocal }

// admins says whether only super users have access, apart from local clients.
func (a Access) admins() bool { return a == Admins || a == AdminsOrLocal }

// Identities authenticates clients. Its methods are safe for concurrent use.
type Identities interface {
	// ByCertificate returns the principal of a client certificate that the TLS handshake has verified.
	ByCertificate(*x509.Certificate) (auth.Principal, error)
	// ByPassword checks a user's password, and returns its account. The error matches auth.ErrCredentials if the user
	// does not exist or has another password, and is ErrNotReady while the users are not known.
	ByPassword(ctx context.Context, user, password string) (*auth.Account, error)
	// NoteUse records that a client has used its password for a service that makes no Kafka requests in its name.
	NoteUse(client auth.Connection, service string)
	// ByToken returns the content of an identity provider's token, if it is valid.
	ByToken(ctx context.Context, token string) (*auth.Token, error)
	// Now returns the time against which a token's expiry is checked.
	Now() time.Time
	// Super says whether a user, or one of its groups, is a super user.
	Super(auth.Identity) bool
}

const (
	// passwordWait bounds how long a client waits until its password is checked.
	passwordWait = 10 * time.Second
	// refusalDelay is the time from the check of a wrong password to the answer.
	refusalDelay = 100 * time.Millisecond
	// probeWait is the timeout for the password check of a health probe.
	probeWait = 500 * time.Millisecond
)

// guard authenticates and authorizes HTTP requests. hosts and refuses are Config.Hosts and Config.ConsoleRefuses.
type guard struct {
	identities Identities
	audit      *auth.Audit
	hosts      []string
	refuses    func() AuthMethods
	checking   chan struct{} // a semaphore: one password check at a time, because each costs milliseconds of CPU
}

func newGuard(cfg *Config) *guard {
	return &guard{identities: cfg.Identities, audit: cfg.Audit, hosts: cfg.Hosts, refuses: cfg.ConsoleRefuses, checking: make(chan struct{}, 1)}
}

// refusal is the HTTP error response to a denied request.
type refusal struct {
	status int
	text   string
}

// Error implements error.
func (r *refusal) Error() string { return r.text }

// challenge asks the client for a password, if that may help.
func (r *refusal) challenge(w http.ResponseWriter) {
	if r.status == http.StatusUnauthorized {
		w.Header().Set("WWW-Authenticate", `Basic realm="chronik", charset="UTF-8"`)
	}
}

// ErrNotReady refuses credentials while the node does not know the users, or the revoked certificates.
var ErrNotReady error = &refusal{http.StatusServiceUnavailable, "the node does not know the cluster's users yet: try again later"}

var (
	errUnauthenticated = &refusal{http.StatusUnauthorized, "this needs a client certificate signed by the cluster's CA (chronik " +
		"cert client), or the name and password of a user"}
	errRemote = &refusal{http.StatusUnauthorized, errUnauthenticated.text + ", or a direct request to localhost from the node's machine, not through a proxy"}
	errPlain  = &refusal{http.StatusForbidden, "this needs https, and a client certificate signed by the cluster's CA " +
		"(chronik cert client) or the name and password of a user"}
	errAdmins = &refusal{http.StatusForbidden, "only super users may read this (super.users)"}
	errBusy   = &refusal{http.StatusServiceUnavailable, "too many passwords are being checked: try again later"}
)

// only wraps next, so that it serves only authorized clients.
func (g *guard) only(a Access, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case a == Everyone && g.rebindingRisk(r):
			answer(w, errHost)
			return
		case a == Everyone, a.local() && isLocal(r):
			next.ServeHTTP(w, r)
			return
		}
		if who, ok := g.superByToken(r); ok {
			g.audit.Allowed(g.attempt(who, r), func() string { return "a super user" })
			next.ServeHTTP(w, r)
			return
		}
		who, err := g.identify(r)
		if a.local() && errors.Is(err, errUnauthenticated) {
			err = errRemote
		}
		what := g.attempt(who, r)
		switch {
		case err != nil:
			g.audit.LoginRefused(what, err.Error())
			answer(w, err)
		case a.admins() && !g.identities.Super(who.Alone()):
			g.audit.Refused(what, false, errAdmins.Error)
			answer(w, errAdmins)
		default:
			g.audit.Allowed(what, func() string { return "a user of the cluster" })
			next.ServeHTTP(w, r)
		}
	})
}

// superByToken returns the user of a request that has a super user's token. Other tokens do not count as Users, because
// no ACL limits what those read, and the identity provider may know anybody.
func (g *guard) superByToken(r *http.Request) (who auth.Principal, ok bool) {
	text, ok := bearer(r)
	var v Visitor
	if !ok || g.useToken(&v, r, g.refused(), text) != nil {
		return "", false
	}
	return v.Token.Principal, g.identities.Super(v.Token.Identity)
}

// refused returns the authentication methods that the console rejects.
func (g *guard) refused() AuthMethods {
	if g.refuses == nil {
		return AuthMethods{}
	}
	return g.refuses()
}

// may reports whether a client is authorized for the detailed health response.
func (g *guard) may(a Access, r *http.Request) bool {
	ctx, cancel := context.WithTimeout(r.Context(), probeWait)
	defer cancel()
	return g.admits(a, r.WithContext(ctx))
}

// admits reports whether a client has an access without which it still gets an answer. Such clients often have no
// credentials, so only a wrong password is audited as a failed authentication.
func (g *guard) admits(a Access, r *http.Request) bool {
	if a == Everyone {
		return !g.rebindingRisk(r)
	}
	if a.local() && isLocal(r) {
		return true
	}
	if _, ok := g.superByToken(r); ok {
		return true
	}
	who, err := g.identify(r)
	if _, _, tried := r.BasicAuth(); err != nil && tried {
		g.audit.LoginRefused(g.attempt(who, r), err.Error())
	}
	return err == nil && (!a.admins() || g.identities.Super(who.Alone()))
}

func (g *guard) attempt(who auth.Principal, r *http.Request) auth.Attempt {
	return auth.Attempt{Principal: who, Host: auth.HostOf(remoteOf(r)), Operation: auth.Read.String(), Resource: auth.OfAdmin, Name: r.URL.Path}
}

// refusalOf returns the answer for an error. It does not reveal whether a user exists.
func refusalOf(err error) *refusal {
	said := &refusal{http.StatusForbidden, "the certificate is refused"}
	if errors.Is(err, auth.ErrCredentials) {
		said = &refusal{http.StatusUnauthorized, "invalid credentials"}
	}
	errors.As(err, &said)
	return said
}

// answer writes the plain-text HTTP error response for err.
func answer(w http.ResponseWriter, err error) {
	said := refusalOf(err)
	said.challenge(w)
	http.Error(w, said.text, said.status)
}

// identify authenticates the sender of a request. On failure it returns an error, and the identity that the
// client claimed.
func (g *guard) identify(r *http.Request) (auth.Principal, error) {
	secure := secureOf(r)
	if secure == nil && !overLoopback(r) {
		return "", errPlain
	}
	if user, password, ok := r.BasicAuth(); ok {
		account, err := g.check(r.Context(), user, password)
		g.identities.NoteUse(auth.Connection{User: user, Account: account, Remote: remoteOf(r)}, "metrics")
		return auth.User(user), err
	}
	if secure != nil {
		if shown := secure.ConnectionState().PeerCertificates; len(shown) > 0 {
			who, err := g.identities.ByCertificate(shown[0])
			if err != nil {
				return "", fmt.Errorf("the certificate of %q: %w", shown[0].Subject, err)
			}
			return who, nil
		}
	}
	return "", errUnauthenticated
}

// check verifies a password. Only one check runs at a time, so it may have to wait.
func (g *guard) check(ctx context.Context, user, password string) (*auth.Account, error) {
	wait, cancel := context.WithTimeout(ctx, passwordWait)
	defer cancel()
	select {
	case g.checking <- struct{}{}:
	case <-wait.Done():
		return nil, errBusy
	}
	// A refused client is answered a fixed time after the check began, because the time that the
	// check takes depends on the user.
	delay, stop := context.WithTimeout(ctx, refusalDelay)
	defer stop()
	account, err := g.identities.ByPassword(wait, user, password)
	<-g.checking
	if wait.Err() != nil {
		return nil, errBusy
	}
	if err != nil {
		<-delay.Done()
	}
	return account, err
}

func remoteOf(r *http.Request) net.Addr {
	if c := connOf(r); c != nil {
		return c.RemoteAddr()
	}
	return nil
}

// handshakeFailed logs a client whose certificate was refused.
func (g *guard) handshakeFailed(client net.Addr, why error) {
	var theirs *net.OpError // the client rejected this node's certificate, or the handshake timed out
	if g.audit == nil || errors.As(why, &theirs) || errors.Is(why, io.EOF) {
		return
	}
	g.audit.LoginRefused(auth.Attempt{Host: auth.HostOf(client), Resource: auth.OfAdmin}, why.Error())
}
