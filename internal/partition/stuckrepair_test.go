package partition

import (
	"fmt"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/vfs"
)

// Two replicas have lost the same record, and each has lost another one that the other still holds. The record that no replica
// has must not keep the others from being repaired: the next bad block would cost their last copy.
func TestARecordThatIsLostEverywhereHoldsUpNoOtherRepair(t *testing.T) {
	for _, both := range []bool{false, true} {
		t.Run(fmt.Sprintf("both=%v", both), func(t *testing.T) {
			c := newCluster(t, 2, nil)
			c.elect(0, false)
			for i := range 200 {
				c.write(fmt.Sprint(i), fmt.Appendf(nil, "%0100d", i))
			}
			c.nodes[1].apply()
			c.flushAll()
			c.drop = nothing // until all damage is there
			if both {
				c.nodes[0].damageAt(5)
				c.nodes[1].damageAt(5)
			}
			c.nodes[0].damageAt(100)
			c.nodes[1].damageAt(150)
			c.drop = nil
			c.advance(10 * time.Minute)
			for _, nd := range c.nodes {
				for _, d := range nd.p.Damage() {
					if d.From != 5 {
						t.Errorf("node %d still lacks [%d, %d), which the other replica has", nd.id, d.From, d.To)
					}
				}
			}
		})
	}
}

// The only replica is damaged in two files, and the operator restores the second one from a backup,
// as docs/damage.md says. Its records must be served again, and the other damage must stay known.
func TestARestoredFileIsServedAgain(t *testing.T) {
	for _, compacted := range []bool{false, true} {
		c := newCluster(t, 1, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: compacted} })
		c.elect(0, false)
		nd := c.nodes[0]
		for i := range 200 {
			c.write(fmt.Sprint(i%2*i), fmt.Appendf(nil, "%0100d", i))
		}
		c.advance(10 * time.Second)
		if compacted {
			nd.clean()
		}
		name, _ := nd.position(151)
		backup, err := vfs.ReadFile(nd.fs, name, 1<<20)
		if err != nil {
			t.Fatal(err)
		}
		nd.damageAt(5)
		nd.damageAt(151)
		c.advance(10 * time.Second)
		nd.down(1, true)
		if err := vfs.WriteFileAtomic(nd.fs, name, backup); err != nil {
			t.Fatal(err)
		}
		nd.open()
		c.elect(0, false)
		c.advance(2 * time.Minute)
		if d := nd.p.Damage(); len(d) != 1 || d[0].To > 10 {
			t.Errorf("compacted: %v: %+v", compacted, d)
		}
	}
}
