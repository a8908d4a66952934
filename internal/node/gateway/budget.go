package gateway

import (
	"context"
	"net/http"
	"sync"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/kafka/capacity"
)

const (
	// budgetBytes limits the memory of all request and response bodies, and clientBytes that of one user at one
	// address, so that a stalled client can't starve the others.
	budgetBytes = 64 << 20
	clientBytes = budgetBytes * 3 / 4
	// freeBytes is the size up to which a request or response body is not charged to the budget. The connection limit
	// bounds the memory of such small bodies.
	freeBytes = 16 << 10
)

var errBudgetExhausted = Refuse(http.StatusServiceUnavailable, "too many large requests are being served: try again later")

// budget limits the memory of request and response bodies.
type budget struct {
	all *capacity.Limit

	mu      sync.Mutex
	clients map[string]*clientBudget // the clients with requests in flight
}

type clientBudget struct {
	*capacity.Limit
	name     string
	requests int // guarded by budget.mu
}

func newBudget() *budget {
	return &budget{all: capacity.NewLimit(clock.System{}, budgetBytes), clients: map[string]*clientBudget{}}
}

// reservation is one request's share of the budget. The zero value tracks nothing.
type reservation struct {
	budget *budget
	own    *clientBudget
	held   int64
}

// enter returns an empty reservation for a client. The caller must release it with leave.
func (r *budget) enter(name string) reservation {
	r.mu.Lock()
	defer r.mu.Unlock()
	own := r.clients[name]
	if own == nil {
		own = &clientBudget{Limit: capacity.NewLimit(clock.System{}, clientBytes), name: name}
		r.clients[name] = own
	}
	own.requests++
	return reservation{budget: r, own: own}
}

// need grows the reservation to size bytes. Only an empty reservation waits, because requests that wait while they
// hold memory could deadlock.
func (p *reservation) need(ctx context.Context, size int) error {
	more := int64(min(size, clientBytes)) - p.held
	if more <= 0 || size <= freeBytes {
		return nil
	}
	if !p.acquire(ctx, p.own.Limit, more) {
		return errBudgetExhausted
	}
	if !p.acquire(ctx, p.budget.all, more) {
		p.own.Release(more)
		return errBudgetExhausted
	}
	p.held += more
	return nil
}

func (p *reservation) acquire(ctx context.Context, from *capacity.Limit, n int64) bool {
	if p.held == 0 {
		return from.Acquire(ctx, n, retryTimeout, nil)
	}
	got := from.AcquireFree(n)
	if got < n {
		from.Release(got)
	}
	return got == n
}

// set resizes the reservation to the memory that is already in use, even beyond the limits.
func (p *reservation) set(size int) {
	if size <= freeBytes {
		size = 0
	}
	if less := p.held - int64(size); less != 0 && p.budget != nil {
		p.own.Release(less)
		p.budget.all.Release(less)
		p.held = int64(size)
	}
}

func (p *reservation) leave() {
	if p.budget == nil {
		return
	}
	p.set(0)
	p.budget.mu.Lock()
	defer p.budget.mu.Unlock()
	if p.own.requests--; p.own.requests == 0 {
		delete(p.budget.clients, p.own.name)
	}
}
