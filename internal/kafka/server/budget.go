package server

import (
	"github.com/chronik-go/chronik/internal/base/semaphore"
	"github.com/chronik-go/chronik/internal/base/waits"
)

// Bulk loads keep the main budget full, and its queue moves only as fast as their records are written. So two kinds of
// frames have a reserve, which they use instead of waiting in that queue:
//   - Server.reserve is for small frames: heartbeats, commits and fetches.
//   - Server.lightReserve is for the larger frames of connections with few bytes in flight.

const (
	// smallFrame is the size of the largest frame that may use Server.reserve.
	smallFrame = 8 << 10
	// reserveDivisor gives the size of each reserve as a fraction of Config.MaxBytes.
	reserveDivisor = 16
	// maxLightBytes is below the requests of a megabyte that bulk producers send.
	maxLightBytes = 512 << 10
)

// reserveFor returns the reserve for a frame of size bytes whose connection has inFlight bytes of other frames, or nil.
func (s *Server) reserveFor(size int, inFlight int64) *semaphore.Semaphore {
	const leastConnections = 4 // that fit into the reserve together
	lightBytes := min(s.cfg.MaxBytes/reserveDivisor/leastConnections, maxLightBytes)

	switch {
	case size <= smallFrame:
		return s.reserve
	case int64(size)+inFlight <= lightBytes:
		return s.lightReserve
	}
	return nil
}

// grow implements grower. It takes n bytes of the node's budget for the frame. The time in which the client must send
// these bytes begins after the wait for the budget, because that wait is not the client's fault. The deadline covers
// only these n bytes, so a client gains no time by announcing a large frame.
func (c *conn) grow(n int64) error {
	before := c.account.Held()
	if err := c.takeMemory(n); err != nil {
		return err
	}
	c.holder.Add(c.server.limitOf(c.account.Source), c.account.Held()-before)

	needsSocket := int64(c.in.buffered()) < n
	if needsSocket {
		c.expect(int(n))
	}
	return nil
}

// takeMemory waits until the account covers n more bytes of the frame. A frame that has a reserve takes all its bytes in
// the first step, so that no later step has to join the queue of the main budget.
func (c *conn) takeMemory(n int64) error {
	account := &c.account
	size := int64(c.arrival.size)
	switch {
	case account.Held() == size:
		return nil
	case account.Held() > 0:
		return account.Grow(c.ctx, n)
	case c.expectsDelay():
		account.Source = c.server.delayedBudget
		return account.Grow(c.ctx, n)
	}

	account.Source = c.server.budget
	reserve := c.server.reserveFor(c.arrival.size, c.inFlight.heldBytes())
	if reserve == nil {
		return account.Grow(c.ctx, n)
	}

	acquired := account.TryGrow(size)
	if acquired {
		return nil
	}

	account.Source = reserve
	if reserve == c.server.reserve {
		return account.Grow(c.ctx, size)
	}

	// Parked requests may hold the light reserve for long after the main budget has room again.
	acquired = account.TryGrow(size)
	if acquired {
		return nil
	}
	account.Source = c.server.budget
	return account.Grow(c.ctx, n)
}

// releaseRequestFrame is releaseFrame for a client that may send requests.
func (c *conn) releaseRequestFrame() { c.releaseFrame(c.server.limitOf(c.account.Source)) }

// releaseFrame gives back the memory of a frame that no request has taken over.
func (c *conn) releaseFrame(limit waits.Limit) {
	c.holder.Add(limit, -c.account.Held())
	c.account.Release()
}
