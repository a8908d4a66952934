// Package buffer keeps the last bytes of segments in memory until they are worth a write. It knows nothing about their
// content, and does no I/O.
//
// A Tail has the bytes of one file that are not written yet. All tails of a node take their pages from one Pool.
package buffer

import (
	"math"
	"sync"
	"sync/atomic"
)

// PageBytes is the unit in which a tail takes memory. It is small, because thousands of tails may hold one record each.
const PageBytes = 2 << 10

type page [PageBytes]byte

var pages = sync.Pool{New: func() any { return new(page) }}

const (
	// largeShare is the part of a piece from which an append is not buffered. A bulk load on many partitions would
	// exhaust the pool, and then pay for the copies without saving a write.
	largeShare = 32
	// mostPieces bounds one tail, so that a partition whose writes are held up leaves the pool to the others.
	mostPieces = 4
	// tightShare is the free part of the pool below which pieces shrink.
	tightShare = 8
	// leastShare is the part of a piece to which they shrink at most.
	leastShare = 16
)

// Pool bounds the memory of a node's tails. It is safe for concurrent use. A nil Pool has no memory.
type Pool struct {
	limit int64
	piece int64
	used  atomic.Int64
}

// NewPool returns a pool of limit bytes. piece is how many bytes are worth a write.
func NewPool(limit, piece int64) *Pool { return &Pool{limit: limit, piece: piece} }

// Used returns the bytes of the pages that tails hold.
func (p *Pool) Used() int64 { return p.used.Load() }

// Piece returns the size from which a tail should be written now. It shrinks as the pool runs out, so that the largest
// tails are written first, and at the rate at which new bytes arrive.
func (p *Pool) Piece() int64 {
	free := p.limit - p.used.Load()
	tight := p.limit / tightShare
	if free >= tight {
		return p.piece
	}
	return max(p.piece*free/max(tight, 1), p.piece/leastShare, 1)
}

// take charges the pool with some pages, and returns false if it lacks them.
func (p *Pool) take(count int) bool {
	bytes := int64(count) * PageBytes
	if p.used.Add(bytes) <= p.limit {
		return true
	}

	p.used.Add(-bytes)
	return false
}

func (p *Pool) give(count int) { p.used.Add(-int64(count) * PageBytes) }

// NoTail is the result of Tail.Start if all bytes are in the file.
const NoTail = math.MaxInt64

// Tail holds the bytes [from, to) of a file, which has all bytes before them. The zero value is empty. It is safe for
// concurrent use.
//
// Invariant: pages has exactly the pages that hold these bytes. Page boundaries are multiples of PageBytes in the file.
type Tail struct {
	mu       sync.RWMutex
	pool     *Pool // pays for the pages; nil after Abandon
	from, to int64
	pages    []*page
}

// Append keeps b, which belongs at the position pos. That is the tail's end, unless the tail is empty. It returns false
// if the caller must write the tail and b itself, because b or the tail is large, or the pool is exhausted.
func (t *Tail) Append(pool *Pool, b []byte, pos int64) (kept bool) {
	size := int64(len(b))
	if pool == nil || size == 0 || size >= pool.piece/largeShare {
		return false
	}

	t.mu.Lock()
	defer t.mu.Unlock()

	if t.from == t.to {
		t.from = pos
		t.to = pos
	}
	end := t.to + size
	if end-t.from > mostPieces*pool.piece {
		return false
	}

	missing := t.pageOf(end-1) + 1 - len(t.pages)
	if missing > 0 && !pool.take(missing) {
		return false
	}
	t.pool = pool
	for range missing {
		t.pages = append(t.pages, pages.Get().(*page))
	}

	for len(b) > 0 {
		n := copy(t.pages[t.pageOf(t.to)][t.to%PageBytes:], b)
		b = b[n:]
		t.to += int64(n)
	}
	return true
}

// pageOf returns the index in t.pages for a position.
func (t *Tail) pageOf(pos int64) int { return int(pos/PageBytes - t.from/PageBytes) }

// Start returns the position of the first byte that is not in the file, or NoTail.
func (t *Tail) Start() int64 {
	t.mu.RLock()
	defer t.mu.RUnlock()

	if t.from == t.to {
		return NoTail
	}
	return t.from
}

// Read fills the part of b that the tail has. b stands for the bytes from pos on, all of which have been appended. Read
// returns how many bytes at the start of b must come from the file.
func (t *Tail) Read(b []byte, pos int64) (inFile int) {
	t.mu.RLock()
	defer t.mu.RUnlock()

	if t.from == t.to || pos+int64(len(b)) <= t.from {
		return len(b)
	}

	inFile = int(max(t.from-pos, 0))
	for done := inFile; done < len(b); {
		at := pos + int64(done)
		done += copy(b[done:], t.pages[t.pageOf(at)][at%PageBytes:])
	}
	return inFile
}

// Written frees the bytes below a position in the tail, or at its end, which are in the file now.
func (t *Tail) Written(pos int64) {
	t.mu.Lock()
	defer t.mu.Unlock()

	free := t.pages
	if pos < t.to {
		free = free[:t.pageOf(pos)]
	}
	for _, p := range free {
		pages.Put(p)
	}
	if t.pool != nil {
		t.pool.give(len(free))
	}

	t.pages = append([]*page(nil), t.pages[len(free):]...)
	t.from = pos
}

// Abandon returns the memory to the pool, because the bytes will never be written. They stay readable for those who still
// refer to the tail, as those of a deleted file do. Append must not be called afterwards.
func (t *Tail) Abandon() {
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.pool != nil {
		t.pool.give(len(t.pages))
		t.pool = nil
	}
}
