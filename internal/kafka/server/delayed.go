package server

import (
	"github.com/chronik-go/chronik/internal/base/semaphore"
	"github.com/chronik-go/chronik/internal/base/waits"
)

// A Produce request for a topic with remote replication is delayed on purpose, by about half a second. In the main
// budget such requests would crowd out all others, so they have a budget of their own, Server.delayedBudget. Only their
// bytes are limited, not their number, which would allow a connection only some hundred requests a second.
//
// A connection's requests behind a delayed one wait as long, and so use the same budget.

// delayedOverhead is about the memory that a request needs besides its frame, in bytes. It bounds the number of delayed
// requests.
const delayedOverhead = 2 << 10

// Delay implements auth.Socket.
func (c *conn) Delay(decodedBytes int64) {
	c.delay = delayState{requested: true, decodedBytes: decodedBytes}
}

// delayState is what the handler has said about the request that it begins, or has begun last.
type delayState struct {
	requested    bool
	decodedBytes int64
}

// expectsDelay reports whether the next frame is likely to be delayed, so that it should wait for that budget.
func (c *conn) expectsDelay() bool { return c.delay.requested || c.inFlight.hasDelayed() }

// moveIfDelayed puts a request that is delayed, or is behind one, into the budget for those. If that is full, a
// connection's first such request stays where it is. The next one then waits before it is read.
func (c *conn) moveIfDelayed(req *pending) {
	if !c.expectsDelay() {
		return
	}
	req.delayed = c.delay.requested

	budget := c.server.delayedBudget
	if req.budget != budget {
		moved := budget.TryAcquire(req.frameBytes)
		if !moved {
			return
		}

		req.budget.Release(req.frameBytes)
		c.holder.Add(waits.RequestMemory, -req.frameBytes)
		c.holder.Add(waits.DelayedWrites, req.frameBytes)
		req.budget = budget
	}

	extra := delayedOverhead + c.delay.decodedBytes
	budget.Add(extra)
	c.holder.Add(waits.DelayedWrites, extra)
	req.frameBytes += extra
	req.uncounted = true
}

// limitOf returns the shared limit that a budget of frames belongs to.
func (s *Server) limitOf(budget *semaphore.Semaphore) waits.Limit {
	if budget == s.delayedBudget {
		return waits.DelayedWrites
	}
	return waits.RequestMemory
}
