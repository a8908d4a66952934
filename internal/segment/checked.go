package segment

import (
	"container/list"
	"math"
	"slices"
	"sort"
	"sync"
)

// checked remembers which bytes of a segment this process has checked: the CRC of each batch, and
// its leader epoch. As long as they are in the page cache, they need no second look, and a fetch
// can have the kernel send them. Once any byte has left the page cache, everything is forgotten,
// because bytes that come back from the disk may be damaged.
//
// It knows one place in about markSpacing bytes at which a batch ends. A fetch can end there
// without reading a header.
type checked struct {
	marks *marks // all of the node

	mu   sync.Mutex
	list []mark // ascending

	used *list.Element // in marks.users, and guarded by marks.mu; nil if it is not there
}

// mark is a place in a segment between two batches.
type mark struct {
	pos, rel uint32 // bytes and offsets after the segment's beginning
	gap      bool   // the batch that begins here has not been checked; always set in the last mark
}

const (
	// markSpacing is the distance below which two marks are made one.
	markSpacing = 32 << 10
	// maxMarks bounds the marks of a node. They take 12 MiB and stand for 32 GiB of records or
	// more.
	maxMarks = 1 << 20
)

// marks bounds the memory of all marks. Above the bound, the segment that got its first mark the
// longest time ago loses its marks.
type marks struct {
	mu    sync.Mutex
	count int
	users list.List // of *checked
}

// add notes that the batch in the bytes [from, to), with offsets up to end, is sound. All are
// relative to the segment's beginning.
func (c *checked) add(from, to, first, end int64) {
	if to > math.MaxUint32 || end > math.MaxUint32 {
		return
	}
	c.mu.Lock()
	before := len(c.list)
	c.addLocked(mark{uint32(from), uint32(first), false}, mark{uint32(to), uint32(end), true})
	grown := len(c.list) - before
	c.mu.Unlock()
	if grown != 0 {
		c.marks.grown(c, grown)
	}
}

func (c *checked) addLocked(from, to mark) {
	i := c.floor(from.pos)
	if i >= 0 && !c.list[i].gap {
		return // it is known
	}
	meets := i+1 < len(c.list) && c.list[i+1].pos == to.pos // the following bytes were checked before
	continues := i >= 0 && c.list[i].pos == from.pos
	switch {
	case continues && meets:
		c.list[i].gap = false
	case continues && i > 0 && !c.list[i-1].gap && to.pos-c.list[i-1].pos < markSpacing:
		c.list[i] = to
	case continues:
		c.list[i].gap = false
		c.insert(i+1, to)
	case meets:
		c.insert(i+1, from)
	default:
		c.insert(i+1, from, to)
	}
}

// floor returns the index of the last mark that is not behind pos, -1 if there is none. c.mu is
// held.
func (c *checked) floor(pos uint32) int {
	if n := len(c.list); n == 0 || c.list[n-1].pos <= pos {
		return n - 1 // most often the segment's end
	}
	return sort.Search(len(c.list), func(i int) bool { return c.list[i].pos > pos }) - 1
}

// find returns where the batch begins that follows the offset rel-1, if there is a mark.
func (c *checked) find(rel int64) (pos int64, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	i := sort.Search(len(c.list), func(i int) bool { return int64(c.list[i].rel) >= rel })
	if i == len(c.list) || int64(c.list[i].rel) != rel {
		return 0, false
	}
	return int64(c.list[i].pos), true
}

func (c *checked) insert(i int, m ...mark) { c.list = slices.Insert(c.list, i, m...) }

// until returns the last place up to which everything from pos on is known to be sound, not behind
// maxPos and the offset maxRel. known is false if there is none. more says that the following bytes
// are sound, too.
func (c *checked) until(pos, maxPos, maxRel int64) (end mark, more, known bool) {
	if pos > math.MaxUint32 {
		return mark{}, false, false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	i := c.floor(uint32(pos))
	if i < 0 {
		return mark{}, false, false
	}
	for !c.list[i].gap && int64(c.list[i+1].pos) <= maxPos && int64(c.list[i+1].rel) <= maxRel {
		i++
		end, known = c.list[i], true
	}
	return end, !c.list[i].gap, known
}

// forget forgets everything.
func (c *checked) forget() {
	c.mu.Lock()
	n := len(c.list)
	c.list = nil
	c.mu.Unlock()
	m := c.marks
	m.mu.Lock()
	defer m.mu.Unlock()
	m.count -= n
	if c.used != nil {
		m.users.Remove(c.used)
		c.used = nil
	}
}

// grown counts n more marks of c.
func (m *marks) grown(c *checked, n int) {
	m.mu.Lock()
	m.count += n
	if c.used == nil {
		c.used = m.users.PushBack(c)
	}
	var oldest *checked
	if m.count > maxMarks {
		oldest = m.users.Front().Value.(*checked)
	}
	m.mu.Unlock()
	if oldest != nil {
		oldest.forget()
	}
}
