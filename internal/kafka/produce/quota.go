package produce

import (
	"context"

	"github.com/chronik-go/chronik/internal/auth/quota"
	"github.com/chronik-go/chronik/internal/base/clock"
)

// awaitQuota delays the first Produce request of a connection while other connections have used up
// its quota. Otherwise a client with a new connection for each request would never wait. A new connection inherits a
// debt of eleven seconds at most, which is well below the time for which the server keeps reading the requests of a
// client that has closed its connection.
//
// The request is then carried out in any case, as in Kafka. It waits for half of its timeout at most, because its
// client would give up and send the records again. It does not wait if the waiting requests would hold more than
// Config.WaitingBytes, because other clients need that memory.
func (c *produceCall) awaitQuota(ctx context.Context) {
	budget := c.rc.Quota.Budget(quota.ProduceRate)
	if !budget.Limited() {
		return
	}
	wait := min(budget.Wait(), c.remaining()/2)
	if wait <= 0 {
		return
	}

	waitingBytes := c.engine.Limits.Waiting.Add(c.rc.Memory)
	defer c.engine.Limits.Waiting.Add(-c.rc.Memory)
	if waitingBytes > int64(c.engine.cfg.WaitingBytes) {
		return
	}

	began := c.rc.Quota.Begin()
	defer c.rc.Quota.ExcludeWait(began)

	expired, stop := clock.After(c.env.Clock, wait)
	defer stop()
	clock.Select(c.env.Clock, expired, c.env.Draining, ctx.Done())
}
