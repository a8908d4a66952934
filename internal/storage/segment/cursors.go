package segment

import (
	"slices"
	"sync"

	"github.com/chronik-go/chronik/internal/storage/segment/index"
)

// cursors remembers where recent fetches ended. A fetch that continues there checks only the rest
// of its block, so a reader at the log's end checks only new bytes. The log does not know its
// readers: a cursor is found by its offset, and readers at the same offset share it.
type cursors struct {
	mu   sync.Mutex
	ring *[maxCursors]cursor // nil until the log is first read
	turn int                 // the index of the cursor that is overwritten next
}

// maxCursors is how many cursors a log remembers.
const maxCursors = 8

// cursor describes one recent fetch.
type cursor struct {
	seg  *segment
	from index.Mark  // where the fetch began, for the readers that follow it
	at   index.Mark  // where it ended
	page *index.Page // see index.Index.Hint
}

// resume moves r to an offset of its segment, if a fetch has begun or ended there.
func (c *cursors) resume(r *reader, offset int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ring == nil {
		return
	}

	for i := range c.ring {
		cur := &c.ring[i]
		if cur.seg != r.seg {
			continue
		}
		switch offset {
		case cur.at.Offset:
			r.at = cur.at
			r.index.Hint = cur.page
		case cur.from.Offset:
			r.at = cur.from
			r.index.Hint = cur.page
		}
	}
}

// put records that a fetch began at from and ended at r's current position.
func (c *cursors) put(r *reader, from index.Mark) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ring == nil {
		c.ring = new([maxCursors]cursor)
	}

	// The fetch takes over the cursor that it has continued, or one that ends at the same position.
	i := slices.IndexFunc(c.ring[:], func(cur cursor) bool {
		return cur.seg == r.seg && (cur.at.Pos == from.Pos || cur.at.Pos == r.at.Pos)
	})
	if i < 0 {
		i = c.turn
		c.turn = (c.turn + 1) % len(c.ring)
	}
	c.ring[i] = cursor{seg: r.seg, from: from, at: r.at, page: r.index.Hint}
}

// drop forgets the cursors of a deleted segment, which would keep it in memory.
func (c *cursors) drop(s *segment) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ring == nil {
		return
	}

	for i := range c.ring {
		if c.ring[i].seg == s {
			c.ring[i] = cursor{}
		}
	}
}
