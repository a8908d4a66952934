package segment

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

// A replica is filled from a compacted log, so gaps are allowed in all of its segments. A power cut
// leaves a recovery point that is older or newer than the checkpoint. Then a file or its end is
// lost, or an offset changes. VerifyDir must report all damage that the server finds, and no other.
func TestVerifyFindsLostBatchesWithAnyRecoveryPoint(t *testing.T) {
	mem := vfs.NewMem(1)
	o := opener{t: t, fs: mem, dir: "/data/t-0", cfg: Config{SegmentBytes: 1 << 10, SegmentAge: math.MaxInt64}}
	l := o.open()
	if err := l.AllowHoles(1000, 0); err != nil {
		t.Fatal(err)
	}
	var points [][]byte
	var ends []int64
	size := int64(0) // of a batch
	for at := int64(0); at <= 260; at += 10 {
		b := batchAt(t, at, 1, 1, 80, record.None)
		if size = int64(len(b)); l.Append(b) != nil {
			t.Fatal("append")
		}
		if at%50 == 10 && at > 10 {
			ends = append(ends, flush(t, l))
			point, err := vfs.ReadFile(mem, l.file(pointFile), pointBytes)
			if err != nil {
				t.Fatal(err)
			}
			points = append(points, point)
		}
	}
	segs := l.segments()
	closeLog(t, l)

	var changed int64 // the base of the damaged segment
	check := func(point []byte, durable int64, what string, damage func(*vfs.Mem) error) {
		disk := mem.CrashClone(1)
		if err := vfs.WriteFileAtomic(disk, l.file(pointFile), point); err != nil {
			t.Fatal(err)
		}
		if err := damage(disk); err != nil {
			t.Fatal(err)
		}
		rep, err := VerifyDir(disk, o.dir, 0, durable)
		if err != nil {
			t.Fatal(err)
		}
		again, err := Open(NewFiles(disk, 64), l.clk, o.dir, o.cfg, 0, durable, quiet)
		if err != nil {
			t.Fatal(err)
		}
		defer closeLog(t, again)
		// The start also mends with the summary of a file that ends behind the checkpoint, which
		// VerifyDir does not use.
		mended := again.Replaced() > 0 && again.segs[segmentAt(again.segs, changed)].end <= durable
		found := scrub(t, again)
		lost := append(slices.Clone(again.Lost()), found.Lost...)
		p, _ := decodePoint(point)
		if changed >= durable && changed == p.base && rep.Sound() {
			found.Mended = false // a partition cuts this file off before it scrubs
		}
		if rep.Sound() != (len(lost) == 0 && again.Damage() == nil && !mended && !found.Mended) {
			t.Errorf("point at %d in %d, checkpoint at %d, %s: verify says sound=%v, the server finds %v, %v",
				p.offset, p.base, durable, what, rep.Sound(), lost, again.Damage())
		}
	}
	for _, point := range points {
		for _, durable := range ends {
			check(point, durable, "no damage", func(*vfs.Mem) error { return nil })
			for _, s := range segs[1:] {
				changed = s.base
				name := l.file(fileName(s.base, logExt))
				check(point, durable, fmt.Sprintf("segment %d is lost", s.base), func(m *vfs.Mem) error { return m.Remove(name) })
				check(point, durable, fmt.Sprintf("an offset in segment %d has changed", s.base), func(m *vfs.Mem) error { return m.FlipBit(name, size+7, 0) })
				for _, keep := range []int64{size, s.size - size} {
					check(point, durable, fmt.Sprintf("segment %d is cut to %d batches", s.base, keep/size), func(m *vfs.Mem) error {
						f, err := m.OpenReadWrite(name)
						if err != nil {
							return err
						}
						defer f.Close()
						return f.Truncate(keep)
					})
				}
			}
		}
	}
}

// The sum of a file's sound batches lacks a damaged one. That says nothing against the others.
func TestVerifyBlamesOnlyTheDamagedBatch(t *testing.T) {
	o, mem := summed(t)
	if err := mem.FlipBit(o.dir+"/"+fileName(0, logExt), record.BatchOverhead+3, 0); err != nil {
		t.Fatal(err)
	}
	for start, want := range map[int64]int{0: 1, 10: 0} {
		rep, err := VerifyDir(mem, o.dir, start, -1)
		if err != nil || len(rep.Files[0].Lost) != want {
			t.Errorf("log start %d: %v, %+v", start, err, rep.Files[0].Lost)
		}
	}
}

