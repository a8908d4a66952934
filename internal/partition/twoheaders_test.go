package partition

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/transport"
)

// Two headers of a compacted file have changed, and all CRCs are right. Only the second change
// shows in its batch, and the sum can't mend both. The sound replica is silent for a while.
func TestAVisibleChangeOfAHeaderHidesNoChangedOffset(t *testing.T) {
	for name, at := range map[string]int64{"offset": 6, "leader epoch": 15} { // in the second header
		t.Run(name, func(t *testing.T) {
			c := threeCompacted(t)
			for i := range 7 { // compaction leaves the batch at offset 6
				c.write("k", fmt.Append(nil, i))
			}
			c.writeLasting(40)
			sound, behind, nd := c.nodes[1], c.nodes[2], c.nodes[0]
			sound.apply()
			c.advance(10 * time.Second)
			nd.clean()
			live := nd.values()
			file, first := nd.position(6)
			_, second := nd.position(19)
			if err := errors.Join(nd.fs.FlipBit(file, first+7, 2), nd.fs.FlipBit(file, second+at, 0)); err != nil {
				t.Fatal(err)
			}
			c.drop = func(env transport.Envelope) int {
				if int(env.From-100) == sound.id {
					return 0
				}
				return 1
			}
			c.stage(behind.id, nd.id)
			c.advance(time.Minute)
			c.drop = nil
			c.advance(time.Minute)
			snap, r := c.stage(behind.id, nd.id)
			c.fetched(r)
			if err := behind.install(snap); err != nil {
				t.Fatal(err)
			}
			behind.wantRepaired(live)
			nd.wantRepaired(live)
		})
	}
}
