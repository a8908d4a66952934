package gateway

import (
	"slices"
	"sync"

	"github.com/chronik-go/chronik/internal/base/waits"
)

// pool limits the memory of one kind of request. One client may hold three quarters of it.
//
// A request learns how much it needs as it goes, so it may wait for more while it holds some. To avoid a deadlock, one
// request at a time has the overdraft: its memory does not count against the limit, and it never waits. Requests that
// fit pass those that wait, and the overdraft ensures that large ones get their turn.
//
// It is not a semaphore.Semaphore, in whose FIFO queue one client's waiting request would hold up all other clients.
type pool struct {
	kind    waits.Limit
	limit   int // in bytes
	largest int // the most bytes that one request may reserve
	// huge is the size in bytes above which garbage is collected before an allocation. The collector's goal is only a tenth
	// below the memory limit, and a few such allocations would cross that gap before a concurrent collection ends.
	huge      int
	stop      <-chan struct{}
	measuring chan struct{} // a semaphore; see reservation.measure

	mu            sync.Mutex
	used          int            // without the overdraft
	clients       map[string]int // each client's part of used
	waiting       []*claim       // the oldest first
	overdraft     *reservation   // may be nil
	lastOverdraft string         // the client that has had the overdraft last
}

// claim asks for a reservation to grow to size bytes.
type claim struct {
	by      *reservation
	size    int
	granted chan struct{}
}

// claim returns a claim, which may be granted already. The caller must pass it to withdraw.
func (p *pool) claim(r *reservation, size int) *claim {
	c := &claim{by: r, size: size, granted: make(chan struct{})}
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.grant(c) {
		p.waiting = append(p.waiting, c)
		p.serveWaiting()
	}
	return c
}

// withdraw ends the wait for a claim, and reports whether it was granted.
func (p *pool) withdraw(c *claim) (granted bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	at := slices.Index(p.waiting, c)
	if at >= 0 {
		p.waiting = slices.Delete(p.waiting, at, at+1)
	}
	return at < 0
}

// resize sets a reservation's size without waiting. The reservation returns the overdraft if it can do without.
func (p *pool) resize(r *reservation, size int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.overdraft == r && (size == 0 || p.fits(r.client, size)) {
		p.overdraft = nil
		r.holder.Add(p.kind, -int64(r.held))
		r.held = 0
	}
	p.charge(r, size)
	p.serveWaiting()
}

// serveWaiting passes a free overdraft on, and grants the claims that fit. It and the next three methods need mu.
func (p *pool) serveWaiting() {
	p.waiting = slices.DeleteFunc(p.waiting, p.grant)
	if p.overdraft != nil || len(p.waiting) == 0 {
		return
	}
	other := slices.IndexFunc(p.waiting, func(c *claim) bool { return c.by.client != p.lastOverdraft })
	next := p.waiting[max(other, 0)].by
	p.charge(next, 0)
	p.overdraft = next
	p.lastOverdraft = next.client
	p.waiting = slices.DeleteFunc(p.waiting, p.grant)
}

func (p *pool) grant(c *claim) bool {
	if p.overdraft != c.by && !p.fits(c.by.client, c.size-c.by.held) {
		return false
	}
	p.charge(c.by, c.size)
	close(c.granted)
	return true
}

func (p *pool) fits(client string, more int) bool {
	return p.used+more <= p.limit && p.clients[client]+more <= p.limit/4*3
}

func (p *pool) charge(r *reservation, size int) {
	if p.overdraft != r {
		p.used += size - r.held
		p.clients[r.client] += size - r.held
		if p.clients[r.client] == 0 {
			delete(p.clients, r.client)
		}
	}
	r.holder.Add(p.kind, int64(size-r.held))
	r.held = size
}

// spare returns how many bytes a request should take if it can do with fewer. Such requests share half of the pool, and
// get less the more of them there are.
func (p *pool) spare() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return max(p.limit/2-p.used, 0) / 4
}

// largestClaim returns the most bytes that a request of a client is waiting for, or 0.
func (p *pool) largestClaim(client string) (size int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.waiting {
		if c.by.client == client {
			size = max(size, c.size)
		}
	}
	return min(size, p.largest)
}

// overdrawnBy reports whether a reservation has the overdraft, and whether others wait for it to end.
func (p *pool) overdrawnBy(r *reservation) (has, contended bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.overdraft == r, p.overdraft == r && len(p.waiting) > 0
}

func (p *pool) inUse() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.overdraft != nil {
		return p.used + p.overdraft.held
	}
	return p.used
}
