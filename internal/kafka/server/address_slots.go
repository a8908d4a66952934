package server

import (
	"context"
	"sync"

	"github.com/chronik-go/chronik/internal/base/semaphore"
	"github.com/chronik-go/chronik/internal/base/waits"
)

// addressSlots limits how many connections of one client address do something at a time. It is safe for concurrent use.
type addressSlots struct {
	each  int64
	waits *waits.Queue // may be nil

	mu        sync.Mutex
	byAddress map[string]*slots // only those with users
}

type slots struct {
	*semaphore.Semaphore
	users int // the connections that hold a slot or wait for one
}

// enter waits for one of an address's slots until ctx ends. If it is admitted, the caller must call leave.
func (a *addressSlots) enter(ctx context.Context, address string) (leave func(), admitted bool) {
	account := semaphore.Account{Source: a.count(address, 1)}
	leave = func() {
		account.Release()
		a.count(address, -1)
	}

	if err := account.Grow(ctx, 1); err != nil {
		leave()
		return nil, false
	}
	return leave, true
}

// count changes the number of an address's users, and returns its slots.
func (a *addressSlots) count(address string, change int) *semaphore.Semaphore {
	a.mu.Lock()
	defer a.mu.Unlock()

	s := a.byAddress[address]
	if s == nil {
		s = &slots{Semaphore: semaphore.NewWatched(a.each, a.waits)}
		a.byAddress[address] = s
	}

	s.users += change
	if s.users == 0 {
		delete(a.byAddress, address)
	}
	return s.Semaphore
}
