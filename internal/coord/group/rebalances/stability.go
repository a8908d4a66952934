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

// stability decides whether a group keeps rebalancing. The number of rebalances does not show that, because the rolling
// restart of a large application causes hundreds. So stability counts rounds: a round is the departure of a member that
// has joined since the last round. In a rolling restart, no member that has just joined departs again.
//
// The number of rounds is not enough either, because each run of a periodic job is one round. Such a run ends with an
// empty group, and none of its members has failed, so it does not count.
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

// extendByRound counts a departure as a round, unless its member was already in the group at the last round.
func (s *streak) extendByRound(e Event, now time.Duration) {
	if !s.lasts(now, flapGap) || e.Joined >= s.last {
		s.extend(e, now, flapGap)
	}
}

// failed reports whether a member's departure was involuntary. That includes a LeaveGroup that the Java client sends
// when max.poll.interval.ms is exceeded.
func (e Event) failed() bool {
	return e.Reason != adminapi.MemberLeft || strings.Contains(e.Detail, "poll timeout")
}

// observe updates the streaks with an event. A join or a departure ends a streak of rejoins, because the members
// change.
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
