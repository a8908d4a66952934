package timesync

import "time"

// largeJump is the forward jump beyond which a node of a small cluster postpones deletion.
const largeJump = 24 * time.Hour

// expiry is the clock by which a node deletes data for its age.
type expiry struct {
	// offset is this clock's offset from the steady time. While deletion is postponed, it continues from the time
	// before the jump.
	offset time.Duration
	// seen is the node's time at the last check.
	seen time.Duration
	// jumpedAt is the monotonic time of the last large jump. It is zero unless deletion is postponed.
	jumpedAt time.Time
}

func (e expiry) postponed() bool { return !e.jumpedAt.IsZero() }

// remaining returns how much longer deletion is postponed.
func (e expiry) remaining(now time.Time, delay time.Duration) time.Duration {
	if !e.postponed() {
		return 0
	}
	return max(delay-now.Sub(e.jumpedAt), 0)
}

// follow returns the state after a check that has found the node's wall clock at an offset. Each large
// jump postpones deletion for delay, or until the clock is set back.
func (e expiry) follow(machine time.Duration, now time.Time, delay time.Duration) expiry {
	if machine-e.seen > largeJump {
		e.jumpedAt = now
	}
	e.seen = machine
	if e.remaining(now, delay) == 0 || machine-e.offset <= largeJump {
		return expiry{offset: machine, seen: machine}
	}
	return e
}
