package catchup

import (
	"time"

	"github.com/chronik-go/chronik/internal/base/throttle"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// inquiryInterval is how often a throttled follower asks whether the Raft group needs it to commit.
const inquiryInterval = time.Second

// limit returns the throttle that is configured for this replica's inbound traffic, or nil. It applies to an attempt
// only if that is throttleable.
func (s *Stager) limit() *throttle.Limit {
	return s.cfg.Node.Throttle.Inbound(s.cfg.Topic, s.cfg.Index)
}

func (s *Stager) receivesThrottled() bool { return s.limit() != nil }

// needsSlot is false while a throttle of either side slows the attempt down, or its source can't
// read the records. Such an attempt may take very long, and the slots are for replicas without
// which a Raft group can't commit.
func (s *Stager) needsSlot(a *attempt) bool {
	throttled := a.throttleable && (a.leaderThrottles || s.receivesThrottled())
	return !throttled && !a.unavailable
}

// takeFlags notes a chunk's status and throttling, and frees the attempt's slot if it needs none.
func (s *Stager) takeFlags(a *attempt, c *Chunk, now time.Time) {
	a.inquireAt = now.Add(inquiryInterval)
	a.throttleable, a.leaderThrottles, a.unavailable = c.Throttleable, c.Throttled, c.Status == Unavailable
	s.releaseSpareSlot(a)
}

// resumeThrottle throttles an attempt from its first request for records on, if the previous one has failed to write.
// With a full disk that happens many times a second, and each attempt would fetch a chunk in spite of the throttle.
//
// Any other attempt does send its first request at once, because that makes the source's retention wait for it.
func (s *Stager) resumeThrottle(a *attempt) {
	if !s.failedThrottleable {
		return
	}

	s.failedThrottleable = false
	a.throttleable = true
	s.releaseSpareSlot(a)
}

// releaseSpareSlot frees the attempt's slot if it needs none.
func (s *Stager) releaseSpareSlot(a *attempt) {
	if s.needsSlot(a) {
		return
	}
	s.mu.Lock()
	slot := a.slot
	a.slot = false
	s.mu.Unlock()
	if slot {
		s.cfg.Partition.ReleaseSlot()
	}
}

// heldBack says whether this node's throttle forbids asking for more now. If so, it schedules a
// step for when that is allowed.
func (s *Stager) heldBack(a *attempt, now time.Time) bool {
	limit := s.limit()
	if !a.throttleable || limit == nil {
		return false
	}
	wait := limit.Wait(now)
	if wait > 0 && !now.Before(a.throttledUntil) {
		a.throttledUntil = now.Add(wait)
		s.cfg.Partition.Schedule(Stage, wait)
	}
	return wait > 0
}

// inquire asks the source from time to time whether the Raft group still commits without this replica. While its own
// throttle stops its requests, a replica receives no other chunk with this information.
func (a *attempt) inquire(now time.Time) {
	if now.Before(a.inquireAt) {
		return
	}
	a.inquireAt = now.Add(inquiryInterval)
	r := Request{Chunks: 1, Session: a.session, State: inquiry, From: inquiry, To: inquiry + 1}
	a.source.Send(transport.KindDeltaRequest, r.Encode())
}
