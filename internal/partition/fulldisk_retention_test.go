package partition

import (
	"bytes"
	"testing"
	"time"
)

// The disk has no space for the buffered records, and no reserve. The power fails at any moment afterwards.
func TestRetentionFreesAFullDiskWithoutAReserve(t *testing.T) {
	for _, beyondFlush := range []bool{false, true} {
		for wait := time.Duration(0); wait <= 20*time.Second; wait += 2500 * time.Millisecond {
			c := newCluster(t, 1, nil)
			c.elect(0, false)
			nd := c.leader
			c.fill(400)
			nd.flush()

			start := nd.p.HighWatermark()
			c.fill(10)
			if beyondFlush {
				start = nd.p.HighWatermark()
			}
			c.fill(20)
			want := nd.from(start)

			before := nd.fs.Used()
			nd.fs.SetCapacity(before)
			nd.p.DeleteRecords(start, func(_ int64, err error) { must(t, err) })
			c.flow()
			c.advance(wait)

			if used := nd.fs.Used(); wait >= 10*time.Second && used > before/2 || nd.fatal != nil {
				t.Errorf("after %v, %d of %d bytes are still used; fatal: %v", wait, used, before, nd.fatal)
			}

			nd.crash(uint64(wait/time.Second), false)
			c.elect(0, false)
			if got := nd.from(start); !bytes.Equal(got, want) || nd.p.LogStart() != start || len(nd.p.Damage()) > 0 {
				t.Errorf("after %v: %d of %d bytes from %d on; damage: %v", wait, len(got), len(want), nd.p.LogStart(), nd.p.Damage())
			}
		}
	}
}
