package request

import (
	"sync"
	"time"
)

// warningInterval is how often one kind of refusal is logged at most. Clients repeat refused requests,
// and choose how often.
const warningInterval = 10 * time.Second

// warningLimiter rate-limits log messages about rejected requests, which clients may not explain to
// their users.
type warningLimiter struct {
	mu    sync.Mutex
	kinds map[string]*warningState // by log message; there are only a few messages
}

type warningState struct {
	last time.Time
	left int // the number of warnings suppressed since last
}

// WarnRateLimited logs a refusal at WARN, unless one of its kind was logged a moment ago.
func (e *Env) WarnRateLimited(message string, args ...any) {
	now := e.Clock.Now()
	e.warnings.mu.Lock()
	if e.warnings.kinds == nil {
		e.warnings.kinds = map[string]*warningState{}
	}
	c := e.warnings.kinds[message]
	if c == nil {
		c = &warningState{}
		e.warnings.kinds[message] = c
	}
	if !c.last.IsZero() && now.Sub(c.last) < warningInterval {
		c.left++
		e.warnings.mu.Unlock()
		return
	}
	left := c.left
	c.last, c.left = now, 0
	e.warnings.mu.Unlock()
	if left > 0 {
		args = append(args, "others_since_the_last_line", left)
	}
	e.Logger.Warn(message, args...)
}

// MissingForTransaction logs that a transaction writes to a topic or partition that does not exist.
// Many clients only tell their users that the transaction has failed.
func (e *Env) MissingForTransaction(rc *Context, id, topic string, partition int32) {
	e.WarnRateLimited("a transaction writes to a partition that does not exist: create the topic, or correct its name in the client",
		"topic", ShortName(topic), "partition", partition,
		"id", ShortName(id), "client", ShortName(rc.Client()), "host", rc.Host())
}

// loggedName bounds the bytes of a client's name in the log.
const loggedName = 200

// ShortName shortens a name that a client has chosen, for the log or for a message.
func ShortName(s string) string { return s[:min(len(s), loggedName)] }
