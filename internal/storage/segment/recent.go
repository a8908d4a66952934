package segment

import (
	"sync"
	"weak"
)

const (
	// recentSlots and recentBytes limit a Recent to 4 MiB.
	recentSlots = 512
	recentBytes = 8 << 10
)

// Recent lets the consumers of the same new batches share one read of the file and its verification. It has the last small
// read of each segment, until that of another segment takes its slot. The bytes of a segment never change, so nothing
// needs to be invalidated. The zero value is empty, and serves any number of logs. It is safe for concurrent use.
type Recent struct {
	slots [recentSlots]recentSlot
}

type recentSlot struct {
	mu      sync.RWMutex
	segment weak.Pointer[segment] // It does not keep a deleted segment in memory.
	pos     int64
	batches []byte // verified
}

// slotFor returns the slot for so many bytes of a reader's segment, or nil if they must not be shared. c may be nil.
func (c *Recent) slotFor(r *reader, size int64) *recentSlot {
	if c == nil || size > recentBytes || r.flagged {
		return nil
	}
	return &c.slots[r.index.ID%recentSlots]
}

// appendTo appends the bytes [from, to) of a segment to b, if the slot has them.
func (s *recentSlot) appendTo(b []byte, seg *segment, from, to int64) (_ []byte, found bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()

	if from < s.pos || to > s.pos+int64(len(s.batches)) || s.segment.Value() != seg {
		return b, false
	}
	return append(b, s.batches[from-s.pos:to-s.pos]...), true
}

// store keeps a copy of the verified batches at a position of a segment.
func (s *recentSlot) store(seg *segment, pos int64, batches []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.segment.Value() != seg {
		s.segment = weak.Make(seg)
	}
	if cap(s.batches) < len(batches) {
		s.batches = nil // Otherwise append could allocate more than recentBytes.
	}

	s.pos = pos
	s.batches = append(s.batches[:0], batches...)
}
