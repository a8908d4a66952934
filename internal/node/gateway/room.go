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
	roomBytes   = 64 << 20
	clientBytes = roomBytes * 3 / 4
	// freeBytes is the size up to which a body or an answer does not count. The number of connections
	// bounds these.
	freeBytes = 16 << 10
)

var errNoRoom = Refuse(http.StatusServiceUnavailable, "too many large requests are being served: try again later")

// budget limits the memory of request and response bodies.
type room struct {
	all *capacity.Limit

	mu      sync.Mutex
	clients map[string]*clientRoom // those with requests under way
}

type clientRoom struct {
	*capacity.Limit
	name     string
	requests int // guarded by budget.mu
}

func newRoom() *room {
	return &room{all: capacity.NewLimit(clock.System{}, roomBytes), clients: map[string]*clientRoom{}}
}

// reservation is one request's share of the budget. The zero value tracks nothing.
type portion struct {
	room *room
	own  *clientRoom
	held int64
}

// enter returns an empty reservation for a client. The caller must release it with leave.
func (r *room) enter(name string) portion {
	r.mu.Lock()
	defer r.mu.Unlock()
	own := r.clients[name]
	if own == nil {
		own = &clientRoom{Limit: capacity.NewLimit(clock.System{}, clientBytes), name: name}
		r.clients[name] = own
	}
	own.requests++
	return portion{room: r, own: own}
}

// need grows the reservation to size bytes. Only an empty reservation waits, because requests that hold memory
// could deadlock.
func (p *portion) need(ctx context.Context, size int) error {
	more := int64(min(size, clientBytes)) - p.held
	if more <= 0 || size <= freeBytes {
		return nil
	}
	if !p.acquire(ctx, p.own.Limit, more) {
		return errNoRoom
	}
	if !p.acquire(ctx, p.room.all, more) {
		p.own.Release(more)
		return errNoRoom
	}
	p.held += more
	return nil
}

func (p *portion) acquire(ctx context.Context, from *capacity.Limit, n int64) bool {
	if p.held == 0 {
		return from.Acquire(ctx, n, patience, nil)
	}
	got := from.AcquireFree(n)
	if got < n {
		from.Release(got)
	}
	return got == n
}

// set resizes the reservation to the memory that is already in use, even beyond the limits.
func (p *portion) set(size int) {
	if size <= freeBytes {
		size = 0
	}
	if less := p.held - int64(size); less != 0 && p.room != nil {
		p.own.Release(less)
		p.room.all.Release(less)
		p.held = int64(size)
	}
}

func (p *portion) leave() {
	if p.room == nil {
		return
	}
	p.set(0)
	p.room.mu.Lock()
	defer p.room.mu.Unlock()
	if p.own.requests--; p.own.requests == 0 {
		delete(p.room.clients, p.own.name)
	}
}
