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
}

// delays is a heap with the delay that ends first on top. A delayed record is neither locked nor
// acknowledged, so only Configure changes a delay before its end.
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

// delay starts the redelivery delay of records, which must be blocked already.
func (q *Queue) delay(m Mark, now time.Duration) {
	heap.Push(&q.delays, delay{m.First, m.End, now + q.Settings.delayAfter(m.Count), m.Count})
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
		d.until += s.delayAfter(d.count) - old.delayAfter(d.count)
	}
	heap.Init(&q.delays)
	q.endDelays(now)
	return true
}

// endDelays unblocks the records whose redelivery delay has ended.
func (q *Queue) endDelays(now time.Duration) {
	for len(q.delays) > 0 && q.delays[0].until <= now {
		d := heap.Pop(&q.delays).(delay)
		q.blocked.set(d.first, d.end, false)
		*q.total -= delayBytes
	}
}
