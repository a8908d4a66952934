package segment

import (
	"slices"
	"sync"
	"time"
)

// checked remembers which bytes of a segment this process has appended or fetched. As long as they
// stay in the page cache they need no second check, and the kernel may send them.
type checked struct {
	mu   sync.Mutex
	runs []run // byte ranges that neither overlap nor adjoin; the most recently extended range is last

	writtenAt time.Time // of the last addWritten
}

// run is the byte range [from, to).
type run struct{ from, to int64 }

// evictableAfter is the time after a write from which the kernel may have written the page back, and evicted it.
const evictableAfter = 2 * time.Second

// maxRuns limits the verified byte ranges that a segment remembers. The appender and each independent reader need one.
const maxRuns = 8

// add marks the bytes [from, to) as verified. If there are too many ranges, it forgets the least recently extended one.
func (c *checked) add(from, to int64) {
	c.mu.Lock()
	defer c.mu.Unlock()

	// The new range absorbs those that it overlaps or adjoins.
	c.runs = slices.DeleteFunc(c.runs, func(r run) bool {
		touches := r.from <= to && from <= r.to
		if touches {
			from = min(from, r.from)
			to = max(to, r.to)
		}
		return touches
	})

	if len(c.runs) == maxRuns {
		c.runs = slices.Delete(c.runs, 0, 1)
	}
	c.runs = append(c.runs, run{from, to})
}

// addWritten is add for bytes that this process has just written to the page cache.
func (c *checked) addWritten(from, to int64, now time.Time) {
	c.mu.Lock()
	if now.Sub(c.writtenAt) > evictableAfter {
		c.runs = nil // The write may have brought the last page back from the disk.
	}
	c.writtenAt = now
	c.mu.Unlock()

	c.add(from, to)
}

// from returns how many bytes from a position on are checked.
func (c *checked) from(pos int64) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range c.runs {
		if r.from <= pos && pos < r.to {
			return r.to - pos
		}
	}
	return 0
}

// between returns the ranges that begin after the position from and before to, cut off at to.
func (c *checked) between(from, to int64) (found []run) {
	c.mu.Lock()
	defer c.mu.Unlock()

	for _, r := range c.runs {
		if from < r.from && r.from < to {
			found = append(found, run{r.from, min(r.to, to)})
		}
	}
	return found
}

func (c *checked) forget() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.runs = nil
}

// forgetWithin forgets the ranges that overlap [from, to), because bytes there have come from the disk.
func (c *checked) forgetWithin(from, to int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.runs = slices.DeleteFunc(c.runs, func(r run) bool { return r.from < to && from < r.to })
}
