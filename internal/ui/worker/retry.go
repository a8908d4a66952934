package worker

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/partition/share"
)

// maxBackoff is the pause from which the backoff no longer doubles.
const maxBackoff = 30 * time.Second

// jobFailure describes a failed attempt at a job.
type jobFailure struct {
	attempt  int // the job's delivery count
	inARow   int // the member's failed first attempts since its last success
	rejected bool
	policy   client.RetryPolicy
}

// final reports whether the job is known to get no further attempt.
func (f jobFailure) final() bool {
	return f.rejected || !f.policy.Keeps && f.policy.Attempts > 0 && f.attempt >= f.policy.Attempts
}

// kept reports whether the job has failed its last attempt, and may stay in the queue nevertheless.
func (f jobFailure) kept() bool {
	return !f.final() && f.attempt >= cmp.Or(f.policy.Attempts, usualAttempts)
}

// usualAttempts is the default of share.delivery.count.limit. It is assumed if the user may not read the policy.
const usualAttempts = 5

func (f jobFailure) settings() share.Settings {
	return share.Settings{DeliveryLimit: int16(cmp.Or(f.policy.Attempts, usualAttempts)), Delay: f.policy.Delay}
}

// needsWait reports whether the group's redelivery delay alone would let a short outage use up the job's attempts.
func (f jobFailure) needsWait() bool {
	return !f.final() && f.settings().NeedsBackoff(int16(f.attempt))
}

// retryWait returns the least time before the job's next attempt, for a worker without --backoff.
func (f jobFailure) retryWait() time.Duration {
	if f.final() {
		return 0
	}
	return f.settings().Backoff(int16(f.attempt))
}

// outageStreak is how many new jobs may fail in a row before a member assumes an outage.
const outageStreak = 100

// outagePause returns how long a member without --backoff pauses during an outage. At full speed, a long outage would
// make the whole queue fail, again and again. A dead-letter topic takes the jobs, so it needs no pause.
func (f jobFailure) outagePause() time.Duration {
	outage := f.attempt == 1 && f.inARow > outageStreak
	if !outage || f.policy.DeadLetterTopic != "" {
		return 0
	}

	f.inARow -= outageStreak
	return f.backoff(time.Second)
}

// backoff returns how long a member with --backoff holds the job before it releases it. Otherwise idle workers
// would use up the remaining attempts in an instant. For the same reason the pause grows with the job's attempts,
// unless the group's redelivery delay does that. It also grows with each new job that fails, which suggests an outage.
// Retries do not add to that, or a few bad jobs would take all of the member's time.
func (f jobFailure) backoff(first time.Duration) time.Duration {
	if f.final() || first == 0 {
		return 0
	}
	steps := 1
	switch {
	case f.attempt == 1:
		steps = f.inARow
	case f.policy.Delay < first:
		steps = f.attempt
	}
	pause := first
	for ; steps > 1 && pause < maxBackoff; steps-- {
		pause = clock.Backoff{Min: first, Max: maxBackoff}.Next(pause)
	}
	return pause
}

// consequence says what happens to a job after a final failure.
func (f jobFailure) consequence() string {
	cause := "has no attempts left"
	if f.rejected {
		cause = "is rejected"
	}
	switch {
	case f.policy == client.RetryPolicy{}:
		return cause + ", and is dropped unless the group has a dead-letter topic"
	case f.policy.DeadLetterTopic == "":
		return cause + ", and is dropped, because the group has no dead-letter topic"
	}
	return cause + ", and is queued for " + f.policy.DeadLetterTopic
}

// policyAge is how long a retry policy is cached, and how long a request for it may take.
const policyAge = 5 * time.Second

// cachedPolicy has a group's retry policy, if the user may read it.
type cachedPolicy struct {
	mu     sync.Mutex
	policy client.RetryPolicy
	read   time.Time
	denied bool // The request is not repeated, because the cluster logs each denial.
}

func (c *cachedPolicy) get(ctx context.Context, cluster *client.Cluster, group string) client.RetryPolicy {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.denied || time.Since(c.read) < policyAge {
		return c.policy
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), policyAge)
	defer cancel()
	policy, err := cluster.RetryPolicy(ctx, group)
	c.policy = policy
	c.read = time.Now()
	c.denied = errors.Is(err, kerr.GroupAuthorizationFailed)
	return policy
}
