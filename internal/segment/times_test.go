package segment

import (
	"testing"

	"github.com/chronik-go/chronik/internal/record"
)

// rec is a record's offset and timestamp.
type rec struct{ off, ts int64 }

// recordsOf returns all records in b. A lookup by time must give the same result as a search
// through them.
func recordsOf(t testing.TB, all []byte) (recs []rec) {
	t.Helper()
	if err := record.Each(all, func(h record.Header, b []byte) error {
		return record.Records(b, 1<<20, func(r record.Record) error {
			recs = append(recs, rec{h.BaseOffset + int64(r.OffsetDelta), r.Timestamp})
			return nil
		})
	}); err != nil {
		t.Fatal(err)
	}
	return recs
}

// firstAt returns the offset of the first record whose timestamp is not below ts, or -1.
func firstAt(recs []rec, ts int64) int64 {
	for _, r := range recs {
		if r.ts >= ts {
			return r.off
		}
	}
	return -1
}

func TestTimestampLookupFindsTheFirstRecord(t *testing.T) {
	o := onDisk(t, small)
	l := o.open()
	all := fill(t, l, 300, 4)
	recs := recordsOf(t, all)
	end := l.EndOffset()
	check := func(l *Log, start, limit int64) {
		t.Helper()
		for ts := t0 - 5; ts < t0+10*end+60; ts += 7 {
			want := rec{-1, -1}
			for _, r := range recs {
				if r.off >= start && r.off < limit && r.ts >= ts {
					want = r
					break
				}
			}
			off, got, epoch, err := l.OffsetForTimestamp(ts, limit)
			if err != nil || off != want.off || got != want.ts || (off >= 0) != (epoch == 4) {
				t.Fatalf("timestamp %d in [%d, %d): %d at %d epoch %d, %v; want %+v", ts, start, limit, off, got, epoch, err, want)
			}
		}
		want := rec{-1, -1}
		for _, r := range recs {
			if r.off >= start && r.off < limit && r.ts > want.ts {
				want = r
			}
		}
		off, got, err := l.MaxTimestamp(limit)
		if err != nil || off != want.off || got != want.ts {
			t.Fatalf("max timestamp in [%d, %d): %d at %d, %v; want %+v", start, limit, off, got, err, want)
		}
	}
	check(l, 0, end)
	closeLog(t, l)
	l = o.open()
	defer closeLog(t, l)
	check(l, 0, end)
	l.SetStartOffset(333)
	check(l, 333, end)
	// A limit is always the end of a batch.
	b, err := l.Read(500, end, 1, nil)
	if err != nil {
		t.Fatal(err)
	}
	h, _ := record.ParseHeader(b)
	check(l, 333, h.BaseOffset)
	if off, ts, err := l.MaxTimestamp(333); off != -1 || ts != -1 || err != nil {
		t.Fatal(off, ts, err)
	}
}

// A lookup has noted the log's end. Batches with later timestamps are appended before it comes to
// the last segment. It must still find the newest batch below its limit.
func TestTheLargestTimestampIsFoundBesideAppends(t *testing.T) {
	l := onDisk(t, Config{IndexIntervalBytes: 1}).open()
	defer closeLog(t, l)
	fill(t, l, 5, 1)
	segs, start, end, holes := l.view()
	_, want, err := l.MaxTimestamp(end)
	if err != nil {
		t.Fatal(err)
	}
	fill(t, l, 5, 1)
	if got, err := l.newestIn(segs[0], start, end, holes); err != nil || got.ts != want {
		t.Errorf("the largest timestamp below offset %d is %d, %v; want %d", end, got.ts, err, want)
	}
}

// A batch that compaction has emptied keeps its time, also in the index.
func TestMaxTimestampPassesOverAnEmptiedBatch(t *testing.T) {
	l := onDisk(t, small).open()
	defer closeLog(t, l)
	recs := recordsOf(t, batchAt(t, 0, 1, 1, 400, 0))
	empty, err := record.EmptyBatch(batchAt(t, 1, 1, 1, 400, 0))
	if err == nil {
		err = l.Append(append(batchAt(t, 0, 1, 1, 400, 0), empty...))
	}
	if err != nil {
		t.Fatal(err)
	}
	if off, ts, err := l.MaxTimestamp(2); err != nil || (rec{off, ts}) != recs[0] {
		t.Fatalf("offset %d at %d, %v; want %+v", off, ts, err, recs[0])
	}
}

// DeleteRecords may move the start into a batch, past the record with the batch's largest time.
func TestMaxTimestampPassesOverDeletedRecordsOfABatch(t *testing.T) {
	for name, cfg := range map[string]Config{"one segment": {}, "two segments": small} {
		t.Run(name, func(t *testing.T) {
			l := onDisk(t, cfg).open()
			defer closeLog(t, l)
			for _, times := range [][]int64{{90, 10}, {50, 20}} {
				b := record.NewBuilder()
				b.BaseOffset, b.LeaderEpoch = l.EndOffset(), 1
				for _, ts := range times {
					b.Add(t0+ts, nil, make([]byte, small.SegmentBytes/3))
				}
				batch, err := b.Build()
				if err == nil {
					err = l.Append(batch)
				}
				if err != nil {
					t.Fatal(err)
				}
			}
			for start, want := range []rec{{0, t0 + 90}, {2, t0 + 50}, {2, t0 + 50}, {3, t0 + 20}} {
				l.SetStartOffset(int64(start))
				if off, ts, err := l.MaxTimestamp(4); err != nil || (rec{off, ts}) != want {
					t.Errorf("from %d: offset %d at %d, %v; want %+v", start, off, ts, err, want)
				}
			}
		})
	}
}
