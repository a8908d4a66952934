package segment

import (
	"bytes"
	"fmt"
	"math"
	"testing"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

// Whichever bit of an index entry has changed, a reader that uses the entry gets the right answer.
// In a compacted segment a position beyond the file must not pass for a gap.
func TestNoChangedIndexEntryHidesBatches(t *testing.T) {
	readers := map[string]func(l *txnLog, offset int64){
		"batches": func(l *txnLog, offset int64) {
			b, _, err := l.ReadNext(offset, math.MaxInt64, 0, false, nil)
			if want := markerAt(l.t, offset, offset/2, offset-1, false); err != nil || !bytes.Equal(b, want) {
				l.t.Errorf("%d bytes at offset %d are not its batch: %v", len(b), offset, err)
			}
		},
		"aborted": func(l *txnLog, offset int64) { l.want(offset, l.EndOffset()) },
	}
	for name, read := range readers {
		for _, holes := range []int64{0, 12} {
			t.Run(fmt.Sprintf("%s, holes below %d", name, holes), func(t *testing.T) {
				must := func(err error) {
					t.Helper()
					if err != nil {
						t.Fatal(err)
					}
				}
				for bit := range int64(8 * indexEntrySize) {
					mem := vfs.NewMem(1)
					cfg := Config{IndexIntervalBytes: 1, SegmentAge: math.MaxInt64}
					o := opener{t: t, fs: mem, dir: "/data/t-0", cfg: cfg}
					l := &txnLog{Log: o.open(), t: t}
					must(l.AllowHoles(holes, 0))
					l.abort(6)
					sealActive(t, l.Log)
					closeLog(t, l.Log)
					must(mem.Remove(l.file(fileName(0, txnExt)))) // as after a crash in a compaction
					const offset = 5                              // the first batch has no entry
					at := (offset-1)*indexEntrySize + bit/8
					must(mem.FlipBit(l.file(fileName(0, indexExt)), at, uint(bit%8)))
					l.Log = o.open()
					read(l, offset)
					closeLog(t, l.Log)
				}
			})
		}
	}
}

// The scrubber can't judge an entry of the active segment that points behind the flushed batches.
// Unless a read rebuilds that index, sound batches stay unreadable.
func TestAnActiveIndexThatPointsBeyondTheFileIsRebuilt(t *testing.T) {
	mem := vfs.NewMem(1)
	cfg := Config{IndexIntervalBytes: 1, SegmentAge: math.MaxInt64}
	o := opener{t: t, fs: mem, dir: "/data/t-0", cfg: cfg}
	l := &txnLog{Log: o.open(), t: t}
	l.abort(600)
	flush(t, l.Log)
	closeLog(t, l.Log)
	l.Log = o.open()
	defer closeLog(t, l.Log)
	if err := mem.FlipBit(l.file(fileName(0, indexExt)), 4, 6); err != nil {
		t.Fatal(err)
	}
	scrub(t, l.Log)
	if b, _, err := l.ReadNext(1, math.MaxInt64, 0, false, nil); err != nil || len(b) == 0 {
		t.Errorf("%d bytes of a sound batch: %v", len(b), err)
	}
}

// A changed offset in the time index names a later batch of the same millisecond, so that the entry
// seems right. A consumer that begins at that time must not miss the earlier batches.
func TestAChangedTimeEntryHidesNoBatchOfTheSameTime(t *testing.T) {
	var batches [][]byte
	for offset := range int64(4) {
		b := record.NewBuilder()
		b.BaseOffset, b.LeaderEpoch = offset, 1
		b.Add(t0, nil, []byte("v"))
		built, err := b.Build()
		if err != nil {
			t.Fatal(err)
		}
		batches = append(batches, built)
	}
	x := newOneSegment(t, 0, batches...)
	if err := x.mem.FlipBit(x.l.file(fileName(0, timeExt)), timeEntrySize-1, 1); err != nil {
		t.Fatal(err)
	}
	if offset, _, _, err := x.l.OffsetForTimestamp(t0, math.MaxInt64); offset != 0 || err != nil {
		t.Errorf("the first record of that time is at offset %d: %v", offset, err)
	}
}
