package partition

import (
	"context"
	"path"
	"testing"
	"time"
)

// A node stops in the flush after a trim, between the file of leader epochs and the recovery point.
// The start reads the epochs from the batches, and meets a damaged header in an old file.
func TestADamagedHeaderSpoilsNoEpochsAfterAnInterruptedTrim(t *testing.T) {
	for name, x := range map[string]struct {
		offset, at int64
		bytes      []byte
	}{
		"zeroed header": {9, 0, make([]byte, 61)},
		"lower offset":  {8, 7, []byte{0}},
		"higher offset": {10, 6, []byte{1}},
		"lower epoch":   {10, 15, []byte{3}},
		"higher epoch":  {9, 15, []byte{14}},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 1, func(c *cluster) { c.cfg.Segment.SegmentBytes = 1400 }) // 8 batches
			nd := c.nodes[0]
			ends := map[int32]int64{}
			for range 14 {
				c.elect(0, false)
				c.write("k", make([]byte, 100))
				c.write("k", make([]byte, 100))
				ends[int32(c.term)] = nd.p.HighWatermark()
			}
			c.advance(10 * time.Second)
			file, at := nd.position(x.offset)
			point := path.Join(path.Dir(file), "recovery-point")
			before := nd.backUp(point)
			nd.p.DeleteRecords(1, func(int64, error) {})
			c.propose(false)
			c.commit()
			nd.apply()
			if _, err := nd.p.current().Flush(); err != nil {
				t.Fatal(err)
			}
			nd.down(0, true)
			nd.writeInto(point, 0, before)
			nd.writeInto(file, at+x.at, x.bytes)
			nd.open()
			c.elect(0, false)
			nd.scrub()
			c.advance(time.Minute)
			for epoch, want := range ends {
				if _, end, err := nd.p.EpochEnd(context.Background(), -1, epoch); err != nil || end != want {
					t.Errorf("epoch %d ends at %d, want %d: %v", epoch, end, want, err)
				}
			}
			if got := nd.unreadable(); len(got) > 1 || len(got) == 1 && got[0] != x.offset {
				t.Errorf("unreadable: %v", got)
			}
		})
	}
}
