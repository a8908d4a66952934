package partition

import (
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/wal"
)

// A producer sends a little at once every few seconds, and the partition is flushed in between. A
// segment ends when it is full, not after each burst.
func TestEachBurstDoesNotCostASegment(t *testing.T) {
	s := newSolo(t, 1, 100, wal.Limits{})
	for range 40 {
		s.write(uint64(len(s.now().entries))+1, 1, makeBatch(t, batchSpec{records: 2, value: "a burst"}))
		s.work()
		s.commit(uint64(len(s.now().entries)) + 1)
		s.flush()
		s.clk.Advance(6 * time.Second)
		s.work()
	}
	s.holds("after the bursts")
	l := s.p.current()
	if most := int(2*l.Size()/3000) + 2; l.Segments() > most { // segment.bytes is 3,000
		t.Errorf("%d bytes are in %d segments, and at most %d are needed", l.Size(), l.Segments(), most)
	}
	s.close()
}
