package segment

import (
	"errors"
	"slices"
	"testing"

	"github.com/chronik-go/chronik/internal/record"
)

// One changed bit makes the length of a batch lead exactly to the file's end. The sound batches
// within that length stay readable.
func TestALengthThatReachesTheFilesEndHidesNoBatch(t *testing.T) {
	const size, lowLengthByte = 128, 11
	var batches [][]byte
	for n := 1; len(batches) < 4; n++ {
		if b := batchAt(t, int64(len(batches)), 1, 1, n, record.None); len(b) == size {
			batches, n = append(batches, b), 0
		}
	}
	for i := range 16 {
		c, sealed := flipCase{summed: true, gaps: i&1 != 0, indexed: i&2 != 0}, i&4 != 0
		o, disk, file := c.write(t, batches)
		if sealed {
			l := o.reopen(disk, 4)
			sealActive(t, l)
			flush(t, l)
			closeLog(t, l)
		}
		changed, at, bit := int64(2), int64(lowLengthByte), uint(7)
		if i&8 != 0 {
			changed, at, bit = 1, lowLengthByte-1, 0
		}
		err := disk.FlipBit(file, changed*size+at, bit)
		l := o.reopen(disk, 4)
		if err := errors.Join(err, l.CutTail(4)); err != nil {
			t.Fatal(err)
		}
		want := []bool{true, true, true, true}
		want[changed] = false
		if served, wrong := servedOf(l, batches); wrong || !slices.Equal(served, want) {
			t.Errorf("%+v, sealed %t: served %v, want %v", c, sealed, served, want)
		}
		closeLog(t, l)
	}
}
