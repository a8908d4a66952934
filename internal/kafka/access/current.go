package access

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/clock"
)

// A network-partitioned node does not learn that a permission was revoked. So a node authorizes
// requests only while it knows that its metadata is recent. To check that, it asks the metadata leader,
// which confirms its leadership with a quorum. The metadata then includes every change committed before
// the check. So a change takes effect on every node within Config.PermissionAge, even if no message
// from the node that made it arrives.
//
// Incoming requests trigger the check, and only if ACLs are enforced or the client has authenticated.

// recency tracks an upper bound on the age of this node's metadata.
type recency struct {
	ctx    context.Context // ends when the broker closes
	cancel context.CancelFunc
	// asks runs the goroutine that checks with the metadata leader.
	asks  clock.Group
	since atomic.Pointer[time.Time] // the metadata has all changes committed before this time; nil if unknown

	mu       sync.Mutex
	asking   chan struct{} // closed when the running check ends; nil if none is running
	outdated bool          // the metadata is too stale, and that has been logged
}

func newRecency(clk clock.Clock) *recency {
	c := &recency{asks: clock.Group{Clock: clk}}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	return c
}

func (c *recency) close() {
	c.mu.Lock()
	c.cancel()
	c.mu.Unlock()
	c.asks.Wait()
}

// Outdated reports whether the last check left the metadata too stale to authorize requests.
func (g *Guard) Outdated() bool {
	g.current.mu.Lock()
	defer g.current.mu.Unlock()
	return g.current.outdated
}

// ErrOutdated closes the connection of a client whose permissions may have changed. The client goes
// to another node, or tries again.
var ErrOutdated error = outdatedError{}

type outdatedError struct{}

func (outdatedError) Error() string {
	return "this node can't find out whether the client's permissions have changed: it can't reach a majority of the metadata quorum"
}

// Overloaded tells internal/kafka/server that the request itself was valid.
func (outdatedError) Overloaded() bool { return true }

// CurrentPolicy returns the policy for a request that does not use the Kafka protocol, or nil while ACLs are off. If
// the client has authenticated or ACLs are enforced, it fails when this node's metadata may be too stale.
func (g *Guard) CurrentPolicy(ctx context.Context, loggedIn bool) (*auth.Policy, error) {
	if loggedIn || Enforced(g.Policy()) {
		if err := g.AwaitCurrent(ctx); err != nil {
			return nil, err
		}
	}
	return g.Policy(), nil
}

// AwaitCurrentFor is AwaitCurrent if something could be taken from a caller, which may be nil: its password, its
// certificate, or its permissions.
func (g *Guard) AwaitCurrentFor(ctx context.Context, who *Caller) error {
	authenticated := who != nil && (who.HasAccount() || who.Principal != auth.Anonymous)
	if authenticated || Enforced(g.Policy()) {
		return g.AwaitCurrent(ctx)
	}
	return nil
}

// DegradedWait is how long a client waits for the controller at a node that is degraded or network-partitioned. The
// wait is short because another node would serve the client sooner.
const DegradedWait = 500 * time.Millisecond

// AwaitCurrent returns nil once this node's metadata is recent enough to authorize a request, which it
// usually is. It waits for a third of Config.PermissionAge at most.
func (g *Guard) AwaitCurrent(ctx context.Context) error {
	if g.cfg.Confirm == nil {
		return nil
	}
	age := g.metadataAge()
	if age < g.cfg.PermissionAge/3 {
		return nil
	}
	answered := g.confirm()
	if age < g.cfg.PermissionAge {
		return nil
	}
	wait := g.cfg.PermissionAge / 3
	if g.cfg.Degraded != nil && g.cfg.Degraded() {
		wait = min(wait, DegradedWait)
	}
	expired, stop := clock.After(g.cfg.Clock, wait)
	defer stop()
	clock.Select(g.cfg.Clock, answered, expired, g.cfg.Draining, ctx.Done())
	if g.metadataAge() < g.cfg.PermissionAge {
		return nil
	}
	return ErrOutdated
}

// metadataAge returns how old this node's metadata is at most.
func (g *Guard) metadataAge() time.Duration {
	since := g.current.since.Load()
	if since == nil {
		return g.cfg.PermissionAge
	}
	return g.cfg.Clock.Now().Sub(*since)
}

// confirm starts a background check with the metadata leader (Config.Confirm), unless a check is already running.
// answered is closed when the check ends.
func (g *Guard) confirm() (answered <-chan struct{}) {
	c := g.current
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.asking != nil {
		return c.asking
	}
	done := make(chan struct{})
	if c.ctx.Err() != nil {
		close(done)
		return done
	}
	c.asking = done
	c.asks.Go(func() {
		ctx, cancel := clock.WithTimeout(c.ctx, g.cfg.Clock, g.cfg.PermissionAge/3)
		defer cancel()
		asked := g.cfg.Clock.Now()
		err := g.cfg.Confirm(ctx)
		if err == nil {
			c.since.Store(&asked)
		}
		c.mu.Lock()
		c.asking = nil
		was := c.outdated
		c.outdated = err != nil && (was || g.metadataAge() >= g.cfg.PermissionAge)
		now := c.outdated
		c.mu.Unlock()
		switch {
		case now && !was && c.ctx.Err() == nil:
			g.cfg.Logger.Warn("clients are not served, because this node can't find out whether their permissions have changed", "error", err)
		case was && !now:
			g.cfg.Logger.Info("clients are served again: this node knows their present permissions")
		}
		close(done)
	})
	return done
}
