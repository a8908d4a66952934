package segment

import (
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

// summed returns a closed log that was compacted: batches at every tenth offset below 200, and a
// last segment behind them.
func summed(t *testing.T) (o opener, mem *vfs.Mem) {
	t.Helper()
	mem = vfs.NewMem(1)
	o = opener{t: t, fs: mem, dir: "/data/t-0", cfg: Config{SegmentBytes: 1 << 10, SegmentAge: math.MaxInt64}, start: 0}
	l := o.open()
	if err := l.AllowHoles(200, 0); err != nil {
		t.Fatal(err)
	}
	for at := int64(0); at <= 200; at += 10 {
		if err := l.Append(batchAt(t, at, 1, 1, 80, record.None)); err != nil {
			t.Fatal(err)
		}
		if at == 100 { // what is counted continues after a restart
			flush(t, l)
			closeLog(t, l)
			l = o.open()
		}
	}
	sealActive(t, l)
	flush(t, l)
	closeLog(t, l)
	return o, mem
}

// lost returns what a log has lost, as the next start and a scrubber find it. The offline check
// must find the same.
func (o opener) lost() (all []Lost) {
	o.t.Helper()
	rep, err := VerifyDir(o.fs, o.dir, 0, -1)
	if err != nil {
		o.t.Fatal(err)
	}
	l := o.open()
	defer closeLog(o.t, l)
	all = append(slices.Clone(l.Lost()), scrub(o.t, l).Lost...)
	if all = joinLost(all); rep.Sound() != (len(all) == 0) {
		o.t.Errorf("offline: sound %v, online: %+v", rep.Sound(), all)
	}
	return all
}

// scrub reads all of a log and returns what was found.
func scrub(t testing.TB, l *Log) (all Scrubbed) {
	t.Helper()
	for c := l.Scrub(); !all.Done; {
		out, err := c.Step(1 << 20)
		if err != nil {
			t.Fatal(err)
		}
		all.Lost = append(all.Lost, out.Lost...)
		all.Summed, all.Mended, all.Done = all.Summed || out.Summed, all.Mended || out.Mended, out.Done
	}
	return all
}

// In a compacted log a gap may be the work of compaction. The summaries tell which gaps are not.
func TestWhatIsMissingInACompactedLogIsFound(t *testing.T) {
	o, mem := summed(t)
	if all := o.lost(); len(all) > 0 {
		t.Fatalf("%+v", all)
	}
	l := o.open()
	second, third, size := l.segs[1].base, l.segs[2].base, l.segs[1].size
	for _, s := range l.segs[:len(l.segs)-1] {
		if !s.summed || s.summary.batches < 1 || s.summary.bytes != s.size {
			t.Errorf("segment %d: %+v, %v", s.base, s.summary, s.summed)
		}
	}
	closeLog(t, l)
	name := l.file(fileName(second, logExt))
	change := func(f func(f vfs.File) error) func(*vfs.Mem) error {
		return func(mem *vfs.Mem) error {
			file, err := mem.OpenReadWrite(name)
			if err != nil {
				return err
			}
			defer file.Close()
			return f(file)
		}
	}
	last := func(f vfs.File) (at int64, h record.Header) {
		b := make([]byte, size)
		if _, err := f.ReadAt(b, 0); err != nil {
			t.Fatal(err)
		}
		for at = 0; ; at += int64(h.Size()) {
			if h, _ = record.ParseHeader(b[at:]); at+int64(h.Size()) == size {
				return at, h
			}
		}
	}
	for _, c := range []struct {
		name string
		do   func(mem *vfs.Mem) error
		from int64
	}{
		{"the file", func(mem *vfs.Mem) error { return mem.Remove(name) }, second},
		{"the last batch", change(func(f vfs.File) error { at, _ := last(f); return f.Truncate(at) }), third - 19},
		{"two offsets", change(func(f vfs.File) error {
			at, h := last(f)
			_, err := f.WriteAt([]byte{byte(h.BaseOffset - 3)}, at+7)
			if err == nil {
				_, err = f.WriteAt([]byte{byte(second + 1)}, 7)
			}
			return err
		}), second},
	} {
		t.Run(c.name, func(t *testing.T) {
			damaged := o
			disk := mem.CrashClone(1)
			damaged.t, damaged.fs = t, disk
			if err := c.do(disk); err != nil {
				t.Fatal(err)
			}
			if all := damaged.lost(); len(all) != 1 || all[0].From != c.from || all[0].To != third {
				t.Errorf("%+v, want [%d, %d)", all, c.from, third)
			}
		})
	}
}

// Without summaries a log is as safe as one of an older release. The scrubber makes them.
func TestScrubberMakesSummaries(t *testing.T) {
	o, mem := summed(t)
	if err := mem.Remove(o.dir + "/" + summaryFile); err != nil {
		t.Fatal(err)
	}
	l := o.open()
	defer closeLog(t, l)
	found := scrub(t, l)
	flush(t, l)
	got, err := readSummaries(mem, l.file(summaryFile))
	if err != nil || len(found.Lost) > 0 || !found.Summed || len(got.list) != len(l.segs)-1 {
		t.Fatalf("%+v, %v", got, err)
	}
	for _, x := range got.list {
		if x.batches < 1 {
			t.Errorf("%+v", x)
		}
	}
}

// An entry replaces those that it overlaps, and one that can't be read is left out.
func TestSummariesOfReplacedSegmentsDoNotCount(t *testing.T) {
	mem := vfs.NewMem(1)
	if err := mem.MkdirAll("/d"); err != nil {
		t.Fatal(err)
	}
	b := []byte(summaryMagic)
	for _, x := range []summary{{base: 0, end: 10}, {base: 10, end: 20}, {base: 20, end: 30}, {base: 5, end: 20}, {base: 30, end: 30}, {base: 30, end: 40}} {
		b = x.append(b)
	}
	bases := func(s summaries) (out []int64) {
		for _, x := range s.list {
			out = append(out, x.base)
		}
		return out
	}
	for _, c := range []struct {
		change  func(b []byte) []byte
		want    []int64
		entries int
	}{
		{func(b []byte) []byte { return b }, []int64{5, 20, 30}, 6},
		{func(b []byte) []byte { return b[:len(b)-1] }, []int64{5, 20, 30}, -1},
		{func(b []byte) []byte { b[len(summaryMagic)+2*summarySize]++; return b }, []int64{5, 30}, -1},
		{func(b []byte) []byte { return []byte(strings.Repeat("x", 300)) }, nil, -1},
		{func(b []byte) []byte { return nil }, nil, -1},
	} {
		if err := writeSynced(mem, "/d/f", c.change(slices.Clone(b))); err != nil {
			t.Fatal(err)
		}
		got, err := readSummaries(mem, "/d/f")
		if err != nil || !slices.Equal(bases(got), c.want) || got.entries != c.entries {
			t.Errorf("%+v, %v; want %v and %d entries", got, err, c.want, c.entries)
		}
	}
}

// cleaner-checkpoint is lost. The gaps that compaction has left must not count as damage. Some are
// in sealed segments, some in the active segment of a replica that was filled from a compacted log.
func TestALostCleanersCheckpointMakesNoGapDamage(t *testing.T) {
	for _, damaged := range []bool{false, true} {
		o, mem := summed(t)
		l := o.open()
		if err := l.AllowHoles(300, 0); err != nil {
			t.Fatal(err)
		}
		if err := l.Append(batchAt(t, 260, 1, 1, 80, record.None)); err != nil {
			t.Fatal(err)
		}
		flush(t, l)
		closeLog(t, l)
		name := l.file(cleanFile)
		err := mem.Remove(name)
		if damaged {
			err = vfs.WriteFileAtomic(mem, name, []byte("0 300"))
		}
		if err != nil {
			t.Fatal(err)
		}
		if all := o.lost(); len(all) > 0 {
			t.Errorf("damaged=%v: %+v", damaged, all)
		}
		l = o.open()
		if p := l.CleanPoint(); p.Holes != 300 || p.Clean != 0 {
			t.Errorf("%+v", p)
		}
		closeLog(t, l)
		if err := mem.Remove(l.file(summaryFile)); err != nil {
			t.Fatal(err)
		}
		if rep, err := VerifyDir(mem, o.dir, 0, -1); err != nil || rep.Sound() {
			t.Errorf("damaged=%v: the offline check finds nothing once the summaries are gone too: %v", damaged, err)
		}
	}
}

// In a compacted log a field has changed in the header of a batch: part of the offset, the leader
// epoch, the magic or the CRC. It is repaired in place, in a sealed segment and in the active one,
// before a restart and after it.
func TestAChangedHeaderIsPutRight(t *testing.T) {
	fields := [][]byte{7: {1}, 6: {0, 13}, 0: {1, 2, 3, 4, 5, 6, 7, 8}, 12: {0, 0, 1, 1}, 16: {3}, 17: {9, 9, 9, 9}}
	for i := range 4 * len(fields) {
		restart, sealed, field := i%2 == 1, i/2%2 == 1, i/4
		if fields[field] == nil || restart && !sealed && field != 7 && field != 12 { // a start that meets damage counts the active segment anew
			continue
		}
		mem := vfs.NewMem(1)
		o := opener{t: t, fs: mem, dir: "/data/t-0", cfg: Config{SegmentBytes: 1 << 20, SegmentAge: math.MaxInt64}, start: 0}
		l := o.open()
		if err := l.AllowHoles(200, 0); err != nil {
			t.Fatal(err)
		}
		before := int64(0) // bytes in front of the batch at 30
		for at := int64(0); at <= 200; at += 10 {
			b := batchAt(t, at, 1, 1, 80, record.None)
			if err := l.Append(b); err != nil {
				t.Fatal(err)
			}
			if at < 30 {
				before += int64(len(b))
			}
		}
		if sealed {
			sealActive(t, l)
		}
		flush(t, l)
		name, sound := l.file(fileName(0, logExt)), content(t, mem, o.dir, logExt)
		for n, bits := range fields[field] {
			for bit := range 8 {
				if bits>>bit&1 == 0 {
					continue
				}
				if err := mem.FlipBit(name, before+int64(field+n), uint(bit)); err != nil {
					t.Fatal(err)
				}
			}
		}
		if rep, err := VerifyDir(mem, o.dir, 0, -1); err != nil || rep.Sound() {
			t.Errorf("the offline check finds nothing: %v", err)
		}
		if restart {
			closeLog(t, l)
			l = o.open()
		}
		found := scrub(t, l)
		if diff := same(content(t, mem, o.dir, logExt), sound); diff != nil || !found.Mended || len(found.Lost) > 0 {
			t.Errorf("byte %d of the header, restart=%v, sealed=%v: found %+v, %v", field, restart, sealed, found, diff)
		}
		closeLog(t, l)
	}
}
