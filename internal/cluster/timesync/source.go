package timesync

import (
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
)

// jitter is the largest change of the wall clock's offset that does not count as a jump. Small changes occur because
// the wall clock and the monotonic clock are not read at the same instant.
const jitter = 50 * time.Millisecond

// mode says where a node's time comes from.
type mode int

const (
	// starting uses the machine's clock, and lets nothing expire.
	starting mode = iota
	// following uses the machine's clock, because the cluster is too small to outvote it. The cluster may have grown
	// since the last comparison, so after a jump both the old and the new time count as possible until the next one.
	following
	// voting uses the result of the comparisons.
	voting
)

// state is the result of a comparison. It is immutable.
type state struct {
	mode mode
	estimate
	expiry  expiry
	machine time.Duration // the wall clock at the comparison
	peers   []sample
}

// source implements clock.Wall. Its methods take no lock.
type source struct {
	machine clock.Clock
	started time.Time
	state   atomic.Pointer[state]
	wake    chan struct{} // asks for a comparison
}

// steady returns the steady time of a reading of the machine's clock, without a monotonic reading.
func (s *source) steady(reading time.Time) time.Time {
	return s.started.Round(0).Add(reading.Sub(s.started))
}

// offset returns the offset of the wall clock in a reading of the machine's clock.
func (s *source) offset(reading time.Time) time.Duration {
	return time.Duration(reading.UnixNano()-s.started.UnixNano()) - reading.Sub(s.started)
}

// read reads the machine's clock. If that has jumped, it asks for a comparison at once, because all
// clocks of the cluster may have been set.
func (s *source) read() (reading time.Time, machine time.Duration, st *state) {
	reading = s.machine.Now()
	machine = s.offset(reading)
	st = s.state.Load()
	if (machine - st.machine).Abs() > jitter {
		signal(s.wake)
	}
	return reading, machine, st
}

func shift(reading time.Time, by time.Duration) time.Time {
	if by.Abs() <= jitter {
		return reading
	}
	return clock.ShiftWall(reading, by)
}

// Now implements clock.Wall.
func (s *source) Now() time.Time {
	reading, machine, st := s.read()
	switch st.mode {
	case starting:
		return reading
	case following:
		return shift(reading, max(st.latest-machine, 0))
	}
	return shift(reading, st.latest-machine)
}

// Earliest implements clock.Wall.
func (s *source) Earliest() time.Time {
	reading, machine, st := s.read()
	switch st.mode {
	case starting:
		return reading
	case following:
		return shift(reading, min(st.earliest-machine, 0))
	}
	return shift(reading, st.earliest-machine)
}

// Likely implements clock.Wall.
func (s *source) Likely() time.Time {
	reading, machine, st := s.read()
	if st.mode != voting {
		return reading
	}
	return shift(reading, st.likely-machine)
}

// Latest implements clock.Wall.
func (s *source) Latest() time.Time {
	reading, machine, st := s.read()
	if st.mode == starting {
		return reading
	}
	return shift(reading, max(st.latest-machine, 0))
}

// Expiry implements clock.Wall. A forward jump has no effect on it before the Monitor has seen it.
func (s *source) Expiry() time.Time {
	reading, machine, st := s.read()
	switch st.mode {
	case starting:
		return shift(reading, -time.Duration(reading.UnixNano())) // the Unix epoch, so that nothing expires
	case following:
		return shift(reading, min(st.expiry.offset-machine, 0))
	}
	return shift(reading, st.expiry.offset-machine)
}

// signal wakes the receiver of c, whose capacity is 1.
func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
