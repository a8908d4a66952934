package httpserver

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strings"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/netlimit"
	"github.com/chronik-go/chronik/internal/base/waits"
	"github.com/chronik-go/chronik/internal/config"
)

// APIConfig configures the listener of an HTTP API: the schema registry or the gateway. Fields without a
// comment are as in Config.
type APIConfig struct {
	Addr         string
	Logger       *slog.Logger
	TLS          *tls.Config
	Identities   Identities
	Audit        *auth.Audit
	Hosts        []string
	LargeHeaders bool
	// Waits learns of the limits that clients share. It may be nil.
	Waits *waits.Monitor
	// Origins lists the origins of the web pages that may use the API from other sites.
	Origins []string
	// Open admits unauthenticated clients as auth.Anonymous.
	Open bool
	// HasCredentials says whether the cluster has users, or the node an issuer of tokens.
	HasCredentials func() bool
	// Refuses returns the authentication methods that this API rejects.
	Refuses func() AuthMethods
	// Users returns the users of the cluster.
	Users func() *auth.Users
	// Policy returns the ACLs in force, nil if they are off. It fails if ACLs or users matter for a
	// client, and the node can't find out whether they have changed.
	Policy func(ctx context.Context, loggedIn bool) (*auth.Policy, error)
}

// apiListener is the listener of an HTTP API. It authenticates the clients.
type apiListener struct {
	APIConfig
	port    string // the prefix of the API's flags
	title   string // the API's name in messages
	server  *Config
	guard   *guard
	ln      *netlimit.Listener
	origins http.CrossOriginProtection

	passwords *auth.PasswordCache
}

// listenAPI opens an apiListener with a connection limit.
func listenAPI(cfg APIConfig, port, title string, connections int, limit waits.Limit) (*apiListener, error) {
	inner, err := net.Listen("tcp", cfg.Addr)
	if err != nil {
		return nil, fmt.Errorf("%s address %s: %w (another --%s-addr, or none)", title, cfg.Addr, err, port)
	}
	server := &Config{Logger: cfg.Logger, TLS: cfg.TLS, Identities: cfg.Identities, Audit: cfg.Audit, Hosts: cfg.Hosts, LargeHeaders: cfg.LargeHeaders}
	return &apiListener{
		APIConfig: cfg, port: port, title: "the " + title, server: server, guard: newGuard(server),
		ln:        netlimit.New(inner, netlimit.Config{Total: connections, PerAddr: connections * 3 / 4, Waits: cfg.Waits, Limit: limit}),
		passwords: auth.NewPasswordCache(),
	}, nil
}

// admit authenticates a request. It returns the sender, and the ACLs in force.
func (d *apiListener) admit(r *http.Request) (*Visitor, *auth.Policy, error) {
	if d.origins.Check(r) != nil && !d.trustsOrigin(r) {
		why := "cross-origin requests may not change anything through " + d.title
		if d.port == config.HTTPPort {
			why += ": to allow a web page, add its origin to --http-cors-origins"
		}
		return nil, nil, &refusal{http.StatusForbidden, why}
	}
	secure := secureOf(r)
	hasCertificate := secure != nil && len(secure.ConnectionState().PeerCertificates) > 0
	policy, err := d.Policy(r.Context(), hasCertificate || r.Header.Get("Authorization") != "")
	if err != nil {
		return nil, nil, &refusal{http.StatusServiceUnavailable, err.Error()}
	}
	v := &Visitor{Connection: auth.Connection{Remote: remoteOf(r)}}
	if err := d.identify(v, r); err != nil {
		var claimed auth.Principal
		if v.User != "" {
			claimed = auth.User(v.User)
		}
		d.Audit.LoginRefused(d.guard.attempt(claimed, r), err.Error())
		return nil, nil, err
	}
	return v, policy, nil
}

// identify authenticates the visitor. After an error, v.User is the user that the client claims to be.
func (d *apiListener) identify(v *Visitor, r *http.Request) error {
	if d.Open && r.Header.Get("Authorization") != "" && !d.HasCredentials() { // The header is meant for a proxy.
		r = r.Clone(r.Context())
		r.Header.Del("Authorization")
	}
	var refuses AuthMethods
	if secureOf(r) != nil || r.Header.Get("Authorization") != "" {
		refuses = d.Refuses()
	}
	if user, password, ok := r.BasicAuth(); ok && user != "" {
		if secureOf(r) == nil && !overLoopback(r) {
			return errPlain
		}
		v.User = user
		if refuses.Passwords {
			return d.methodRejected()
		}
		return d.checkPassword(v, r, password)
	}
	switch err := d.guard.authenticate(v, r, refuses); {
	case errors.Is(err, errNoTokens):
		return d.methodRejected()
	case err != nil, v.Name() != "":
		return err
	case !d.Open:
		return errUnauthenticated
	case fromPage(r) && !d.guard.knowsHost(r.Host) && !d.trustsOrigin(r): // see guard.rebindingRisk
		return errHost
	}
	return nil
}

// fromPage says whether a web page may have made a request. Browsers name the page's origin in every request but a
// GET or a HEAD. Other headers are weaker evidence: programs such as PowerShell also send a Mozilla user agent, and
// Node.js sends Accept-Language as browsers do.
func fromPage(r *http.Request) bool {
	reads := r.Method == http.MethodGet || r.Method == http.MethodHead
	return r.Header.Get("Origin") != "" || reads && strings.HasPrefix(r.UserAgent(), "Mozilla/")
}

func (d *apiListener) methodRejected() error {
	return &refusal{http.StatusForbidden, "no Kafka listener of this node authenticates clients by a password or a token " +
		"alone, so " + d.title + " accepts it only with --" + d.port + "-access users"}
}

// checkPassword verifies the password of v.User, which takes milliseconds, and sets v.Account. It caches a success for as
// long as the user keeps that password.
func (d *apiListener) checkPassword(v *Visitor, r *http.Request, password string) (err error) {
	v.Account = d.passwords.Known(v.User, password, d.Users())
	if v.Account != nil {
		return nil
	}

	v.Account, err = d.guard.check(r.Context(), v.User, password)
	if err != nil {
		return err
	}
	d.Audit.LoggedIn(d.guard.attempt(auth.User(v.User), r), "a password for "+d.title)
	d.passwords.Add(v.User, password, d.Users())
	return nil
}
