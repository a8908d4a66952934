package segment

import (
	"bytes"
	"errors"
	"testing"

	"github.com/chronik-go/chronik/internal/record"
)

// The records of one batch are damaged, and the offset of the last batch is lowered. No later batch
// contradicts that offset, but the headers before it do.
func TestALoweredOffsetBehindDamagedRecordsIsNotServed(t *testing.T) {
	for _, counts := range [][]int{{2, 1, 1}, {3, 1}} {
		o, mem := inMemory(t)
		l := o.open()
		var err error
		var last int64
		var want [][]byte // by offset
		for _, n := range counts {
			b := batchAt(t, l.EndOffset(), 1, n, 80, record.None)
			last = l.Size()
			err = errors.Join(err, l.Append(b))
			for range n {
				want = append(want, b)
			}
		}
		sealActive(t, l)
		name := l.segs[0].log.Path()
		err = errors.Join(err, l.Close(), mem.FlipBit(name, record.BatchOverhead, 0), mem.FlipBit(name, last+7, 0))
		if err = errors.Join(err, mem.Remove(l.segs[0].index.Path())); err != nil {
			t.Fatal(err)
		}
		l = o.reopen(mem, 4)
		if got, err := l.ReadChecked(2, 4, 1, nil); err == nil && !bytes.Equal(got, want[2]) {
			t.Errorf("batches of %v records: another batch is served at offset 2", counts)
		}
		closeLog(t, l)
	}
}
