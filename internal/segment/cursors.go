package segment

import "sync"

// cursors remembers where recent reads ended, so that a reader that continues there needs no index
// lookup. The log does not know its readers: a cursor is found by the offset that the reader asks
// for next.
type cursors struct {
	mu   sync.Mutex
	ring *[8]cursor // nil until the log is first read
	turn int
}

type cursor struct {
	offset int64
	s      *segment
	pos    int64
}

// take returns the position in s at which the batch at offset begins, if a read has ended there.
func (c *cursors) take(offset int64, s *segment) (int64, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ring == nil {
		return 0, false
	}
	for i := range c.ring {
		if at := &c.ring[i]; at.s == s && at.offset == offset {
			return at.pos, true
		}
	}
	return 0, false
}

// put notes that a read that began at the offset from has ended at next, which is at pos in s.
func (c *cursors) put(from, next int64, s *segment, pos int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ring == nil {
		c.ring = new([8]cursor)
	}
	for i := range c.ring { // replace the reader's old cursor; readers at the same offset share one
		if at := &c.ring[i]; at.s == s && (at.offset == from || at.offset == next) {
			*at = cursor{next, s, pos}
			return
		}
	}
	c.ring[c.turn] = cursor{next, s, pos}
	c.turn = (c.turn + 1) % len(c.ring)
}

func (c *cursors) clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ring = nil
}
