package httpserver

import (
	"context"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/schema/registry"
)

const (
	// smallBody is the body size in bytes up to which requests have no concurrency limit. largeAtOnce is the
	// concurrency limit for larger requests, and for requests that list all schemas, subjects or contexts.
	smallBody, largeAtOnce = 32 << 10, 4
	// budgetBytes is how many request and response bytes may be in flight without a turn, which is a concurrency
	// slot of registry.Turns.
	budgetBytes = 64 << 20
)

var errNoTurn = &refusal{http.StatusServiceUnavailable, "too many large requests are being served: try again later"}

// budget limits the memory of large registry requests. A request holds a turn while the node processes it.
// While it waits for client I/O it needs none, unless the buffered bytes exceed budgetBytes.
type budget struct {
	bytes atomic.Int64
	turns registry.Turns
}

// reservation is one request's share of the budget.
type reservation struct {
	budget *budget
	w      http.ResponseWriter
	r      *http.Request
	bytes  int64
	user   string
	turn   func() // ends the request's turn; nil while it has none
}

// add charges n bytes to the budget, and reports whether the request may hold them without a turn.
func (p *reservation) add(n int) bool {
	p.bytes += int64(n)
	return p.budget.bytes.Add(int64(n)) <= budgetBytes || p.bytes <= smallBody
}

// Read reads the request body and charges it to the budget. If that exceeds the budget, Read waits for a turn.
func (p *reservation) Read(b []byte) (int, error) {
	n, err := p.r.Body.Read(b)
	if !p.add(n) && p.turn == nil && err == nil {
		err = p.awaitTurn()
		p.renewDeadline()
	}
	return n, err
}

// renewDeadline restarts the read timeout, so that the time which the request spent waiting in the server does not
// count against the client.
func (p *reservation) renewDeadline() {
	_ = http.NewResponseController(p.w).SetReadDeadline(time.Now().Add(readTimeout))
}

func (p *reservation) awaitTurn() error {
	if p.turn != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(p.r.Context(), registry.RequestTimeout)
	defer cancel()
	end, err := p.budget.turns.Take(ctx, p.user)
	if err != nil {
		return errNoTurn
	}
	p.turn = end
	return nil
}

func (p *reservation) endTurn() {
	if p.turn != nil {
		p.turn()
		p.turn = nil
	}
}

func (p *reservation) release() {
	p.endTurn()
	p.budget.bytes.Add(-p.bytes)
}
