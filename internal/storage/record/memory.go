package record

import (
	"fmt"
	"slices"
	"sync"
)

// defaultMemory is how many bytes decompression takes at most unless SetMemory is called: enough
// for the largest zstd window and some smaller ones.
const defaultMemory = 160 << 20

// SetMemory bounds the memory, in bytes, that all decompression in the process takes at a time. A
// batch that needs more than that can't be read; the error is ErrTooLarge.
func SetMemory(n int64) { memory.resize(n) }

// memory is the budget for all decompression in the process. How much a batch needs is known from
// its headers before any memory is allocated.
var memory = budget{size: defaultMemory, free: defaultMemory}

// budget gives out memory in the order in which it was asked for, so that large requests are not
// overtaken by small ones forever.
type budget struct {
	mu         sync.Mutex
	size, free int64
	queue      []*waiting
}

type waiting struct {
	n     int64
	ready chan struct{} // closed once the n bytes have been granted
}

// take waits until n bytes are free, and takes them. The same goroutine must give them back before
// it takes others.
func (b *budget) take(n int64) error {
	b.mu.Lock()
	if n > b.size {
		defer b.mu.Unlock()
		return fmt.Errorf("%w: %d bytes of memory are needed, %d are allowed", ErrTooLarge, n, b.size)
	}
	if len(b.queue) == 0 && n <= b.free {
		b.free -= n
		b.mu.Unlock()
		return nil
	}
	w := &waiting{n: n, ready: make(chan struct{})}
	b.queue = append(b.queue, w)
	b.mu.Unlock()
	<-w.ready // cannot deadlock, because goroutines that hold memory wait for nothing
	return nil
}

// give returns n bytes.
func (b *budget) give(n int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.free += n
	b.serve()
}

// resize changes the size. A waiting request that is larger than the new size gets its memory once
// no other request has any.
func (b *budget) resize(n int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.size, b.free = n, b.free+n-b.size
	b.serve()
}

// serve gives memory to those that wait, in order. The caller holds mu.
func (b *budget) serve() {
	for len(b.queue) > 0 && (b.queue[0].n <= b.free || b.free == b.size) {
		b.free -= b.queue[0].n
		close(b.queue[0].ready)
		b.queue = slices.Delete(b.queue, 0, 1)
	}
}
