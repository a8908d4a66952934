package cli

import (
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/ui/client"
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
