package share

import (
	"container/heap"
	"slices"
	"time"
)

// maxDelay bounds the time for which a record waits for its next delivery.
const maxDelay = time.Hour

// delay keeps the offsets from first to below end barred until their next delivery.
type delay struct {
	first, end int64
	until      time.Duration
}

// delays is a heap with the delay that ends first on top. A delayed record is neither locked nor
// acknowledged, so no delay changes before its end.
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

// delay lets barred records wait for their next delivery.
func (q *Queue) delay(m Mark, now time.Duration) {
	d := q.Settings.Delay
	for n := m.Count; n > 1 && d < maxDelay; n-- {
		d *= 2
	}
	heap.Push(&q.delays, delay{m.First, m.End, now + min(d, maxDelay)})
	*q.total += delayBytes
}

// endDelays lets the records be delivered that have waited long enough.
func (q *Queue) endDelays(now time.Duration) {
	for len(q.delays) > 0 && q.delays[0].until <= now {
		d := heap.Pop(&q.delays).(delay)
		q.barred.set(d.first, d.end, false)
		*q.total -= delayBytes
	}
}
