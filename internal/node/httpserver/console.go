package httpserver

import (
	"context"
	"net/http"
	"strings"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/config"
)

// Console serves the web console on all paths that no API uses.
type Console interface {
	ServeConsole(w http.ResponseWriter, r *http.Request, v *Visitor)
}

// AuthMethods is a set of authentication methods.
type AuthMethods struct{ Certificates, Passwords, Tokens bool }

// Visitor is a client that requests a page of the console, as far as the connection identifies it.
type Visitor struct {
	// Connection has the address of the browser, and the certificate or the token that the browser or a proxy has
	// shown, if any.
	auth.Connection
	// Valid says whether that certificate or token is still accepted. It is nil if there is none.
	Valid func() bool
	// Entered writes the visitor's authentication with that certificate or token to the audit log.
	Entered func()
	// Open says that the visitor may use the console without authenticating.
	Open bool
	// Secure reports that no other program can read the connection, so that a password may be sent
	// over it.
	Secure bool
	// NoPasswords says that the console rejects password authentication (Config.ConsoleRefuses).
	NoPasswords bool
	// Encrypted says that the browser speaks TLS.
	Encrypted bool
	// CheckPassword checks a user's password. Its error may be shown to the visitor.
	CheckPassword func(ctx context.Context, user, password string) error
	// UseToken verifies a token, and identifies the visitor by it as if it were in the Authorization header. It logs nothing.
	UseToken func(ctx context.Context, token string) error
	// NoTokens is the reason why UseToken would refuse even a valid token, or nil.
	NoTokens error
	// Refused writes a failed login to the audit log.
	Refused func(why error)
}

// console adds the Visitor to requests and passes them on to the console. access is Everyone,
// Users, or AdminsOrLocal for programs on the node's machine and users. While crowded returns true,
// connections are closed after the answer.
func (g *guard) console(access Access, crowded func() bool, next Console) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if crowded() {
			w.Header().Set("Connection", "close")
		}
		secure := secureOf(r)
		direct := isLocal(r)
		v := &Visitor{Secure: secure != nil || direct, Encrypted: secure != nil || r.Header.Get("X-Forwarded-Proto") == "https"}
		refuses := g.refused()
		v.NoPasswords = refuses.Passwords
		v.Remote, v.Protocol = remoteOf(r), config.Plaintext
		if c := connOf(r); c != nil {
			v.Local = c.LocalAddr()
		}
		if secure != nil {
			v.Protocol = config.SSL
		}
		if err := g.authenticate(v, r, refuses); err != nil {
			g.audit.LoginRefused(g.attempt("", r), err.Error())
			said := refusalOf(err)
			http.Error(w, said.text, said.status)
			return
		}
		if v.Name() == "" && access == Everyone && g.rebindingRisk(r) {
			answer(w, errHost)
			return
		}
		v.Open = access == Everyone || access == AdminsOrLocal && direct
		v.CheckPassword = func(ctx context.Context, user, password string) error {
			_, err := g.check(ctx, user, password)
			if err != nil {
				g.audit.LoginRefused(g.attempt(auth.User(user), r), err.Error())
			} else {
				g.audit.LoggedIn(g.attempt(auth.User(user), r), "the console's form")
			}
			return err
		}
		v.UseToken = func(ctx context.Context, token string) error {
			return g.useToken(v, r.WithContext(ctx), refuses, token)
		}
		v.Refused = func(why error) { g.audit.LoginRefused(g.attempt("", r), why.Error()) }
		if secure == nil && !overLoopback(r) {
			v.NoTokens = errPlainTokens
		} else if refuses.Tokens {
			v.NoTokens = errNoTokens
		}
		next.ServeConsole(w, r, v)
	})
}

// errToken refuses a token. The log says why.
var errToken = &refusal{http.StatusUnauthorized, "the token is refused"}

// tokenRefusal matches both errToken and its cause.
type tokenRefusal struct{ cause error }

// Error begins with the text of errToken once, even if the cause has it too.
func (t tokenRefusal) Error() string {
	prefix := errToken.text + ": "
	return prefix + strings.TrimPrefix(t.cause.Error(), prefix)
}

// Unwrap returns errToken and the cause.
func (t tokenRefusal) Unwrap() []error { return []error{errToken, t.cause} }

var errPlainTokens = &refusal{http.StatusForbidden, "the connection to the node is not encrypted: give the node certificates " +
	"(--certs-dir), and connect with https, also from a proxy"}

// errNoTokens rejects a valid token that no Kafka listener would accept on its own.
var errNoTokens = &refusal{http.StatusForbidden, "no Kafka listener of this node authenticates clients by a token alone, " +
	"so the console accepts tokens only with --console-access users"}

// authenticate identifies the visitor by a token or a certificate. The token takes precedence, because an
// authenticating proxy forwards its users' tokens but presents its own certificate.
func (g *guard) authenticate(v *Visitor, r *http.Request, refuses AuthMethods) error {
	if token, ok := bearer(r); ok {
		return g.useToken(v, r, refuses, token)
	}
	secure := secureOf(r)
	if secure == nil || refuses.Certificates || len(secure.ConnectionState().PeerCertificates) == 0 {
		return nil
	}
	shown := secure.ConnectionState().PeerCertificates
	who, err := g.identities.ByCertificate(shown[0])
	if err != nil {
		return err
	}
	v.Certificate = who.Name()
	v.Valid = func() bool { _, err := g.identities.ByCertificate(shown[0]); return err == nil }
	v.Entered = func() { g.audit.LoggedIn(g.attempt(who, r), "certificate") }
	return nil
}

// useToken identifies the visitor by a token. After an error the visitor is unchanged.
func (g *guard) useToken(v *Visitor, r *http.Request, refuses AuthMethods, text string) error {
	if secureOf(r) == nil && !overLoopback(r) {
		return errPlain
	}
	token, err := g.identities.ByToken(r.Context(), text)
	if err == ErrNotReady {
		return err
	}
	if err != nil {
		return tokenRefusal{err}
	}
	if refuses.Tokens {
		return errNoTokens
	}
	v.Certificate = ""
	v.Token = token
	v.Valid = func() bool { return g.identities.Now().Before(token.Expires) }
	v.Entered = func() { g.audit.LoggedIn(g.attempt(token.Principal, r), "token") }
	return nil
}
