package semaphore

import "context"

// Account holds bytes that are taken in several steps. It is used by one goroutine.
//
// Two accounts could wait for each other's bytes forever. To prevent that, one account at a time may exceed the limit:
// it has the overdraft, and never waits, until it calls Settle.
type Account struct {
	// Source is where the bytes come from. It may be changed while the account holds none.
	Source *Semaphore

	held        int64
	mayOverdraw bool // it has queued while it held bytes, so it may have the overdraft
}

// Held returns the account's bytes.
func (a *Account) Held() int64 { return a.held }

// TryGrow takes n more bytes if that needs neither waiting nor the overdraft.
func (a *Account) TryGrow(n int64) bool {
	acquired := a.Source.TryAcquire(n)
	if acquired {
		a.held += n
	}
	return acquired
}

// Grow takes n more bytes, or returns the error of ctx. It blocks its thread, so the simulator can't run it.
func (a *Account) Grow(ctx context.Context, n int64) error {
	claim := a.takeOrQueue(n)
	if claim != nil {
		wait := a.Source.Waits.Begin()
		select {
		case <-claim.Ready():
		case <-ctx.Done():
		}
		wait.End()

		granted := a.Source.Withdraw(claim)
		if !granted {
			return ctx.Err()
		}
	}

	a.held += n
	return nil
}

// takeOrQueue takes n bytes and returns nil, or returns a claim for them.
func (a *Account) takeOrQueue(n int64) *Claim {
	s := a.Source
	s.mu.Lock()
	defer s.mu.Unlock()

	// Only the account with the overdraft overtakes the queue, because the others wait for it to complete.
	if s.overdraft == a || s.admitsLocked(n) {
		s.used += n
		return nil
	}

	claim := &Claim{bytes: n, granted: make(chan struct{})}
	if a.held > 0 {
		claim.holder = a
		a.mayOverdraw = true
	}
	s.enqueueLocked(claim)
	return claim
}

// grantOverdraftLocked gives the overdraft to the first waiting account that already holds bytes.
func (s *Semaphore) grantOverdraftLocked() {
	for place := s.queue.Front(); place != nil; place = place.Next() {
		if claim := place.Value.(*Claim); claim.holder != nil {
			s.overdraft = claim.holder
			s.grantLocked(claim)
			return
		}
	}
}

// Settle declares that the account needs no more bytes. It keeps those that it holds. Another account can
// have the overdraft once there is room for it (see serveLocked).
func (a *Account) Settle() {
	if !a.mayOverdraw {
		return
	}
	a.mayOverdraw = false

	s := a.Source
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.overdraft == a {
		s.overdraft = nil
		s.serveLocked()
	}
}

// Detach empties a settled account, and returns the bytes that it held. The caller must release them to Source.
func (a *Account) Detach() int64 {
	held := a.held
	a.held = 0
	return held
}

// Release gives back the account's bytes and its overdraft.
func (a *Account) Release() {
	a.Settle()
	a.Source.Release(a.Detach())
}
