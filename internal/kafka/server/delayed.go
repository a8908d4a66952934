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

// delayState is what the handler has said about the request that it begins, or has begun last.
type delayState struct {
	wanted, granted bool
	bytes           int64 // the request's memory, with its frame
}

// Delay implements auth.Socket. If the budget is full, the connection's next frame waits for it before it is read.
func (c *conn) Delay(bytes int64) (moved bool) {
	c.delay = delayState{wanted: true, bytes: bytes}

	if c.account.Source != c.server.delayedBudget {
		frameBytes := c.account.Held()
		delayed := semaphore.Account{Source: c.server.delayedBudget}
		fits := delayed.TryGrow(frameBytes)
		if !fits {
			return false
		}

		c.releaseRequestFrame()
		c.account = delayed
		c.holder.Add(waits.DelayedWrites, frameBytes)
	}

	c.delay.granted = true
	return true
}

// expectsDelay reports whether the next frame is likely to be delayed, so that it should wait for that budget.
func (c *conn) expectsDelay() bool { return c.delay.wanted || c.inFlight.hasDelayed() }

// countIfDelayed completes the account of a request that is delayed, or is behind one.
func (c *conn) countIfDelayed(req *pending) {
	if req.budget != c.server.delayedBudget {
		return
	}

	extra := delayedOverhead + max(c.delay.bytes-req.frameBytes, 0)
	req.budget.Add(extra)
	c.holder.Add(waits.DelayedWrites, extra)
	req.frameBytes += extra
	req.uncounted = true
	req.delayed = c.delay.granted
}

// limitOf returns the shared limit that a budget of frames belongs to.
func (s *Server) limitOf(budget *semaphore.Semaphore) waits.Limit {
	if budget == s.delayedBudget {
		return waits.DelayedWrites
	}
	return waits.RequestMemory
}
