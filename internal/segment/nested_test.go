package segment

import (
	"bytes"
	"fmt"
	"math"
	"testing"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

// The values of a batch are batches of another log, and its header is damaged. The search for the
// next sound batch must not take them for the batches behind the damage.
func TestBatchesInValuesReplaceNoSoundBatch(t *testing.T) {
	inner := func(offsets ...int64) (all []byte) {
		for _, at := range offsets {
			all = append(all, batchAt(t, at, 1, 1, 120, record.None)...)
		}
		return all
	}
	for i, value := range [][]byte{
		inner(4), inner(6), inner(3, 4, 5), bytes.Join([][]byte{inner(5), inner(6, 7)}, []byte("and")),
	} {
		mem := vfs.NewMem(1)
		o := opener{t: t, fs: mem, dir: "/data/t-0", cfg: Config{SegmentBytes: 1 << 20, SegmentAge: math.MaxInt64}, start: 0}
		l := o.open()
		var damaged int64
		for offset := range int64(9) {
			b := oneRecord(t, offset)
			if offset == 3 {
				outer := record.NewBuilder()
				outer.BaseOffset, outer.LeaderEpoch, damaged = 3, 1, l.Size()
				var err error
				if b, err = outer.Add(t0, nil, value).Build(); err != nil {
					t.Fatal(err)
				}
			}
			if err := l.Append(b); err != nil {
				t.Fatal(err)
			}
		}
		flush(t, l)
		overwrite(t, mem, l.file(fileName(0, logExt)), damaged, make([]byte, record.BatchOverhead))
		wantAllBut3(t, l, 9, fmt.Sprintf("value %d", i))
		closeLog(t, l)
		l, err := Open(NewFiles(mem, 64), l.clk, o.dir, o.cfg, 0, 9, quiet)
		if err != nil {
			t.Fatal(err)
		}
		wantAllBut3(t, l, 9, fmt.Sprintf("value %d, after a restart", i))
		closeLog(t, l)
	}
}
