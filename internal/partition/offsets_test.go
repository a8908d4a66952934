package partition

import (
	"testing"
)

// The files are closed after the request was admitted. With offset 0 as the answer, a consumer that
// seeks to the beginning would be out of range, and might reset to the end.
func TestTheEarliestOffsetDoesNotGoBackWhileAPartitionCloses(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.elect(0, false)
	c.fillAll(10)
	c.leader.startsAt(9)
	p := c.leader.p
	p.store.Close(func() {})
	if offset, _, _, err := p.ListOffset(t.Context(), TimestampEarliest, -1, false); err == nil && offset != 9 {
		t.Errorf("the earliest offset is %d, want 9", offset)
	}
}
