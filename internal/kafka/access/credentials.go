package access

import (
	"context"
	"runtime"
	"slices"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/waits"
	"github.com/chronik-go/chronik/internal/config"
)

// Mechanisms returns the mechanisms by which clients can authenticate on a listener.
func (g *Guard) Mechanisms(p config.Protocol) []string {
	l := g.cfg.ConfigLayers(g.cfg.Image())
	list := config.SplitList(l.BrokerValue(config.SASLMechanisms))
	isSet := l.IsSet(config.SASLMechanisms)
	if !isSet {
		list = append(list, auth.GSSAPI)
	}

	open := !p.TLS() && !isSet
	return slices.DeleteFunc(list, func(m string) bool {
		lacksKeys := m == auth.OAuthBearer && g.cfg.Tokens == nil || m == auth.GSSAPI && g.cfg.Kerberos == nil
		return lacksKeys || open && (m == auth.Plain || m == auth.OAuthBearer)
	})
}

// Users returns the cluster's users with the passwords that are valid now.
func (g *Guard) Users() *auth.Users { return g.cfg.Image().Users.AsOf(clock.Earliest(g.cfg.Clock)) }

// CheckPassword checks the password of a user, and returns its account. The error matches auth.ErrCredentials if the user
// does not exist or has a different password.
func (g *Guard) CheckPassword(ctx context.Context, user, password string) (account *auth.Account, err error) {
	err = g.withPasswordSlot(ctx, func(users *auth.Users) error {
		account = users.ProvenBy(user, users.ClientKey(user, password))
		if account == nil {
			return auth.ErrCredentials
		}
		return nil
	})
	return account, err
}

// CheckOwnPassword checks that a caller knows the present password of its user, by its ClientKey. It returns the value for
// auth.PasswordChange.ProvenKey. A mismatch is logged and delayed like a failed authentication.
func (g *Guard) CheckOwnPassword(ctx context.Context, who *Caller, clientKey []byte) (provenKey []byte, ok bool) {
	users := g.Users()
	if account := users.ProvenBy(who.user, clientKey); account != nil && account == users.Account(who.user) {
		return users.StoredKey(who.user), true
	}

	attempt := auth.Attempt{Principal: who.Principal, Host: who.Host, Resource: auth.Cluster.String(), Name: auth.ClusterName}
	g.cfg.Audit.LoginRefused(attempt, "a change of the own password did not prove the present one")
	_ = clock.Sleep(ctx, g.cfg.Clock, loginDelay)
	return nil, false
}

// withPasswordSlot runs a password check. Concurrency is limited, because each check takes milliseconds
// of CPU time.
func (g *Guard) withPasswordSlot(ctx context.Context, check func(*auth.Users) error) error {
	wait := g.cfg.Waits.Queue(waits.PasswordChecks).Begin()
	_, err := clock.Recv(g.cfg.Clock, ctx, g.passwordChecks)
	wait.End()
	if err != nil {
		return err
	}

	defer func() { g.passwordChecks <- struct{}{} }()
	return check(g.Users())
}

// newPasswordChecks returns a semaphore that limits concurrent password checks to half of the CPUs.
func newPasswordChecks() chan struct{} {
	n := max(runtime.GOMAXPROCS(0)/2, 1)
	turns := make(chan struct{}, n)
	for range n {
		turns <- struct{}{}
	}
	return turns
}
