package node

import (
	"context"
	"crypto/x509"
	"errors"
	"net"
	"os"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/certs"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/kafka/broker"
	"github.com/chronik-go/chronik/internal/node/httpserver"
)

// metricsAccess translates the values of --metrics-access.
var metricsAccess = map[string]httpserver.Access{
	config.ForEveryone: httpserver.Everyone,
	config.ForUsers:    httpserver.Users,
	config.ForAdmins:   httpserver.Admins,
	config.ForLocal:    httpserver.UsersOrLocal,
}

func (n *Node) openAdmin() (err error) {
	if n.cfg.AdminAddr == "" {
		return nil
	}
	cfg := httpserver.Config{
		Addr: n.cfg.AdminAddr, Ready: n.readiness, Healthy: n.Err, Notes: n.notes, Gatherer: n.reg, Logger: n.log,
		MaxConnections: n.cfg.MaxAdminConnections(), LargeHeaders: n.cfg.LargeAdminHeaders(),
		Metrics: metricsAccess[n.cfg.MetricsFor()], Names: metricsAccess[n.cfg.MetricNamesFor()], Secret: n.pseudonymSecret,
		Profiles: httpserver.Admins, Identities: identities{n}, Audit: n.audit, Hosts: n.ownNames(), MetricsTokenFile: n.cfg.MetricsTokenFile,
	}
	cfg.ConsoleRefuses = identities{n}.refusedBy(n.cfg) // Its rule for tokens also applies to metrics and profiles.
	if n.console != nil {
		cfg.Console = n.console
		switch {
		case n.cfg.ConsoleFor() == config.ForUsers:
			cfg.ConsoleAccess = httpserver.Users
		case n.cfg.ConsoleAccess == "":
			cfg.ConsoleAccess = httpserver.AdminsOrLocal
		}
	}
	if n.cfg.CertsDir != "" {
		cfg.TLS = n.certs.stores[n.cfg.CertsDir].Server(certs.Requested)
	}
	if n.cfg.TrustsLocal() && (n.cfg.CertsDir == "" || n.cfg.AdminIsLocal()) {
		cfg.Profiles = httpserver.AdminsOrLocal
	}
	if n.cfg.Protected() {
		cfg.Ready = n.withoutCause(cfg.Ready)
		cfg.Healthy = n.withoutCause(cfg.Healthy)
	}
	if n.admin, err = httpserver.Start(cfg); err == nil {
		registerListener(n.reg, "admin", "the admin address", n.admin)
	}
	return err
}

var errFatal = errors.New("stopping after a fatal error: the node's log has the cause")

// withoutCause returns a health check that does not tell a fatal error, which may name a topic.
func (n *Node) withoutCause(check func() error) func() error {
	return func() error {
		err := check()
		if n.Err() != nil {
			return errFatal
		}
		return err
	}
}

// pseudonymSecret returns the cluster's id, which is random and the same on all nodes, and which only the clients of a
// Kafka listener learn. A node without a core has no metric with a name.
func (n *Node) pseudonymSecret() string {
	if c := n.core.Load(); c != nil {
		return c.metadata.Image().ClusterID
	}
	return ""
}

// apiConfig returns the authentication and TLS settings of an HTTP API listener.
func apiConfig(n *Node, c *Core, api config.API) httpserver.APIConfig {
	cfg := httpserver.APIConfig{
		Addr: api.Addr, Logger: n.log, Identities: identities{n}, Audit: n.audit, Hosts: n.ownNames(),
		Open: api.For(n.cfg) == config.ForEveryone, Refuses: identities{n}.refusedBy(api.AsConsole(n.cfg)),
		Users: n.Users, Policy: c.broker.Guard().CurrentPolicy, LargeHeaders: n.readsGroups(), Waits: c.env.Waits,
		HasCredentials: func() bool { return n.tokens != nil || c.metadata.Image().Users.Len() > 0 },
	}
	if n.cfg.CertsDir != "" {
		cfg.TLS = n.certs.stores[n.cfg.CertsDir].Server(certs.Requested)
	}
	return cfg
}

