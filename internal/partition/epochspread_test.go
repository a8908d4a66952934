package partition

import (
	"testing"
	"time"
)

// The leader epoch of the last batch changes, and the power fails. If the start believed that
// epoch, a copy would outvote the sound replica, and all three would refuse every later batch.
func TestAPowerCutSpreadsNoChangedEpoch(t *testing.T) {
	for _, trimmed := range []bool{false, true} {
		c := newCluster(t, 3, nil)
		c.elect(0, false)
		l := c.nodes[0]
		write := func(n int) {
			for range n {
				c.write("k", make([]byte, 100))
			}
			c.nodes[1].apply()
			c.advance(10 * time.Second)
		}
		write(40)
		if trimmed { // the file of epochs changes after a point that was synced
			l.crash(0, true)
			c.elect(0, false)
			write(1)
			l.p.DeleteRecords(30, func(int64, error) {})
			write(1)
			write(1)
		}
		name, at := l.position(l.p.HighWatermark() - 1)
		if err := l.fs.FlipBit(name, at+13, 4); err != nil {
			t.Fatal(err)
		}
		l.loseUnsynced()
		c.elect(0, false)
		snap, r := c.stage(2, 0)
		c.fetched(r)
		if err := c.nodes[2].install(snap); err != nil {
			t.Fatal(err)
		}
		for range 3 {
			c.advance(10 * time.Second)
			l.scrub()
			c.advance(time.Minute)
			c.writeKeys("later")
			c.flow()
		}
		for _, nd := range c.nodes {
			end := nd.p.HighWatermark()
			if _, _, err := nd.p.health.Read(end-1, end, 1, false, nil, nil); err != nil {
				t.Errorf("trimmed=%v, node %d: %v", trimmed, nd.id, err)
			}
		}
	}
}
