package segment

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/long"
	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

// claims sets the largest timestamp in a batch's header to one that the records do not have, as
// some producers do.
func claims(b []byte, largest int64) []byte {
	binary.BigEndian.PutUint64(b[35:], uint64(largest))
	return resum(b)
}

func resum(b []byte) []byte {
	binary.BigEndian.PutUint32(b[17:], crc32.Checksum(b[21:], castagnoli))
	return b
}

// liar is a way in which producers write a wrong largest timestamp.
type liar struct {
	name string
	max  func(h record.Header) int64
}

var liars = []liar{
	{"left at -1", func(record.Header) int64 { return -1 }},
	{"below the first record's", func(h record.Header) int64 { return h.BaseTimestamp - 5000 }},
	{"the first record's", func(h record.Header) int64 { return h.BaseTimestamp }},
	{"in the year 58933", func(record.Header) int64 { return 1_797_600_000_000_000 }},
	{"the truth", func(h record.Header) int64 { return h.MaxTimestamp }},
}

// spread builds a batch of three records. The second one is the latest, an hour and a half after
// the first.
func spread(t testing.TB, base, ts int64, codec record.Codec) []byte {
	t.Helper()
	b := record.NewBuilder()
	b.BaseOffset, b.LeaderEpoch, b.Codec = base, 1, codec
	v := bytes.Repeat([]byte("v"), 60)
	out, err := b.Add(ts, []byte("a"), v).Add(ts+5_400_000, []byte("b"), v).Add(ts+60_000, []byte("c"), v).Build()
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// oldRelease changes a closed log's directory to what an older release would have written, which
// believed every header: the time indexes have the timestamps of the headers, and the recovery
// point has no doubt field.
func oldRelease(t testing.TB, o opener) {
	t.Helper()
	files := content(t, o.fs, o.dir, logExt)
	names := slices.Sorted(maps.Keys(files))
	pointName := filepath.Join(o.dir, pointFile)
	b, err := vfs.ReadFile(o.fs, pointName, pointBytes)
	if err != nil {
		t.Fatal(err)
	}
	p, ok := decodePoint(b)
	if !ok {
		t.Fatal("no recovery point")
	}
	for i, name := range names {
		base, _, _ := parseName(name)
		x := newIndexer(base)
		pos := int64(0)
		if err := record.Each(files[name], func(h record.Header, b []byte) error {
			x.add(h, pos, o.cfg.IndexIntervalBytes, h.MaxTimestamp)
			pos += int64(len(b))
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		if i+1 < len(names) {
			x.addTime()
		}
		var ib, tb []byte
		for _, e := range x.entries {
			ib = e.append(ib)
		}
		for _, e := range x.times {
			tb = e.append(tb)
		}
		for ext, b := range map[string][]byte{indexExt: ib, timeExt: tb} {
			if err := vfs.WriteFileAtomic(o.fs, filepath.Join(o.dir, fileName(base, ext)), b); err != nil {
				t.Fatal(err)
			}
		}
		if base == p.base {
			p.maxTs, p.maxOff, p.since = x.maxTs, x.maxOff, x.since
			p.index, p.times = indexExtent{size: int64(len(ib)), synced: int64(len(ib))}, indexExtent{size: int64(len(tb)), synced: int64(len(tb))}
		}
	}
	if err := vfs.WriteFileAtomic(o.fs, pointName, oldPoint(p)); err != nil {
		t.Fatal(err)
	}
}

// oldPoint encodes a recovery point as older releases do, without the last fields.
func oldPoint(p recoveryPoint) []byte {
	p.uncheckedBelow, p.exactBelow, p.abortsFrom, p.tally = 0, 0, 0, tally{}
	text := bytes.TrimRight(p.encode(), " \n")
	text = bytes.TrimSuffix(text[:bytes.LastIndexByte(text, ' ')], []byte(" 0 0 0 0 0"))
	text = fmt.Appendf(text, " %08x", crc32.Checksum(text, castagnoli))
	out := bytes.Repeat([]byte{' '}, pointBytes)
	copy(out, text)
	out[pointBytes-1] = '\n'
	return out
}

// sure repeats a lookup until it returns a result, and calls CheckTimes for the segments that it
// depends on.
func sure(t testing.TB, l *Log, lookup func() error) (checks int) {
	t.Helper()
	for {
		err := lookup()
		var unsure *UnsureError
		if !errors.As(err, &unsure) {
			if err != nil {
				t.Fatal(err)
			}
			return checks
		}
		if checks++; checks > 1000 {
			t.Fatalf("%v, though it was read again and again", err)
		}
		readTimes(t, l, unsure.Base)
	}
}

func readTimes(t testing.TB, l *Log, base int64) {
	t.Helper()
	c, err := l.CheckTimes(base)
	for done := false; err == nil && !done; {
		var out Scrubbed
		if out, err = c.Step(1000); len(out.Lost) > 0 {
			t.Fatalf("sound batches are called damaged: %+v", out.Lost)
		}
		done = out.Done
	}
	if err != nil {
		t.Fatal(err)
	}
}

// checkByTime compares lookups by time with what the records say.
func checkByTime(t testing.TB, l *Log, recs []rec) (checks int) {
	t.Helper()
	end := l.EndOffset()
	for _, r := range recs {
		for _, ts := range []int64{r.ts - 1, r.ts, r.ts + 1} {
			var off int64
			checks += sure(t, l, func() (err error) { off, _, _, err = l.OffsetForTimestamp(ts, end); return err })
			if want := firstAt(recs, ts); off != want {
				t.Fatalf("timestamp %d: offset %d, want %d", ts, off, want)
			}
		}
	}
	want := rec{-1, -1}
	for _, r := range recs {
		if r.ts > want.ts {
			want = r
		}
	}
	var off, ts int64
	checks += sure(t, l, func() (err error) { off, ts, err = l.MaxTimestamp(end); return err })
	if off != want.off || ts != want.ts {
		t.Fatalf("the latest record is %d at %d, want %+v", off, ts, want)
	}
	return checks
}

// Lookups in a directory of an older release, whose time indexes were made from wrong headers, give
// the right result. The indexes are rebuilt when the first lookup needs them, and only once. The
// batches do not change.
func TestStoredBatchesCountByTheirRecordsTimes(t *testing.T) {
	long.OneThread(t)
	for _, who := range liars {
		t.Run(who.name, func(t *testing.T) {
			now := time.Now()
			o := onDisk(t, Config{SegmentBytes: 2 << 10, IndexIntervalBytes: 300})
			l := o.open()
			const n = 60
			for i := range int64(n) {
				b := spread(t, 3*i, now.UnixMilli()-10_000_000+i*1000, record.Codec(i%5))
				if i%7 != 3 { // some producers write it correctly
					h, _ := record.ParseHeader(b)
					b = claims(b, who.max(h))
				}
				if err := l.Append(b); err != nil {
					t.Fatal(err)
				}
			}
			closeLog(t, l)
			oldRelease(t, o)
			before := content(t, o.fs, o.dir, logExt)
			var all []byte
			for _, name := range slices.Sorted(maps.Keys(before)) {
				all = append(all, before[name]...)
			}
			recs := recordsOf(t, all)

			l = o.open()
			segments := l.Segments()
			if checks := checkByTime(t, l, recs); checks == 0 || checks > segments {
				t.Fatalf("%d checks of %d segments", checks, segments)
			}
			keep := func(l *Log, age time.Duration, want int64) {
				t.Helper()
				start, unsure := l.RetentionStart(now, Config{RetentionBytes: -1, RetentionAge: age})
				if start != want || unsure >= 0 {
					t.Fatalf("of records up to three hours old retention of %v leaves those from %d on (unsure %d), want %d", age, start, unsure, want)
				}
			}
			keep(l, 3*time.Hour, 0)
			keep(l, time.Second, 3*n)
			if able, err := l.Cleanable(3*n, now, 3*time.Hour); err != nil || able.To != 0 || able.Unsure >= 0 {
				t.Fatalf("%+v, %v: none is older than the lag", able, err)
			}
			closeLog(t, l)

			l = o.open() // the recovery point says that the indexes were rebuilt
			if checks := checkByTime(t, l, recs); checks != 0 {
				t.Fatalf("%d segments were read again after a restart", checks)
			}
			keep(l, 3*time.Hour, 0)
			for _, base := range l.Bases(0, 3*n) { // a missing index is also rebuilt from the records
				if err := l.reindex(l.segments()[segmentAt(l.segments(), base)], errors.New("test")); err != nil {
					t.Fatal(err)
				}
			}
			if checks := checkByTime(t, l, recs); checks != 0 {
				t.Fatalf("%d segments were read again", checks)
			}
			closeLog(t, l)
			after := content(t, o.fs, o.dir, logExt)
			for name := range before {
				if !bytes.Equal(before[name], after[name]) {
					t.Fatalf("%s was changed", name)
				}
			}
		})
	}
}

// Retention and compaction do not depend on headers that can't be believed.
func TestNothingIsDeletedBeforeItsTimesWereRead(t *testing.T) {
	now := time.Now()
	o := onDisk(t, Config{SegmentBytes: 1 << 10, IndexIntervalBytes: 300})
	l := o.open()
	for i := range int64(20) {
		age := int64(50 * time.Hour / time.Millisecond)
		if i >= 10 {
			age = 3_600_000 * 2
		}
		if err := l.Append(claims(spread(t, 3*i, now.UnixMilli()-age, record.None), 1000)); err != nil {
			t.Fatal(err)
		}
	}
	closeLog(t, l)
	oldRelease(t, o)
	l = o.open()
	defer closeLog(t, l)
	for checks := 0; ; checks++ {
		start, unsure := l.RetentionStart(now, Config{RetentionBytes: -1, RetentionAge: 24 * time.Hour})
		able, err := l.Cleanable(60, now, 24*time.Hour)
		if err != nil || start > 30 || able.To > 30 {
			t.Fatalf("younger records would go: log start %d, cleaned up to %d, %v", start, able.To, err)
		}
		if unsure < 0 {
			if start < 24 || able.To != start || able.Unsure >= 0 || checks == 0 {
				t.Fatalf("after %d checks the log starts at %d, is cleaned up to %d and unsure at %d", checks, start, able.To, able.Unsure)
			}
			return
		}
		if unsure != start || able.Unsure != unsure || checks > 20 {
			t.Fatalf("unsure at %d and %d, the log start is %d", unsure, able.Unsure, start)
		}
		readTimes(t, l, unsure)
	}
}

// While a cluster is being upgraded, leaders of the older release still accept batches with wrong
// headers.
func TestBatchesThatContradictThemselvesAreLookedInto(t *testing.T) {
	long.OneThread(t)
	for _, who := range liars {
		for _, doubtful := range []bool{false, true} {
			if who.name == "the first record's" && !doubtful {
				continue // this one can't be detected from the header
			}
			t.Run(fmt.Sprintf("%s %v", who.name, doubtful), func(t *testing.T) {
				o := onDisk(t, small)
				l := o.open()
				var all []byte
				for i := range int64(50) {
					b := spread(t, 3*i, t0+i*1000, record.Codec(i%5))
					h, _ := record.ParseHeader(b)
					b = claims(b, who.max(h))
					all = append(all, b...)
					add := l.Append
					if doubtful {
						add = l.AppendDoubtful
					}
					if err := add(b); err != nil {
						t.Fatal(err)
					}
				}
				for range 2 {
					if checks := checkByTime(t, l, recordsOf(t, all)); checks != 0 {
						t.Fatalf("%d checks", checks)
					}
					closeLog(t, l)
					l = o.open()
				}
				closeLog(t, l)
			})
		}
	}
}

// testdata/older-release is a partition's directory that a server of the previous release has
// written. One record is two days old and one a day. The records between and after them come from
// sarama 1.43.3, which sets a batch's largest timestamp to -1.
func TestADirectoryOfTheReleaseBefore(t *testing.T) {
	o := onDisk(t, Config{IndexIntervalBytes: 512, IndexBytes: 64})
	if err := os.CopyFS(o.dir, os.DirFS("testdata/older-release")); err != nil {
		t.Fatal(err)
	}
	var all []byte
	logs := content(t, o.fs, o.dir, logExt)
	for _, name := range slices.Sorted(maps.Keys(logs)) {
		all = append(all, logs[name]...)
	}
	recs := recordsOf(t, all)
	latest := slices.MaxFunc(recs, func(a, b rec) int { return cmp.Compare(a.ts, b.ts) })
	now := time.UnixMilli(latest.ts)
	for name := range logs {
		if err := os.Chtimes(filepath.Join(o.dir, name), now, now); err != nil {
			t.Fatal(err)
		}
	}
	l := o.open()
	if !l.OlderRelease() || l.EndOffset() != 182 || len(recs) != 182 {
		t.Fatalf("older release: %v, the log ends at %d, %d records", l.OlderRelease(), l.EndOffset(), len(recs))
	}
	var start, unsure int64
	for start, unsure = l.RetentionStart(now, Config{RetentionBytes: -1, RetentionAge: 12 * time.Hour}); unsure >= 0; start, unsure = l.RetentionStart(now, Config{RetentionBytes: -1, RetentionAge: 12 * time.Hour}) {
		readTimes(t, l, unsure)
	}
	if start != 0 {
		t.Fatalf("records that are seconds old would be deleted up to offset %d", start)
	}
	if checks := checkByTime(t, l, recs); checks == 0 {
		t.Fatal("no segment was looked into")
	}
	closeLog(t, l)
	l = o.open()
	defer closeLog(t, l)
	if checks := checkByTime(t, l, recs); checks != 0 || l.OlderRelease() {
		t.Fatalf("%d segments were looked into again", checks)
	}
}

// A start does not read the records that an older release has left for their timestamps, however
// many there are.
func TestAStartReadsNoRecordsForTheirTimes(t *testing.T) {
	mem := vfs.NewMem(1)
	o := opener{t: t, fs: mem, dir: "/data/t-0", cfg: small, start: -1}
	l := o.open()
	for i := range int64(100) {
		if err := l.Append(claims(spread(t, 3*i, t0+i*1000, record.None), -1)); err != nil {
			t.Fatal(err)
		}
	}
	closeLog(t, l)
	oldRelease(t, o)
	reads := 0
	mem.SetHook(func(op vfs.Op, name string, _ time.Duration) {
		if op == vfs.OpRead && filepath.Ext(name) == logExt {
			reads++
		}
	})
	l = o.open()
	defer closeLog(t, l)
	mem.SetHook(nil)
	if reads > 0 || !l.OlderRelease() || l.Segments() < 3 {
		t.Fatalf("%d reads of %d segments, older release: %v", reads, l.Segments(), l.OlderRelease())
	}
}

// The only young batch of an older release's segment is damaged. The time index that is made from
// the other batches must not let retention delete it.
func TestADamagedBatchCountsInACheckOfTimes(t *testing.T) {
	now := time.Now()
	o := onDisk(t, Config{SegmentBytes: 1 << 20, IndexIntervalBytes: 300})
	l := o.open()
	for i, age := range []time.Duration{50 * time.Hour, time.Hour, 50 * time.Hour} {
		if err := l.Append(claims(spread(t, 3*int64(i), now.Add(-age).UnixMilli(), record.None), 1000)); err != nil {
			t.Fatal(err)
		}
	}
	size := l.Size()
	closeLog(t, l)
	oldRelease(t, o)
	l = o.open()
	defer closeLog(t, l)
	second := size/3 + record.BatchOverhead + 2
	overwrite(t, o.fs, filepath.Join(o.dir, fileName(0, logExt)), second, []byte{0xa5, 0xa5})
	c, err := l.CheckTimes(0)
	for out := (Scrubbed{}); err == nil && !out.Done; {
		out, err = c.Step(1 << 20)
	}
	start, unsure := l.RetentionStart(now, Config{RetentionBytes: -1, RetentionAge: 24 * time.Hour})
	if err != nil || start != 0 || unsure >= 0 {
		t.Errorf("the log starts at %d, unsure at %d, %v", start, unsure, err)
	}
}
