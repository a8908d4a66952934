package rebalances

import (
	"strings"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

const (
	// A group is unstable after flapTimes rounds of joining and departing, with less than flapGap between them. The gap
	// is twice the default of max.poll.interval.ms.
	flapTimes = 5
	flapGap   = 10 * time.Minute
	// A group is also unstable if the same members keep rejoining for rejoinSpan, with less than rejoinGap in between.
	rejoinSpan = 10 * time.Minute
	rejoinGap  = time.Minute
)

// stability decides whether a group keeps rebalancing. The number of rebalances can't tell, because the rolling restart
// of a large application causes hundreds. But there, no member that has just joined departs again.
//
// Nor can the rounds alone, because each run of a periodic job is one. But such a run ends with an empty group, and none
// of its members has failed.
type stability struct {
	flaps    streak // rounds since the last run has ended
	failures streak // rounds in which a member has failed, in any run
	rejoins  streak
}

// streak is a series of similar events.
type streak struct {
	times       int
	first, last time.Duration
	cause       adminapi.Rebalance // of the last event
}

// lasts reports whether the streak's last event is more recent than gap.
func (s *streak) lasts(now, gap time.Duration) bool { return s.times > 0 && now-s.last < gap }

func (s *streak) extend(e Event, now, gap time.Duration) {
	if !s.lasts(now, gap) {
		*s = streak{first: now}
	}
	s.times++
	s.last = now
	s.cause = e.Rebalance
}

// extendByRound counts a departure, unless its member was already there at the last one.
func (s *streak) extendByRound(e Event, now time.Duration) {
	if !s.lasts(now, flapGap) || e.Joined >= s.last {
		s.extend(e, now, flapGap)
	}
}

// failed reports whether a departing member has not stopped by choice. The Java client also leaves when it is too slow.
func (e Event) failed() bool {
	return e.Reason != adminapi.MemberLeft || strings.Contains(e.Detail, "poll timeout")
}

func (s *stability) observe(e Event, now time.Duration) {
	switch {
	case e.Reason == adminapi.MemberRejoined:
		s.rejoins.extend(e, now, rejoinGap)

	case e.Reason == adminapi.MemberJoined:
		s.rejoins = streak{}

	case e.Reason.Departure():
		s.rejoins = streak{}

		s.flaps.extendByRound(e, now)
		if e.failed() {
			s.failures.extendByRound(e, now)
		} else if e.Emptied {
			s.flaps = streak{}
		}
	}
}

// fault returns the streak that makes the group unstable, or nil.
func (s *stability) fault(now time.Duration) *streak {
	switch {
	case s.flaps.lasts(now, flapGap) && s.flaps.times >= flapTimes:
		return &s.flaps
	case s.failures.lasts(now, flapGap) && s.failures.times >= flapTimes:
		return &s.failures
	case s.rejoins.lasts(now, rejoinGap) && s.rejoins.last-s.rejoins.first >= rejoinSpan:
		return &s.rejoins
	}
	return nil
}
