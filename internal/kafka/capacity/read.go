package capacity

// Read is the memory that a fetch has reserved while it reads from logs.
type Read struct {
	Limit *Limit
	// Held is the number of bytes that were taken from Limit.
	Held int64
	// Usual is the size in bytes up to which a block needs no further memory.
	Usual int
	// Denied is set once Reserve has failed. The fetch should then release its memory, wait for new memory, and read again.
	Denied bool
}

// Reserve takes the memory for reading a block of a log, without waiting. It may exceed the limit unless the others
// alone have reached it, so that a large batch never has to wait for all other fetches.
func (r *Read) Reserve(bytes int) bool {
	if bytes <= r.Usual {
		return true
	}
	l := r.Limit
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.used-r.Held >= l.limit {
		r.Denied = true
		return false
	}
	need := 2 * int64(bytes) // A batch may be copied out of its block.
	l.used += need
	r.Held += need
	return true
}

// Release gives all bytes back.
func (r *Read) Release() {
	r.Limit.Release(r.Held)
	r.Held = 0
}
