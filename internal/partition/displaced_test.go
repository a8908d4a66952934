package partition

import (
	"fmt"
	"maps"
	"testing"
	"time"
)

// A batch whose changed offset fits where a repair continues must not be copied. It would replace
// other records, or the next batch would never fit.
func TestABatchAtTheWrongByteIsFetched(t *testing.T) {
	type flip struct{ batch, at, bit int }
	const offset, length, epoch, value = 7, 9, 15, 64 // a byte of each
	for name, tc := range map[string]struct {
		records []int // of each batch
		flips   []flip
		restart bool
	}{
		"lowered behind a changed length": {[]int{3, 1, 1, 1, 3, 1, 1, 1}, []flip{{2, length, 1}, {3, offset, 0}}, true},
		"two confirm each other": {
			[]int{1, 3, 1, 3, 1, 1, 1, 1}, []flip{{3, value, 0}, {4, offset, 1}, {5, offset, 1}, {6, offset, 1}}, false,
		},
		"the next one does not fit": {
			[]int{1, 1, 2, 2, 1, 1, 1, 1}, []flip{{1, epoch, 0}, {2, offset, 0}, {3, offset, 1}, {4, offset, 1}, {5, offset, 1}}, false,
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 3, nil)
			c.elect(0, false)
			starts := []int64{0}
			for i, records := range tc.records {
				c.send(batchSpec{records: records, value: fmt.Sprint("value ", i)})
				c.flow()
				starts = append(starts, starts[i]+int64(records))
			}
			c.flushAll()
			nd := c.nodes[2]
			file, _ := nd.position(0)
			for _, f := range tc.flips {
				_, pos := c.leader.position(starts[f.batch])
				if err := nd.fs.FlipBit(file, pos+int64(f.at), uint(f.bit)); err != nil {
					t.Fatal(err)
				}
			}
			if tc.restart {
				nd.crash(1, true)
				nd.apply()
			} else {
				nd.scrub()
			}
			c.advance(10 * time.Minute)
			if d := nd.p.Damage(); len(d) > 0 {
				t.Fatalf("still damaged: %+v", d)
			}
			if got, want := nd.values(), c.leader.values(); !maps.Equal(got, want) {
				t.Errorf("got %v, want %v", got, want)
			}
		})
	}
}
