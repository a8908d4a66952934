package worker

import (
	"context"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/admin/client"
)

func TestBackoffAfterAFailedJob(t *testing.T) {
	for name, c := range map[string]struct {
		failure     jobFailure
		first, want time.Duration // in seconds
	}{
		"the first failure":        {jobFailure{attempt: 1, inARow: 1}, 1, 1},
		"other jobs have failed":   {jobFailure{attempt: 1, inARow: 3}, 1, 4},
		"other workers have tried": {jobFailure{attempt: 4, inARow: 1}, 1, 8},
		"the group delays retries": {jobFailure{attempt: 4, inARow: 1, policy: client.RetryPolicy{Attempts: 5, Delay: time.Minute}}, 1, 1},
		"a few bad jobs":           {jobFailure{attempt: 2, inARow: 4, policy: client.RetryPolicy{Attempts: 5, Delay: time.Minute}}, 1, 1},
		"a long outage":            {jobFailure{attempt: 1, inARow: 1000}, 1, 30},
		"a long first pause":       {jobFailure{attempt: 2, inARow: 2}, 60, 60},
		"turned off":               {jobFailure{attempt: 2, inARow: 2}, 0, 0},
		"the last attempt":         {jobFailure{attempt: 5, inARow: 5, policy: client.RetryPolicy{Attempts: 5}}, 1, 0},
	} {
		if got := c.failure.backoff(c.first * time.Second); got != c.want*time.Second {
			t.Errorf("%s: %v, want %v", name, got, c.want*time.Second)
		}
	}
}

func TestWaitsWithoutTheBackoffFlag(t *testing.T) {
	for name, c := range map[string]struct {
		failure     jobFailure
		jobWaits    bool
		workerPause time.Duration
	}{
		"an unknown policy":    {jobFailure{attempt: 1, inARow: 12}, true, 0},
		"a short delay":        {jobFailure{attempt: 1, policy: client.RetryPolicy{Attempts: 5, Delay: time.Millisecond}}, true, 0},
		"a long delay":         {jobFailure{attempt: 1, policy: client.RetryPolicy{Attempts: 5, Delay: 10 * time.Second}}, false, 0},
		"only one retry":       {jobFailure{attempt: 1, policy: client.RetryPolicy{Attempts: 2, Delay: 10 * time.Second}}, true, 0},
		"the last attempt":     {jobFailure{attempt: 5, policy: client.RetryPolicy{Attempts: 5}}, false, 0},
		"an outage":            {jobFailure{attempt: 1, inARow: outageStreak + 3}, true, 4 * time.Second},
		"a retry in an outage": {jobFailure{attempt: 2, inARow: 1000}, true, 0},
		"an outage with a DLQ": {jobFailure{attempt: 1, inARow: 1000, policy: client.RetryPolicy{DeadLetterTopic: "dlq.t"}}, true, 0},
	} {
		if got := c.failure.needsWait(); got != c.jobWaits {
			t.Errorf("%s: needsWait is %v", name, got)
		}
		if got := c.failure.outagePause(); got != c.workerPause {
			t.Errorf("%s: the worker pauses for %v, want %v", name, got, c.workerPause)
		}
	}
}

func TestAnUnreachableLeaderDoesNotMakeARetryDue(t *testing.T) {
	for err, want := range map[error]bool{
		nil:                          true,
		kerr.ThrottlingQuotaExceeded: true,
		kerr.InvalidRequest:          true,
		kerr.ShareSessionNotFound:    true,
		kerr.NotLeaderForPartition:   false,
		kerr.RequestTimedOut:         false,
		context.DeadlineExceeded:     false,
	} {
		if got := answersDueCheck(err); got != want {
			t.Errorf("%v: got %v, want %v", err, got, want)
		}
	}
}