// The same holds for the active file, whose sum is in the recovery point. After a trim past the
// damaged batch nothing is left to report, unless a header has changed too.
func TestVerifyBlamesOnlyTheDamagedBatchOfTheActiveFile(t *testing.T) {
	o, mem := summed(t)
	l := o.open()
	base := l.EndOffset()
	for at := base; at < base+3; at++ {
		if err := l.Append(batchAt(t, at, 1, 1, 80, record.None)); err != nil {
			t.Fatal(err)
		}
	}
	flush(t, l)
	closeLog(t, l)
	flip := func(at int64) {
		t.Helper()
		if err := mem.FlipBit(o.dir+"/"+fileName(base, logExt), at, 0); err != nil {
			t.Fatal(err)
		}
	}
	expect := func(start int64, ranges int) {
		t.Helper()
		rep, err := VerifyDir(mem, o.dir, start, -1)
		if err != nil {
			t.Fatal(err)
		}
		if lost := rep.Files[len(rep.Files)-1].Lost; len(lost) != ranges {
			t.Errorf("log start %d: %+v, want %d ranges", start, lost, ranges)
		}
	}
	flip(record.BatchOverhead + 3)
	expect(0, 1)
	expect(base+1, 0)
	const crc = 17 // its place in a header
	flip(crc)
	expect(0, 2)
}

// Each of two damaged batches in a row is damage, not a note about records below the log start.
func TestVerifyReportsTwoDamagedBatchesInARow(t *testing.T) {
	o, mem, pos := plainFiles(t)
	name := o.dir + "/" + fileName(0, logExt)
	if err := errors.Join(mem.FlipBit(name, pos[2]+7, 0), mem.FlipBit(name, pos[3]+15, 4)); err != nil {
		t.Fatal(err)
	}
	rep, err := VerifyDir(mem, o.dir, 0, -1)
	if err != nil || rep.Sound() || len(rep.Notes) > 0 {
		t.Errorf("%v, %+v", err, rep)
	}
}

// A file without a summary, as in release e197422, has lost its end. The summary that it gets then
// must not refute its backup.
func TestACutFileWithoutASummaryIsRestored(t *testing.T) {
	for _, left := range []int{0, 2} { // batches
		t.Run(fmt.Sprint(left), func(t *testing.T) { restoreUnsummed(t, left) })
	}
}

func restoreUnsummed(t *testing.T, left int) {
	o, mem, pos := plainFiles(t)
	name := o.dir + "/" + fileName(0, logExt)
	backup, err := vfs.ReadFile(mem, name, 1<<20)
	if err = errors.Join(err, mem.Remove(o.dir+"/"+summaryFile), vfs.WriteFileAtomic(mem, name, backup[:pos[left]])); err != nil {
		t.Fatal(err)
	}
	l := o.open()
	if err := l.reindex(l.segs[0], errors.New("a read has failed")); err != nil {
		t.Fatal(err)
	}
	flush(t, l)
	closeLog(t, l)
	if err := vfs.WriteFileAtomic(mem, name, backup); err != nil {
		t.Fatal(err)
	}
	if rep, err := VerifyDir(mem, o.dir, 0, -1); err != nil || !rep.Sound() {
		t.Errorf("%v, %+v", err, rep.Files[0].Lost)
	}
	l = o.open()
	defer closeLog(t, l)
	if err := AdoptRestored(l, func(int64, int64) bool { return false }); err != nil {
		t.Fatal(err)
	}
	scrub(t, l)
	flush(t, l)
	if x := l.segs[0].summary; x.bytes != int64(len(backup)) || x.batches != x.end {
		t.Errorf("the summary of %d bytes: %+v", len(backup), x)
	}
}

// plainFiles returns a closed log without gaps, and where each batch of its first file begins.
func plainFiles(t *testing.T) (o opener, mem *vfs.Mem, pos []int64) {
	mem = vfs.NewMem(1)
	o = opener{t: t, fs: mem, dir: "/data/t-0", cfg: Config{SegmentBytes: 1 << 10, SegmentAge: math.MaxInt64}}
	l := o.open()
	pos = []int64{0}
	for at := range int64(20) {
		if err := l.Append(batchAt(t, at, 1, 1, 80, record.None)); err != nil {
			t.Fatal(err)
		}
		if len(l.segs) == 1 {
			pos = append(pos, l.segs[0].size)
		}
	}
	flush(t, l)
	closeLog(t, l)
	return o, mem, pos
}

