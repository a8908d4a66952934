package admission

import (
	"cmp"
	"time"
)

const (
	// queueingDelay is how long a bulk load's entries may wait in queues. With less, the disk and the network take turns
	// instead of working at the same time. Small entries wait less, because they overtake in the write-ahead log.
	queueingDelay = 50 * time.Millisecond
	// leastWindow and mostWindow bound the window, in bytes.
	leastWindow = 256 << 10
	mostWindow  = 64 << 20
	// increment is added in each round, so that leaders which compete converge to equal windows.
	increment = 16 << 10
)

// window adapts the limit on the bytes in flight, as delay-based congestion control does (FAST TCP).
//
// An entry's latency, from its proposal until it is applied, has two parts. The base latency is due to syncs and
// distance, and the rest is queueing delay. Once in each round trip the window is resized to keep that rest at
// queueingDelay. So slow syncs or a distant majority get a larger window, and keep their throughput.
//
// The base is measured elsewhere. It can't be derived from the entries, because under constant load none of them
// finds the queues empty.
type window struct {
	size    int64 // in bytes; 0 stands for leastWindow
	most    int64 // see Queue.LimitWindow; 0 stands for mostWindow
	base    time.Duration
	backlog time.Duration // see Queue.AllowBacklog

	roundBegan time.Time     // the round ends when an entry that was proposed since then is applied
	least      time.Duration // the least latency of the round; 0 before the first
	lastLeast  time.Duration // that of the round before
	full       bool          // a flow had to wait in this round
}

func (w *window) limit() int64 { return min(max(w.size, leastWindow), cmp.Or(w.most, mostWindow)) }

// observe takes the latency of an entry of a bulk load. Other entries do not count, because they overtake those in the
// write-ahead log.
func (w *window) observe(proposed, now time.Time) {
	if latency := max(now.Sub(proposed), time.Microsecond); w.least == 0 || latency < w.least {
		w.least = latency
	}
	if proposed.Before(w.roundBegan) {
		return
	}
	w.size = resize(w.limit(), w.least, w.base+w.backlog+queueingDelay, w.full)
	w.roundBegan = now
	w.lastLeast = w.least
	w.least = 0
	w.full = false
}

// resize returns the window for the next round. It goes by the round's least latency, as CoDel does, so that only a
// standing queue shrinks it. A window that was not full does not grow.
func resize(size int64, least, target time.Duration, full bool) int64 {
	if least <= target && !full {
		return size
	}
	proportional := size * min(target, 3*least).Microseconds() / least.Microseconds()
	return min(max((size+proportional)/2+increment, leastWindow), mostWindow)
}
