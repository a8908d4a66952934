package access

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/kerberos"
	"github.com/chronik-go/chronik/internal/auth/quota"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/waits"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
)

// Config configures a Guard. Only Tokens, Kerberos and Confirm may be nil.
type Config struct {
	Clock  clock.Clock
	Logger *slog.Logger
	// Waits learns of the waits for password checks. It may be nil.
	Waits *waits.Monitor
	// Audit logs authentications and authorization decisions.
	Audit *auth.Audit
	// Image returns this node's current metadata, and ConfigLayers the broker configs that apply on this node according
	// to the given metadata.
	Image        func() *metadata.Image
	ConfigLayers func(*metadata.Image) config.Layers
	// Tokens validates an OAUTHBEARER token at the time now, and returns its content. Nil disables
	// the mechanism.
	Tokens func(ctx context.Context, token string, now time.Time) (*auth.Token, error)
	// Kerberos authenticates GSSAPI clients. Nil disables the mechanism.
	Kerberos *kerberos.Acceptor
	// Confirm returns nil once this node's metadata includes every change committed before the call. If
	// Confirm is nil, the metadata is always considered current.
	Confirm func(ctx context.Context) error
	// Degraded reports whether this node is degraded or network-partitioned, so that clients should move to another
	// node. If it is nil, the node always counts as healthy.
	Degraded func() bool
	// PermissionAge is the maximum age of the metadata used for authorization.
	PermissionAge time.Duration
	// Draining is closed when the server stops, which ends all waits.
	Draining <-chan struct{}
}

// Guard authenticates, authorizes and throttles the clients of a node. It is safe for concurrent use.
type Guard struct {
	cfg     Config
	inForce atomic.Pointer[inForce]
	current *recency
	budgets quota.Budgets // the quota usage of each client that has a quota
	// passwordChecks is a semaphore for concurrent password checks.
	passwordChecks chan struct{}
	// passwords spares PLAIN clients that reconnect the wait for passwordChecks.
	passwords *auth.PasswordCache
}

// New returns a Guard, which must be closed.
func New(cfg Config) *Guard {
	return &Guard{cfg: cfg, current: newRecency(cfg.Clock), passwordChecks: newPasswordChecks(), passwords: auth.NewPasswordCache()}
}

// Close ends a call of Config.Confirm that is under way, and waits for it.
func (g *Guard) Close() { g.current.close() }
