package partition

import (
	"errors"
	"fmt"
	"maps"
	"testing"
	"time"
)

// No neighbour refutes the changed offset of a batch between two damaged ones. If a repair copied
// the batch, it would replace the next record, or the next batch would never fit.
func TestALoneBatchBetweenDamageIsFetched(t *testing.T) {
	for _, next := range []int{1, 3} { // records of the batch behind it
		t.Run(fmt.Sprint(next), func(t *testing.T) {
			c := newCluster(t, 3, nil)
			c.elect(0, false)
			for i, records := range []int{1, 1, 1, next, 1, 1, 1} {
				c.send(batchSpec{records: records, value: fmt.Sprint("value ", i)})
				c.flow()
			}
			c.flushAll()
			nd := c.nodes[2]
			name, before := nd.position(1)
			_, lone := nd.position(2)
			_, behind := nd.position(3)
			_, last := nd.position(int64(3 + next))
			err := errors.Join(nd.fs.FlipBit(name, before+64, 0), nd.fs.FlipBit(name, lone+7, 0), nd.fs.FlipBit(name, behind+9, 1), nd.fs.FlipBit(name, last+64, 0))
			if err != nil {
				t.Fatal(err)
			}
			nd.scrub()
			c.advance(time.Minute)
			if d := nd.p.Damage(); len(d) > 0 {
				t.Fatalf("still damaged: %+v", d)
			}
			if got, want := nd.values(), c.leader.values(); !maps.Equal(got, want) {
				t.Errorf("got %v, want %v", got, want)
			}
		})
	}
}
