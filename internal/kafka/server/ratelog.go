package server

import (
	"hash/crc32"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"
)

// rateLog logs each message once in an interval. The next line says how many were suppressed. So
// clients that send bad requests can't fill the disk with log lines.
type rateLog struct {
	log   *slog.Logger
	every time.Duration

	mu   sync.Mutex
	last map[string]*rateState
}

type rateState struct {
	at         time.Time
	told       []recentError // the client's errors logged within sameEvery; at most one per interval
	suppressed int
}

// recentError is an error that is in the log.
type recentError struct {
	at       time.Time
	checksum uint32 // of its text
}

func newRateLog(log *slog.Logger, every time.Duration) *rateLog {
	return &rateLog{log: log, every: every, last: map[string]*rateState{}}
}

const (
	// sameEvery is the shortest time between two log lines with the same error of one client.
	sameEvery = time.Minute
	// maxClients bounds the clients that have a rate limit of their own. The others share one.
	maxClients = 1000
)

// Warn logs msg. There must be only a few different messages, because each is remembered.
func (r *rateLog) Warn(msg string, args ...any) { r.warn("", msg, "", args) }

// WarnClient is like Warn, for an error that one client has caused. Each client has its own rate
// limit, so that its errors do not keep those of other clients out of the log.
func (r *rateLog) WarnClient(client, msg string, err error, args ...any) {
	r.warn(client, msg, err.Error(), append(args, "error", err))
}

func (r *rateLog) warn(client, msg, text string, args []any) {
	sum := crc32.ChecksumIEEE([]byte(text))
	r.mu.Lock()
	now := time.Now()
	st := r.state(client, msg, now)
	st.told = slices.DeleteFunc(st.told, func(e recentError) bool { return now.Sub(e.at) >= sameEvery })
	repeated := slices.ContainsFunc(st.told, func(e recentError) bool { return e.checksum == sum })
	if repeated || !st.at.IsZero() && now.Sub(st.at) < r.every {
		st.suppressed++
		r.mu.Unlock()
		return
	}
	suppressed := st.suppressed
	st.at, st.suppressed = now, 0
	if text != "" {
		st.told = append(st.told, recentError{now, sum})
	}
	r.mu.Unlock()
	if suppressed > 0 {
		args = append(args, "suppressed", suppressed)
	}
	r.log.Warn(msg, args...)
}

// state returns the state of the rate limit for a message about a client. mu must be held.
func (r *rateLog) state(client, msg string, now time.Time) *rateState {
	key := msg + client
	if r.last[key] == nil && client != "" && len(r.last) >= maxClients {
		maps.DeleteFunc(r.last, func(_ string, s *rateState) bool { return now.Sub(s.at) >= sameEvery })
		if len(r.last) >= maxClients {
			key = msg
		}
	}
	if r.last[key] == nil {
		r.last[key] = &rateState{}
	}
	return r.last[key]
}
