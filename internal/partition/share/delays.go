package share

import (
	"container/heap"
	"slices"
	"time"
)

// maxDelay is the longest redelivery delay.
const maxDelay = time.Hour

// delay is a redelivery delay. It keeps the offsets in [first, end) blocked until it ends.
type delay struct {
	first, end int64
	until      time.Duration
	count      int16 // their delivery count
	backoff    bool  // it lasts for at least Settings.Backoff
	yields     int8  // how often it was extended in favour of first attempts
}

// delays is a heap with the delay that ends first on top. A delayed record is neither locked nor
// acknowledged, so only Configure changes a delay before it is due.
type delays []delay

func (d delays) Len() int           { return len(d) }
func (d delays) Less(i, j int) bool { return d[i].until < d[j].until }
func (d delays) Swap(i, j int)      { d[i], d[j] = d[j], d[i] }
func (d *delays) Push(x any)        { *d = append(*d, x.(delay)) }

func (d *delays) Pop() any {
	last := (*d)[len(*d)-1]
	*d = (*d)[:len(*d)-1]
	if cap(*d) > 4*len(*d)+16 {
		*d = slices.Clone(*d)
	}
	return last
}

// delayAfter returns how long a record waits after a number of deliveries.
func (s Settings) delayAfter(count int16) time.Duration {
	d := s.Delay
	for n := count; n > 1 && d < maxDelay; n-- {
		d *= 2
	}
	return min(d, maxDelay)
}

const (
	// RetrySpan is the least sum of a record's backoffs, and so the longest outage that it is sure to outlast.
	RetrySpan = 15 * time.Second
	// minBackoff and maxBackoff bound a single backoff.
	minBackoff = time.Second
	maxBackoff = 30 * time.Second
	// keptWait is the least wait of a record that is kept after its last attempt (Acquisition.Keeps).
	keptWait = 5 * time.Second
)

// Backoff returns the least wait after a number of deliveries, for a worker that asks for it. It doubles with each
// delivery. With a low DeliveryLimit it begins above minBackoff, so that the waits add up to RetrySpan.
func (s Settings) Backoff(count int16) time.Duration {
	const mostDoublings = 8 // The result has reached its bounds by then.

	retries := min(max(s.DeliveryLimit-1, 1), mostDoublings)
	parts := time.Duration(1)<<retries - 1
	first := max((RetrySpan+parts-1)/parts, minBackoff)

	doublings := min(max(count-1, 0), mostDoublings)
	return min(first<<doublings, maxBackoff)
}

// NeedsBackoff reports whether the redelivery delay after a number of deliveries is shorter than the Backoff.
func (s Settings) NeedsBackoff(count int16) bool { return s.delayAfter(count) < s.Backoff(count) }

// waitAfter is delayAfter for a record whose worker may have asked for a backoff.
func (s Settings) waitAfter(count int16, backoff bool) time.Duration {
	if backoff && s.NeedsBackoff(count) {
		return s.Backoff(count)
	}
	return s.delayAfter(count)
}

// mayBeEarly reports whether a locked record in [first, end) may have its last attempt within RetrySpan of its first.
// Only a new leader can't rule that out, because its predecessor's backoffs may be lost. now is that of Acknowledge.
func (q *Queue) mayBeEarly(first, end int64, now time.Duration) bool {
	if now >= RetrySpan {
		return false
	}

	for r := range q.group.states.pieces(first, end) {
		lastRetry := r.v.Count > 0 && r.v.Count+1 >= q.Settings.DeliveryLimit
		if lastRetry {
			return true
		}
	}
	return false
}

// postpone ends the locks of records that mayBeEarly without counting their delivery, and delays them until they are due.
func (q *Queue) postpone(first, end int64, now time.Duration) {
	q.setHold(first, end, hold{})

	until := max(RetrySpan, now+minBackoff) // The worker needs a moment to discard this delivery.
	for r := range q.group.states.pieces(first, end) {
		began := until - q.Settings.waitAfter(r.v.Count, true)
		q.delay(Mark{r.first, r.end, r.v}, began, true)
	}
}

// redeliver makes records whose release is committed deliverable again, at once or after their delay.
func (q *Queue) redeliver(m Mark, now time.Duration) {
	for first := m.First; first < m.End; {
		h, end := q.holds.at(first)
		end = min(end, m.End)

		switch {
		case h.keeps:
			q.setHold(first, end, hold{})
			until := now + max(q.Settings.delayAfter(m.Count+1), keptWait)
			q.push(delay{first: first, end: end, until: until, count: m.Count + 1, backoff: true})
		case h.backoff || q.Settings.Delay > 0:
			q.setHold(first, end, hold{})
			q.delay(Mark{first, end, m.RecordState}, now, h.backoff)
		default:
			q.free(first, end)
		}
		first = end
	}
}

// delay starts the redelivery delay of records, which must be blocked already.
func (q *Queue) delay(m Mark, now time.Duration, backoff bool) {
	until := now + q.Settings.waitAfter(m.Count, backoff)
	q.push(delay{first: m.First, end: m.End, until: until, count: m.Count, backoff: backoff})
}

func (q *Queue) push(d delay) {
	heap.Push(&q.delays, d)
	*q.total += delayBytes
}

// Configure replaces the settings, and reports whether records may have become deliverable. A
// changed Delay also applies to the records that are already delayed, as if it had been set before
// their delay began. Only that change iterates over the delays. Changed Rules reset the delivery
// schedule.
func (q *Queue) Configure(s Settings, now time.Duration) (rescheduled bool) {
	old := q.Settings
	q.Settings = s
	if s == old {
		return false
	}
	q.endFailoverWait(now)
	if s.Rules != old.Rules || s.Committed != old.Committed {
		q.resetSchedule()
	}
	if s.Delay == old.Delay {
		return true
	}
	for i := range q.delays {
		d := &q.delays[i]
		d.until += s.waitAfter(d.count, d.backoff) - old.waitAfter(d.count, d.backoff)
	}
	heap.Init(&q.delays)
	q.endDelays(now)
	return true
}

// Records are delivered in offset order, so due retries would overtake all first attempts. A backoff is therefore
// extended by yieldTime while first attempts wait. maxYields keeps a lasting backlog from starving the retries.
const (
	yieldTime = time.Second
	maxYields = 30
)

// firstAttemptsWait reports whether a fetch could get a record that was never delivered.
func (q *Queue) firstAttemptsWait() bool {
	end := q.fetchableEnd
	if q.schedule != nil { // Its fetches do not call Reserve.
		end = q.schedule.read
	}

	m, ok := q.next(q.lockedEnd, q.window(end))
	return ok && m.Count == 0
}

// endDelays unblocks the records whose redelivery delay has ended.
func (q *Queue) endDelays(now time.Duration) {
	for len(q.delays) > 0 && q.delays[0].until <= now {
		d := heap.Pop(&q.delays).(delay)
		if d.backoff && d.yields < maxYields && q.firstAttemptsWait() {
			d.yields++
			d.until += yieldTime
			heap.Push(&q.delays, d)
			continue
		}

		q.blocked.set(d.first, d.end, false)
		*q.total -= delayBytes
	}
}
