package segment

import (
	"slices"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/storage/segment/index"
)

// cursors remembers where recent fetches ended. A fetch that continues there checks only the rest
// of its block, so a reader at the log's end checks only new bytes. The log does not know its
// readers: a cursor is found by its offset, and readers at the same offset share it.
type cursors struct {
	mu   sync.Mutex
	ring *[8]cursor // nil until the log is first read
	turn int
}

type cursor struct {
	s    *segment
	from index.Mark  // where the fetch began, for the readers that follow it
	at   index.Mark  // where it ended
	page *index.Page // see index.Index.Hint
}

// resume moves r to an offset of its segment, if a fetch has begun or ended there.
func (c *cursors) resume(r *reader, offset int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := 0; c.ring != nil && i < len(c.ring); i++ {
		if x := &c.ring[i]; x.s == r.seg && x.at.Offset == offset {
			r.at, r.index.Hint = x.at, x.page
		} else if x.s == r.seg && x.from.Offset == offset {
			r.at, r.index.Hint = x.from, x.page
		}
	}
}

// put records that a fetch began at from and ended at r's current position.
func (c *cursors) put(r *reader, from index.Mark) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ring == nil {
		c.ring = new([8]cursor)
	}
	i := slices.IndexFunc(c.ring[:], func(x cursor) bool { return x.s == r.seg && (x.at.Pos == from.Pos || x.at.Pos == r.at.Pos) })
	if i < 0 {
		i, c.turn = c.turn, (c.turn+1)%len(c.ring)
	}
	c.ring[i] = cursor{r.seg, from, r.at, r.index.Hint}
}

// drop forgets the cursors of a deleted segment, which would keep it in memory.
func (c *cursors) drop(s *segment) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := 0; c.ring != nil && i < len(c.ring); i++ {
		if c.ring[i].s == s {
			c.ring[i] = cursor{}
		}
	}
}

// checked remembers which bytes of a segment this process has appended or fetched. As long as they
// stay in the page cache they need no second check, and the kernel may send them.
type checked struct {
	mu   sync.Mutex
	runs []run // byte ranges that neither overlap nor adjoin; the most recently extended range is last
}

type run struct{ from, to int64 }

// evictableAfter is the time after an append from which the kernel may have written the page back, and evicted it.
const evictableAfter = 2 * time.Second

// maxRuns limits the verified byte ranges that a segment remembers. The appender and each independent reader need one.
const maxRuns = 8

func (c *checked) add(from, to int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.runs = slices.DeleteFunc(c.runs, func(r run) bool {
		touches := r.from <= to && from <= r.to
		if touches {
			from, to = min(from, r.from), max(to, r.to)
		}
		return touches
	})
	if len(c.runs) == maxRuns {
		c.runs = slices.Delete(c.runs, 0, 1)
	}
	c.runs = append(c.runs, run{from, to})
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
