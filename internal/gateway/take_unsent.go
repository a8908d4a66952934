package gateway

import (
	"context"
	"net/http"

	"github.com/chronik-go/chronik/internal/partition/share"
)

// A take may lock jobs that it does not send: the response is full, memory is short, or the worker has left. Such jobs
// return to the queue at once, with all their attempts.

// undeliverable reports whether the error that has ended a response lies with the next job, so that every further take
// would fail on that job too. collected is the number of jobs in the response.
func undeliverable(err error, collected int) bool {
	status := statusOf(err)
	permanent := status == http.StatusRequestEntityTooLarge || status == http.StatusInternalServerError
	return permanent && collected == 0
}

// giveBack ends the locks of the ascending offsets that cause has kept out of the response. An undeliverable job counts
// as failed, so that it reaches the dead-letter topic or waits, and does not block the queue.
func (t *takeRequest) giveBack(by holder, offsets []int64, cause error) {
	if undeliverable(cause, t.jobs.count) {
		_ = t.endLocks(share.Release, by, offsets[:1]) // After an error the lock expires.
		offsets = offsets[1:]
	}

	if len(offsets) > 0 {
		t.withdraw(by, offsets)
	}
}

// withdraw ends the locks of ascending offsets without counting their delivery. If the leader can't be reached, the
// locks expire.
func (t *takeRequest) withdraw(by holder, offsets []int64) {
	_ = t.endLocks(share.Withdraw, by, offsets)
}

// endLocks acknowledges ascending offsets, even if the worker has left.
func (t *takeRequest) endLocks(kind int8, by holder, offsets []int64) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(t.exchange.ctx), retryTimeout)
	defer cancel()

	s := settlement{x: t.exchange, group: t.group, kind: kind}
	return s.acknowledge(ctx, by, offsets)
}
