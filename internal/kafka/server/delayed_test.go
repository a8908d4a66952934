package server

import (
	"context"
	"testing"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// delaying is an echo that delays the requests which wait.
type delaying struct{ *echo }

func (d delaying) Connect(client auth.Connection) (Login, Begin, func(context.Context), func()) {
	begin := func(ctx context.Context, key, version int16, rest []byte) (Finish, bool, error) {
		if key == 1 && !client.Socket.Delay(0) {
			key = 0 // It does not wait.
		}
		return d.begin(ctx, key, version, rest)
	}
	return nil, begin, nil, func() {}
}

func TestDelayedRequestsUseOnlyTheirOwnBudget(t *testing.T) {
	const requests, bodyBytes, budget = 100, 10 << 10, 512 << 10
	e := newEcho()
	s := start(t, delaying{e}, func(c *Config) {
		c.MaxInFlight = 4
		c.MaxBytes = 256 << 10
		c.MaxDelayedBytes = budget
	})

	producer := dial(t, s)
	written := make(chan error, 1)
	go func() {
		var all []byte
		for i := range int32(requests) {
			all = append(all, request(1, i, make([]byte, bodyBytes))...)
		}
		_, err := producer.Write(all)
		written <- err
	}()

	poll.Until(t, bound, "the budget is full", func() bool { return s.delayedBudget.Waiting() > 0 })
	if begun := e.begun.Load(); begun < 30 || begun > budget/bodyBytes+1 || s.budget.InUse() != 0 {
		t.Errorf("%d requests have begun, and hold %d bytes of the main budget", begun, s.budget.InUse())
	}

	bystander := dial(t, s)
	send(t, bystander, request(0, 1, make([]byte, 200<<10)))
	answer(t, bystander)

	e.Drain()
	for i := range int32(requests) {
		if id, _ := answer(t, producer); id != i {
			t.Fatalf("response %d came in place of %d", id, i)
		}
	}
	if err := <-written; err != nil {
		t.Error(err)
	}
	poll.Until(t, bound, "the budget is free", func() bool { return s.delayedBudget.InUse() == 0 })
}

// The proportions are those of a node with 256 MiB, divided by 64, and of requests of a megabyte.
func TestManyDelayedConnectionsLeaveTheMainBudgetFree(t *testing.T) {
	const producers, bodyBytes = 40, 16 << 10
	e := newEcho()
	s := start(t, delaying{e}, func(c *Config) {
		c.MaxBytes = 340 << 10
		c.MaxDelayedBytes = 256 << 10
	})
	defer e.Drain()

	for range producers {
		send(t, dial(t, s), request(1, 1, make([]byte, bodyBytes)))
	}
	poll.Until(t, bound, "all requests have arrived", func() bool {
		return int(e.begun.Load())+s.budget.Waiting()+s.delayedBudget.Waiting() == producers
	})

	bystander := dial(t, s)
	send(t, bystander, request(0, 1, make([]byte, bodyBytes)))
	answer(t, bystander)
}
