package semaphore

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func expect(t *testing.T, s *Semaphore, used int64, waiting int) {
	t.Helper()
	if s.InUse() != used || s.Waiting() != waiting {
		t.Fatalf("%d bytes are held and %d claims wait, want %d and %d", s.InUse(), s.Waiting(), used, waiting)
	}
}

func TestClaimsAreServedInOrder(t *testing.T) {
	s := New(100)
	s.Add(50)
	claims := []*Claim{s.Claim(60, 0), s.Claim(60, 0), s.Claim(60, 0)}

	ended, cancel := context.WithCancel(t.Context())
	cancel()
	small := Account{Source: s}
	if err := small.Grow(ended, 1); !errors.Is(err, context.Canceled) {
		t.Fatalf("an account overtook the queue: %v", err)
	}
	if s.TryAcquire(1) || small.TryGrow(1) || s.AcquireUpTo(1) != 0 {
		t.Fatal("a newcomer overtook the queue")
	}

	for i, claim := range claims {
		s.Release(s.InUse())
		expect(t, s, 60, len(claims)-i-1)
		if !claim.Granted() {
			t.Fatalf("claim %d was passed over", i)
		}
	}
}

func TestAWithdrawnClaimLetsTheNextPass(t *testing.T) {
	s := New(100)
	s.Add(60)
	large := s.Claim(90, 0)
	small := s.Claim(30, 0)
	expect(t, s, 60, 2)

	if s.Withdraw(large) || !s.Withdraw(small) {
		t.Error("only the small claim should have been granted")
	}
	expect(t, s, 90, 0)
}

func TestWhatMayExceedTheLimit(t *testing.T) {
	for name, c := range map[string]struct {
		before, after int64
		waiting       int
		do            func(*Semaphore)
	}{
		"an oversized claim alone":      {0, 500, 0, func(s *Semaphore) { s.Claim(500, 0) }},
		"an oversized claim with other": {1, 1, 1, func(s *Semaphore) { s.Claim(500, 0) }},
		"extra bytes":                   {90, 150, 0, func(s *Semaphore) { s.Claim(10, 50) }},
		"the rest":                      {90, 100, 0, func(s *Semaphore) { s.AcquireUpTo(50) }},
		"no rest":                       {120, 120, 0, func(s *Semaphore) { s.AcquireUpTo(50) }},
		"the rest before a waiter":      {90, 100, 1, func(s *Semaphore) { s.Claim(20, 0); s.AcquireFree(50) }},
		"others below the limit":        {120, 170, 0, func(s *Semaphore) { s.TryAdd(50, 21) }},
		"others at the limit":           {120, 120, 0, func(s *Semaphore) { s.TryAdd(50, 20) }},
	} {
		t.Run(name, func(t *testing.T) {
			s := New(100)
			s.Add(c.before)
			c.do(s)
			expect(t, s, c.after, c.waiting)
		})
	}
}

func TestWaitersAreServedUnderTheNewLimit(t *testing.T) {
	s := New(100)
	s.Add(100)
	s.Claim(40, 0)

	s.Resize(s.Size() / 2)
	s.Release(50)
	expect(t, s, 50, 1)

	s.Resize(90)
	expect(t, s, 90, 0)
}

func TestOneAccountAtATimeHasTheOverdraft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(100)
		grow := func(a *Account, n int64) {
			go func() {
				if err := a.Grow(t.Context(), n); err != nil {
					t.Error(err)
				}
			}()
			synctest.Wait()
		}
		first := &Account{Source: s}
		second := &Account{Source: s}
		grow(first, 50)
		grow(second, 50)
		grow(&Account{Source: s}, 1) // An empty account blocks nobody, so it gets no overdraft.
		expect(t, s, 100, 1)

		grow(first, 500)
		grow(second, 30)
		grow(first, 500)
		expect(t, s, 1100, 2)

		first.Settle()
		synctest.Wait()
		expect(t, s, 1100, 2) // A second overdraft would add to the first, and so would one for every further account.

		first.Release()
		synctest.Wait()
		second.Release()
		expect(t, s, 1, 0)
	})
}

func TestAnAccountThatAloneExceedsTheLimitCanGrow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(100)
		a := &Account{Source: s}
		for range 2 {
			if err := a.Grow(t.Context(), 150); err != nil {
				t.Fatal(err)
			}
		}
		expect(t, s, 300, 0)
	})
}

// A deadlock would make synctest panic.
func TestGrowingAccountsAllFinish(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(100)
		impatient, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
		defer cancel()
		contexts := []context.Context{t.Context(), impatient}

		var all sync.WaitGroup
		for i := range 200 {
			all.Go(func() {
				account := Account{Source: s}
				defer account.Release()
				for range 5 {
					if err := account.Grow(contexts[i%2], 1+rand.Int64N(40)); err != nil {
						return
					}
					time.Sleep(time.Millisecond)
				}
			})
		}
		all.Wait()

		expect(t, s, 0, 0)
		if s.overdraft != nil || s.growing != 0 {
			t.Errorf("the overdraft is with %v, and %d claims wait for it", s.overdraft, s.growing)
		}
	})
}

func TestFreeBytesCostNoAllocation(t *testing.T) {
	account := &Account{Source: New(100)}
	allocations := testing.AllocsPerRun(100, func() {
		account.TryGrow(10)
		_ = account.Grow(t.Context(), 10)
		account.Release()
	})
	if allocations != 0 {
		t.Errorf("%v allocations", allocations)
	}
}

// The first steps of 900 frames fill the limit. The frames must still be handled many at a time.
func TestWaitingAccountsThatFillTheLimitDoNotSerializeTheWork(t *testing.T) {
	const (
		limit     = 48 << 20
		firstStep = 64 << 10
		frame     = 1 << 20
	)
	synctest.Test(t, func(t *testing.T) {
		s := New(limit)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()

		var handled atomic.Int64
		handle := func() {
			account := Account{Source: s}
			defer account.Release()
			for _, step := range []int64{firstStep, frame - firstStep} {
				if err := account.Grow(ctx, step); err != nil {
					return
				}
				time.Sleep(100 * time.Microsecond)
			}
			account.Settle()

			if used := s.InUse(); used > limit+limit/2+frame {
				t.Errorf("%d bytes are held", used)
			}
			time.Sleep(10 * time.Millisecond)
			handled.Add(1)
		}

		var all sync.WaitGroup
		for range 900 {
			all.Go(func() {
				for ctx.Err() == nil {
					handle()
				}
			})
		}
		all.Wait()

		if n := handled.Load(); n < 2000 {
			t.Errorf("only %d frames were handled in a second", n)
		}
	})
}
