package segment

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/long"
	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/segment/compact"
	"github.com/chronik-go/chronik/internal/vfs"
)

// These tests change a header before a scrubber has read it.

// oneSegment is a flushed log whose first segment is sealed.
type oneSegment struct {
	opener
	l    *Log
	mem  *vfs.Mem
	name string
	at   []int64 // position of each batch, and the size
}

func newOneSegment(t *testing.T, holes int64, batches ...[]byte) *oneSegment {
	t.Helper()
	x := &oneSegment{mem: vfs.NewMem(1), at: []int64{0}}
	x.opener = opener{t: t, fs: x.mem, dir: "/data/t-0", cfg: Config{SegmentBytes: 1 << 20, SegmentAge: math.MaxInt64}}
	x.l = x.open()
	t.Cleanup(func() { closeLog(t, x.l) })
	x.name = x.l.file(fileName(0, logExt))
	if err := x.l.AllowHoles(holes, 0); err != nil {
		t.Fatal(err)
	}
	for i, b := range batches {
		if err := x.l.Append(b); err != nil {
			t.Fatal(err)
		}
		x.at = append(x.at, x.at[i]+int64(len(b)))
	}
	sealActive(t, x.l)
	return x
}

// flip changes a bit in a batch.
func (x *oneSegment) flip(batch int, field int64, bit uint) {
	x.t.Helper()
	if err := x.mem.FlipBit(x.name, x.at[batch]+field, bit); err != nil {
		x.t.Fatal(err)
	}
}

// swallow changes the length of a batch, so that it seems to include the next one.
func (x *oneSegment) swallow(batch int) {
	overwrite(x.t, x.fs, x.name, x.at[batch]+8, binary.BigEndian.AppendUint32(nil, uint32(x.at[batch+2]-x.at[batch]-12)))
}

// The offset of a batch in the dirty part is too high when a pass notes its key, and the scrubber
// mends it before the pass copies it. The record must not count as an older one of its key.
func TestAnOffsetThatIsMendedDuringAPassCostsNoRecord(t *testing.T) {
	for _, keys := range []int64{16, 100} { // with 16 the map is full within the segment
		var want []int64
		for at := int64(0); at <= 200; at += 10 {
			want = append(want, at)
		}
		x := newOneSegment(t, 200, batchesAt(t, want...)...)
		x.flip(3, 7, 0)
		o := compact.Options{Limit: math.MaxInt64, Now: time.UnixMilli(t0), Map: compact.NewOffsetMap(keys * compact.EntryBytes), MaxInflated: 1 << 20}
		pass, err := x.l.Clean(o)
		if err != nil {
			t.Fatal(err)
		}
		done, err := pass.Step(1)
		if !scrub(t, x.l).Mended {
			t.Fatal("not mended")
		}
		for !done && err == nil {
			done, err = pass.Step(1 << 20)
		}
		pass.Abort()
		clean(t, x.l, o)
		if got := offsets(t, x.l); !slices.Equal(got, want) {
			t.Errorf("%d keys: %v are left", keys, got)
		}
	}
}

// Whichever field of a header has changed, a lookup by time gives the right answer or reports the
// damage.
func TestNoChangedHeaderMisleadsALookupByTime(t *testing.T) {
	long.OneThread(t)
	const start, limit = 2, 11
	var batches [][]byte
	for i := range int64(4) {
		batches = append(batches, batchAt(t, 3*i, 1, 3, 80, record.None))
	}
	batches[3] = batchAt(t, 9, 1, 2, 80, record.None)
	batches = append(batches, batchAt(t, limit, 1, 4, 80, record.None))
	lookups := func(l *Log) (answers []string) {
		note := func(err error, answer ...any) {
			if damageOf(err) != nil {
				answers = append(answers, "")
			} else {
				answers = append(answers, fmt.Sprint(err, answer))
			}
		}
		for ts := t0; ts < t0+140; ts += 20 {
			offset, at, epoch, err := l.OffsetForTimestamp(ts, limit)
			note(err, offset, at, epoch)
		}
		for _, end := range []int64{3, limit, math.MaxInt64} {
			offset, at, err := l.MaxTimestamp(end)
			note(err, offset, at)
		}
		return answers
	}
	for _, holes := range []int64{0, 15} {
		x := newOneSegment(t, holes, batches...)
		x.l.SetStartOffset(start)
		want := lookups(x.l)
		if slices.Contains(want, "") {
			t.Fatal(want)
		}
		names, err := x.mem.List(x.dir)
		if err != nil {
			t.Fatal(err)
		}
		for i := range 2 * len(batches) * record.BatchOverhead {
			bit, batch, field := uint(i%2), i/2/record.BatchOverhead, int64(i/2%record.BatchOverhead)
			if holes > 0 && field == 7 {
				continue // only the scrubber finds a small change of an offset among gaps
			}
			damaged := *x
			damaged.mem = copyOf(t, x.mem, x.dir, names)
			damaged.fs, damaged.start = damaged.mem, start
			damaged.flip(batch, field, bit)
			l := damaged.open()
			for n, got := range lookups(l) {
				if got != "" && got != want[n] {
					t.Errorf("holes %d, batch %d, byte %d, bit %d: lookup %d gives %s, not %s", holes, batch, field, bit, n, got, want[n])
					break
				}
			}
			closeLog(t, l)
		}
	}
}