// A longer file with the same offsets is no backup unless it begins with the summary's batches.
func TestVerifyRefusesALongerFileWithOtherBatches(t *testing.T) {
	o, mem, pos := plainFiles(t)
	var other []byte
	for at := range int64(len(pos) - 1) {
		other = append(other, batchAt(t, at, 1, 1, 90, record.None)...)
	}
	if err := vfs.WriteFileAtomic(mem, o.dir+"/"+fileName(0, logExt), other); err != nil {
		t.Fatal(err)
	}
	if rep, err := VerifyDir(mem, o.dir, 0, -1); err != nil || rep.Sound() {
		t.Errorf("%v, notes: %v", err, rep.Notes)
	}
}

// The first offset of a file without a sum has changed to the log start. It must not pass for the
// beginning of a repaired file: deleted records would be served in place of the next batch.
func TestARaisedFirstOffsetBelowTheLogStart(t *testing.T) {
	mem := vfs.NewMem(1)
	o := opener{t: t, fs: mem, dir: "/data/t-0", cfg: Config{SegmentBytes: 1 << 10, SegmentAge: math.MaxInt64}}
	l := o.open()
	for at := int64(0); at < 60; at += 3 {
		if err := l.Append(batchAt(t, at, 1, 3, 80, record.None)); err != nil {
			t.Fatal(err)
		}
	}
	flush(t, l)
	closeLog(t, l)
	if err := errors.Join(mem.Remove(o.dir+"/"+summaryFile), mem.FlipBit(o.dir+"/"+fileName(0, logExt), 7, 2)); err != nil {
		t.Fatal(err)
	}
	l, err := Open(NewFiles(mem, 64), clock.System{}, o.dir, o.cfg, 4, 60, quiet)
	if err != nil {
		t.Fatal(err)
	}
	defer closeLog(t, l)
	if err := AdoptRestored(l, func(int64, int64) bool { return false }); err != nil {
		t.Fatal(err)
	}
	step, err := l.Scrub().Step(1 << 20)
	if err != nil || len(step.Lost) != 1 || step.Lost[0].To != 3 {
		t.Errorf("%v, lost: %+v", err, step.Lost)
	}
}

// A power cut leaves a recovery point from before the last leader epoch. The start believes the
// epochs that the point confirms, and so must VerifyDir: the manual's remedy needs its verdict.
func TestVerifyBelievesTheEpochsThatAnOlderPointConfirms(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, damaged := range []bool{false, true} {
		mem := vfs.NewMem(1)
		l := opener{t: t, fs: mem, dir: "/data/t-0", cfg: Config{SegmentBytes: 1 << 20}}.open()
		first := batchAt(t, 0, 2, 3, 150, record.None)
		must(l.Append(first))
		must(l.Append(batchAt(t, 3, 2, 3, 150, record.None)))
		flush(t, l)
		point, err := vfs.ReadFile(mem, l.file(pointFile), 1<<10)
		must(err)
		must(l.Append(batchAt(t, 6, 5, 3, 150, record.None)))
		flush(t, l)
		closeLog(t, l)
		must(vfs.WriteFileAtomic(mem, l.file(pointFile), point))
		if damaged {
			must(mem.FlipBit(l.file(fileName(0, logExt)), int64(len(first))+15, 0)) // epoch 2 becomes 3
		}
		rep, err := VerifyDir(mem, "/data/t-0", 0, 9)
		must(err)
		if got := fmt.Sprint(rep.Files[0].Lost); strings.Contains(got, "leader epoch 3, expected 2") != damaged || rep.Sound() == damaged {
			t.Errorf("damaged: %v, the report has %s", damaged, got)
		}
	}
}

// A start cuts the torn tail of a restored file, also if deleted records in it are damaged.
func TestVerifyPassesATornTailBehindDamageToDeletedRecords(t *testing.T) {
	mem := vfs.NewMem(1)
	l := opener{t: t, fs: mem, dir: "/data/t-0", cfg: Config{SegmentBytes: 700}}.open()
	for i := range 8 {
		if err := l.Append(batchAt(t, int64(3*i), 1, 3, 150, record.None)); err != nil {
			t.Fatal(err)
		}
	}
	flush(t, l)
	closeLog(t, l)
	name := l.file(fileName(0, logExt))
	b, err := vfs.ReadFile(mem, name, 1<<10)
	if err != nil {
		t.Fatal(err)
	}
	b[record.BatchOverhead+3] ^= 1
	if err := vfs.WriteFileAtomic(mem, name, append(b, make([]byte, 80)...)); err != nil {
		t.Fatal(err)
	}
	for start, sound := range map[int64]bool{2: false, 3: true} {
		if rep, err := VerifyDir(mem, "/data/t-0", start, 24); err != nil || rep.Sound() != sound {
			t.Errorf("log start %d: %+v, %v", start, rep.Files[0].Lost, err)
		}
	}
}
