package sharefetch

import (
	"time"

	"github.com/chronik-go/chronik/internal/kafka/request"
)

// In each failureInterval, up to maxLoggedFailures different failures get a line of their own.
const (
	failureInterval   = time.Minute
	maxLoggedFailures = 20
)

// deadLetterFailure is a reason for which the dead-letter records of a group are not written.
type deadLetterFailure struct{ group, reason string }

// loggedFailures has the failures that were logged in the present interval.
type loggedFailures struct {
	began time.Time
	all   map[deadLetterFailure]bool
}

// add records a failure. known is true if the failure was already recorded in this interval. added is true if the
// failure is new and maxLoggedFailures had not been reached.
func (l *loggedFailures) add(f deadLetterFailure, now time.Time) (known, added bool) {
	if l.all == nil || now.Sub(l.began) >= failureInterval {
		*l = loggedFailures{now, map[deadLetterFailure]bool{}}
	}
	if l.all[f] || len(l.all) == maxLoggedFailures {
		return l.all[f], false
	}
	l.all[f] = true
	return false, true
}

// logFailure logs why a job has failed. Jobs are tried again each second, and one group's repeats must
// not crowd out the others. The caller holds jobsMu.
func (l *deadLetters) logFailure(job deadLetterJob, err error) {
	known, added := l.logged.add(deadLetterFailure{job.group, err.Error()}, l.env.Clock.Now())
	if known {
		return
	}
	log := l.env.WarnRateLimited
	if added {
		log = l.env.Logger.Warn
	}
	log("dead letters can't be written; their records wait", "group", request.ShortName(job.group),
		"topic", job.from.Topic(), "partition", job.from.Index(), "error", err)
}
