package partition

import (
	"testing"
	"time"
)

// The log starts within a batch whose leader epoch then changes on the disk. No CRC covers it.
// Neither a client nor a replica that fetches a full copy may get that epoch.
func TestAChangedEpochOfTheBatchThatHoldsTheLogStartIsNotServed(t *testing.T) {
	for _, reader := range []string{"client", "replica"} {
		c := newCluster(t, 2, nil)
		c.elect(0, false)
		l, f := c.nodes[0], c.nodes[1]
		c.fill(20)
		l.p.submit(&commandProposal{p: l.p, kind: commandLogStart, arg: 4})
		c.propose(false)
		c.commit()
		l.apply()
		c.advance(10 * time.Second)
		name, at := l.position(3)
		if err := l.fs.FlipBit(name, at+12, 0); err != nil {
			t.Fatal(err)
		}
		if reader == "client" {
			if _, epoch := l.p.earliest(); epoch > l.p.LeaderEpoch() {
				t.Errorf("a client gets leader epoch %d", epoch)
			}
			continue
		}
		snap, r := c.stage(1, 0)
		c.fetched(r)
		if err := f.install(snap); err != nil {
			t.Fatal(err)
		}
		if n := f.readAll(); n > 0 {
			t.Errorf("%d offsets of the copy can't be read", n)
		}
		c.advance(10 * time.Second)
		if d := l.p.Damage(); len(d) > 0 {
			t.Errorf("the leader is still damaged: %+v", d)
		}
	}
}
