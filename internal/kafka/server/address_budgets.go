package server

import (
	"context"
	"sync"

	"github.com/chronik-go/chronik/internal/base/semaphore"
	"github.com/chronik-go/chronik/internal/base/waits"
)

// addressBudgets limits the bytes that the connections of one client address hold. It is safe for concurrent use.
type addressBudgets struct {
	each  int64
	waits *waits.Queue // may be nil

	mu        sync.Mutex
	byAddress map[string]*addressBudget // only those with users
}

type addressBudget struct {
	*semaphore.Semaphore
	users int // the connections that hold bytes or wait for them
}

// enter waits for bytes of an address's budget until ctx ends. If it is admitted, the caller must call leave.
func (a *addressBudgets) enter(ctx context.Context, address string, bytes int64) (leave func(), admitted bool) {
	account := semaphore.Account{Source: a.count(address, 1)}
	leave = func() {
		account.Release()
		a.count(address, -1)
	}

	if err := account.Grow(ctx, bytes); err != nil {
		leave()
		return nil, false
	}
	return leave, true
}

// count changes the number of an address's users, and returns its budget.
func (a *addressBudgets) count(address string, change int) *semaphore.Semaphore {
	a.mu.Lock()
	defer a.mu.Unlock()

	s := a.byAddress[address]
	if s == nil {
		s = &addressBudget{Semaphore: semaphore.NewWatched(a.each, a.waits)}
		a.byAddress[address] = s
	}

	s.users += change
	if s.users == 0 {
		delete(a.byAddress, address)
	}
	return s.Semaphore
}