// In a compacted log a changed length hides the next batch like a gap. If that is a marker, its
// transaction must stay aborted. A damaged record in front of a true gap hides nothing.
func TestAChangedLengthHidesNoMarker(t *testing.T) {
	for _, hidden := range []bool{true, false} {
		all := batchesAt(t, 0, 10, 30)
		x := newOneSegment(t, 30, all[0], all[1], markerAt(t, 20, 7, 0, false), all[2])
		if hidden {
			x.swallow(1)
		} else {
			x.flip(1, record.BatchOverhead+20, 0)
		}
		closeLog(t, x.l)
		x.l = x.open()
		_, _ = x.l.Aborted(0, 31)
		pass, err := x.l.Clean(compact.Options{Limit: math.MaxInt64, Map: compact.NewOffsetMap(1 << 10)})
		if err != nil {
			t.Fatal(err)
		}
		_, _ = pass.Step(1) // compares the transaction index with the markers
		pass.Abort()
		if got, err := x.l.Aborted(0, 31); len(got) != 1 {
			t.Errorf("hidden=%v: aborted %+v, %v", hidden, got, err)
		}
		if err := x.mem.Remove(x.l.file(fileName(0, txnExt))); err != nil {
			t.Fatal(err)
		}
		closeLog(t, x.l)
		x.l = x.open()
		if got, err := x.l.Aborted(0, 31); len(got) != 1 && (!hidden || damageOf(err) == nil) {
			t.Errorf("hidden=%v, without an index: aborted %+v, %v", hidden, got, err)
		}
	}
}

// Only the leader epoch has changed in the first batch behind a rebuilt segment, so its CRC is
// right. With that epoch all later batches would seem to be damaged.
func TestAChangedEpochBehindARebuiltSegmentDoesNotCount(t *testing.T) {
	x := newOneSegment(t, 0, batchesAt(t, 0)...)
	for _, b := range batchesAt(t, 1, 2) {
		if err := x.l.Append(b); err != nil {
			t.Fatal(err)
		}
	}
	flush(t, x.l)
	if err := x.mem.FlipBit(x.l.file(fileName(1, logExt)), 12, 3); err != nil {
		t.Fatal(err)
	}
	r, err := x.l.Rebuild(0, 1)
	if err == nil {
		err = r.Append(batchesAt(t, 0)[0])
	}
	if err == nil {
		err = r.Commit()
	}
	if err == nil {
		_, err = x.l.ReadChecked(2, 3, 1, nil)
	}
	if last, _ := x.l.EpochEnd(math.MaxInt32); err != nil || last != 1 {
		t.Errorf("the last leader epoch is %d, %v", last, err)
	}
}

// An unreadable header keeps the sum from confirming the other offsets of a compacted segment. The
// replica must learn of that before it sends the first of them.
func TestOffsetsThatCannotBeConfirmedAreSuspect(t *testing.T) {
	x := newOneSegment(t, 30, batchesAt(t, 0, 10, 20, 30)...)
	x.flip(1, 7, 0)
	x.flip(3, 8, 7)
	var suspects []Lost
	done, err := ConfirmOffsets(x.l, 0, func(s Lost) { suspects = append(suspects, s) })
	if !done || err != nil || len(suspects) != 1 {
		t.Errorf("done %v, %v, suspect %+v", done, err, suspects)
	}
}

// A restored file reaches into the next one, and is not cut while that one is damaged. Its own
// markers must be found all the same.
func TestAFileThatReachesIntoTheNextHasItsMarkers(t *testing.T) {
	x := newOneSegment(t, 0, append(batchesAt(t, 0, 1, 2), markerAt(t, 3, 7, 2, false))...)
	closeLog(t, x.l)
	overwrite(t, x.fs, x.name, x.at[4], batchesAt(t, 4)[0])
	if err := x.mem.Remove(x.l.file(fileName(0, txnExt))); err != nil {
		t.Fatal(err)
	}
	x.l = x.open()
	if got, err := x.l.Aborted(0, 4); len(got) != 1 || err != nil {
		t.Errorf("aborted %+v, %v", got, err)
	}
}
