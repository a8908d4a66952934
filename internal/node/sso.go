package node

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/oidc"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/kafka/access"
	"github.com/chronik-go/chronik/internal/node/httpserver"
	"github.com/chronik-go/chronik/internal/raft/rpc"
)

// singleSignOn is the node's part of OIDC logins. It implements console.SingleSignOn.
type singleSignOn struct {
	node          *Node
	providerRoots *x509.CertPool // nil without --oidc-ca-file
	oidcClient    *oidc.Client   // nil unless the console has single sign-on

	groupRulesCache groupRulesCache
}

// readOIDC reads the files that the single sign-on flags name.
func (n *Node) readOIDC() (err error) {
	o := n.cfg.OIDC
	if n.providerRoots, err = oidc.Roots(o.CAFile); err != nil {
		return fmt.Errorf("--oidc-ca-file: %w", err)
	}
	if o.ClientID != "" && o.ConsoleURL != "" {
		n.oidcClient, err = oidc.NewClient(o, oidc.HTTPClient(n.providerRoots))
	}
	return err
}

// OIDCClient returns the console's client at the identity provider, or nil.
func (s *singleSignOn) OIDCClient() *oidc.Client { return s.oidcClient }

var errLoginsNeedACLs = errors.New("single sign-on is disabled while ACLs are not enforced, because every user of the identity provider would " +
	"have full access: run chronik acl mode enforce, or start the nodes with --oidc-allow-without-acls")

// AdmitLogins returns an error while the ID tokens of the single sign-on clients are not accepted. This can't be decided
// at startup, because the ACL mode changes at run time.
func (s *singleSignOn) AdmitLogins() error {
	core := s.node.core.Load()
	switch {
	case core == nil:
		return httpserver.ErrNotReady
	case !s.node.cfg.OIDC.WithoutACLs && !access.Enforced(core.broker.Guard().Policy()):
		return errLoginsNeedACLs
	}
	return nil
}

// LoginClaims returns the claims that a login's ID token should have.
func (s *singleSignOn) LoginClaims() oidc.Claims {
	cfg := s.node.cfg
	return oidc.Claims{
		User:   cmp.Or(cfg.OIDC.UserClaim, cfg.Kafka[config.OAuthUserClaim]),
		Groups: s.node.groupRules().Claims(cfg.OIDC.GroupsClaim),
	}
}

// LoginConfig returns what chronik login needs. Its ClientID is empty without single sign-on. The node must be ready.
func (s *singleSignOn) LoginConfig() oidc.LoginConfig {
	cfg, core := s.node.cfg, s.node.core.Load()
	login := oidc.LoginConfig{Issuer: cfg.OIDC.Issuer, ClientID: cfg.OIDC.CLIClient(), Scopes: cfg.OIDC.ScopeList(), Brokers: []string{}}
	login.Claims = s.LoginClaims()

	listeners := slices.DeleteFunc(cfg.Listeners(), func(l config.Listener) bool {
		return !l.Protocol.SASL() || !slices.Contains(core.broker.Guard().Mechanisms(l.Protocol), auth.OAuthBearer)
	})
	if len(listeners) == 0 {
		return login
	}
	best := slices.MinFunc(listeners, func(a, b config.Listener) int { return loginRank(a) - loginRank(b) })
	login.TLS = best.Protocol.TLS()
	for _, node := range core.metadata.Image().Nodes {
		if e, ok := node.Endpoint(best.Name); ok {
			login.Brokers = append(login.Brokers, net.JoinHostPort(e.Host, fmt.Sprint(e.Port)))
		}
	}
	slices.Sort(login.Brokers)
	login.Brokers = slices.Compact(login.Brokers)
	return login
}

// loginRank is lowest for the listeners that suit a person on another machine who has only a token.
func loginRank(l config.Listener) int {
	switch {
	case !l.Protocol.TLS():
		return 3
	case l.ClientAuth == config.ClientAuthRequired:
		return 2
	case l.Local():
		return 1
	}
	return 0
}

// EnsureSecret returns once Users has the secret that seals the console's cookies, even if the cluster has no user.
func (s *singleSignOn) EnsureSecret(ctx context.Context) error {
	if s.node.Users() != nil {
		return nil
	}
	// The controller makes the secret with the first change to the users. The logout of an expired session is such a
	// change, and leaves nothing else behind.
	if err := s.node.EndLogin(ctx, nil, time.Unix(0, 0)); err != nil {
		return err
	}
	_, err := s.node.core.Load().controller.Read(ctx)
	return err
}

// AwaitLogouts returns nil once Users is recent enough to tell whether a session has ended. The node must be ready.
func (s *singleSignOn) AwaitLogouts(ctx context.Context) error {
	return s.node.core.Load().broker.Guard().AwaitCurrent(ctx)
}

// RouteRefresh passes a sealed session to Console.RefreshLogin on the node that is responsible for it. All nodes try
// the same nodes in the same order, which choice determines. The node must be ready.
func (s *singleSignOn) RouteRefresh(ctx context.Context, choice uint64, sealed []byte) ([]byte, error) {
	n := s.node
	ids := slices.Sorted(maps.Keys(n.core.Load().metadata.Image().Nodes))
	first := choice % uint64(len(ids))
	for _, id := range slices.Concat(ids[first:], ids[:first]) {
		if id == n.ID() {
			break
		}
		if n.Reaches(id) != nil {
			continue
		}
		// The call fails at a node without single sign-on, or without a way to the provider.
		if answer, err := n.client.Call(ctx, id, rpc.MethodRefreshLogin, sealed); err == nil {
			return answer, nil
		}
		if ctx.Err() != nil { // That node completes the refresh, so no other may use the refresh token again.
			return nil, fmt.Errorf("node %d has no response from the identity provider yet: %w", id, ctx.Err())
		}
	}
	return n.console.RefreshLogin(ctx, sealed)
}

// handleRefresh answers a call of rpc.MethodRefreshLogin.
func (s *singleSignOn) handleRefresh(ctx context.Context, _ int32, sealed []byte) ([]byte, error) {
	if s.oidcClient == nil || s.node.console == nil {
		return nil, errors.New("this node's console has no single sign-on")
	}
	return s.node.console.RefreshLogin(ctx, sealed)
}
