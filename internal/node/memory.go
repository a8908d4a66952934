package node

import "sync"

// longLivedMemory adds up the memory that stays in use for long: the log cleaner's offset map, and the partitions'
// state of idempotent producers. The process adjusts its garbage collector to the sum.
type longLivedMemory struct {
	report func(bytes int64) // may be nil

	mu                 sync.Mutex
	cleaner, producers int64
}

func (m *longLivedMemory) setCleaner(bytes int64)   { m.set(&m.cleaner, bytes) }
func (m *longLivedMemory) setProducers(bytes int64) { m.set(&m.producers, bytes) }

func (m *longLivedMemory) set(part *int64, bytes int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	*part = bytes
	if m.report != nil {
		m.report(m.cleaner + m.producers)
	}
}

// Buffered returns the memory of the records that wait for their write to a segment, in bytes.
func (n *Node) Buffered() int64 {
	c := n.core.Load()
	if c == nil {
		return 0
	}
	return c.buffered()
}