// ownNames returns the host names of this node: those of its addresses, and its machine's.
func (n *Node) ownNames() (names []string) {
	addrs := []string{n.cfg.AdminAddr, n.cfg.Registry.Addr, n.cfg.HTTP.Addr, n.cfg.PeerAddr()}
	for _, l := range n.cfg.Listeners() {
		names = append(names, l.Host)
		addrs = append(addrs, l.Addr)
	}
	for _, addr := range addrs {
		if host, _, err := net.SplitHostPort(addr); err == nil {
			names = append(names, host)
		}
	}
	if n.oidcClient != nil {
		names = append(names, n.oidcClient.ConsoleURL().Hostname())
	}
	if machine, err := os.Hostname(); err == nil {
		names = append(names, machine)
	}
	return slices.DeleteFunc(names, func(name string) bool { return name == "" })
}

// AdminAddr returns the address of the admin listener, empty if there is none.
func (n *Node) AdminAddr() string {
	if n.admin == nil {
		return ""
	}
	return n.admin.Addr()
}

// identities authenticates the clients of the HTTP listeners.
type identities struct{ n *Node }

// ByCertificate implements httpserver.Identities.
func (i identities) ByCertificate(shown *x509.Certificate) (auth.Principal, error) {
	if !i.n.certs.caughtUp.Load() { // The certificate may have been revoked while the node was down.
		return "", httpserver.ErrNotReady
	}
	name, err := i.n.certs.clientName(shown)
	return auth.User(name), err
}

// ByPassword implements httpserver.Identities.
func (i identities) ByPassword(ctx context.Context, user, password string) (*auth.Account, error) {
	b := i.broker()
	if b == nil {
		return nil, httpserver.ErrNotReady
	}
	return b.Guard().CheckPassword(ctx, user, password)
}

// NoteUse implements httpserver.Identities.
func (i identities) NoteUse(client auth.Connection, service string) {
	if b := i.broker(); b != nil {
		b.NotePasswordUse(client, service)
	}
}

// ByToken implements httpserver.Identities.
func (i identities) ByToken(ctx context.Context, token string) (*auth.Token, error) {
	b := i.broker()
	if b == nil {
		return nil, httpserver.ErrNotReady
	}
	return b.Guard().CheckToken(ctx, token)
}

// refusedBy returns a function that lists the authentication methods which the console rejects under cfg.
func (i identities) refusedBy(cfg *config.Node) func() httpserver.AuthMethods {
	return func() httpserver.AuthMethods {
		certificates, passwords := cfg.ConsoleTakes(!i.passwordless())
		tokens := cfg.ConsoleTakesTokens(i.mechanismsSet())
		return httpserver.AuthMethods{Certificates: !certificates, Passwords: !passwords, Tokens: !tokens}
	}
}

// passwordless reports whether no password-based SASL mechanism is enabled.
func (i identities) passwordless() bool {
	if i.broker() == nil {
		return false
	}
	n := i.n
	img := n.core.Load().metadata.Image()
	enabled := config.SplitList(layers(n.cfg, n.cfg.Static(), img).BrokerValue(config.SASLMechanisms))
	return !slices.ContainsFunc(enabled, func(m string) bool { return m != auth.OAuthBearer && m != auth.GSSAPI })
}

// mechanismsSet reports whether the enabled SASL mechanisms are configured explicitly. Listeners without TLS accept
// tokens only then.
func (i identities) mechanismsSet() bool {
	n := i.n
	return i.broker() != nil &&
		layers(n.cfg, n.cfg.Static(), n.core.Load().metadata.Image()).IsSet(config.SASLMechanisms)
}

// Super implements httpserver.Identities. Until the node is ready, only the super users of its own
// configuration count.
func (i identities) Super(who auth.Identity) bool {
	if b := i.broker(); b != nil {
		return b.Guard().Super(who)
	}
	return auth.ParseSuperUsers(i.n.cfg.Static()[config.SuperUsers])[who.Principal]
}

// broker returns the broker once the node is ready, and nil before. Until then the node's metadata may be stale, and
// include users that were deleted since.
func (i identities) broker() *broker.Broker {
	select {
	case <-i.n.ready:
		return i.n.core.Load().broker
	default:
		return nil
	}
}

// Now implements httpserver.Identities.
func (i identities) Now() time.Time { return i.n.credentialTime() }
