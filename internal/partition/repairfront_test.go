package partition

import (
	"fmt"
	"path"
	"testing"
	"time"
)

// A compacted replica loses its first file. The other one has yet to compact, so that its records
// fill several files, and for a while it supplies only some. The rest must not pass for compacted.
func TestAnInterruptedRepairOfALostFirstFileLosesNothing(t *testing.T) {
	for _, fault := range []string{"source lags", "source is damaged", "mark is damaged"} {
		t.Run(fault, func(t *testing.T) {
			c := newCluster(t, 2, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true} })
			c.elect(0, false)
			nd, source := c.nodes[0], c.nodes[1]
			for i := range 200 {
				key := "often"
				if i%10 == 0 {
					key = fmt.Sprint(i)
				}
				if c.write(key, fmt.Appendf(nil, "%0100d", i)); i == 40 {
					source.apply()
				}
			}
			c.advance(10 * time.Second)
			nd.clean()
			nd.clean()
			live := nd.values()
			c.loseFile(0)
			if fault == "source is damaged" {
				source.apply()
				source.flush()
				name, _ := source.position(40)
				backup := source.backUp(name)
				source.damageAt(40)
				c.drop = nil
				if c.advance(time.Minute); len(source.p.Damage()) > 0 {
					source.restore(name, backup)
				}
			}
			c.drop = nil
			c.advance(time.Minute)
			if fault == "mark is damaged" && nd.unfit {
				if err := nd.fs.FlipBit(path.Join(nd.p.current().Dir(), "damage.mark"), 3, 3); err != nil {
					t.Fatal(err)
				}
				nd.crash(1, true)
			}
			source.apply()
			nd.wantRepaired(live)
			source.wantRepaired(live)
		})
	}
}
