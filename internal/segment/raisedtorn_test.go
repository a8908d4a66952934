package segment

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"
	"testing"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

// gapped is a log whose first file may have gaps, and has three flushed batches below the offset 6.
type gapped struct {
	*Log
	t    *testing.T
	disk *vfs.Mem
}

func newGapped(t *testing.T) *gapped {
	g := &gapped{t: t, disk: vfs.NewMem(1)}
	g.open(0)
	g.must(g.AllowHoles(6, 0))
	g.add(0)
	g.add(2)
	g.add(4)
	flush(t, g.Log)
	return g
}

func (g *gapped) must(err error) {
	g.t.Helper()
	if err != nil {
		g.t.Fatal(err)
	}
}

func (g *gapped) open(durable int64) {
	var err error
	g.Log, err = Open(NewFiles(g.disk, 64), clock.System{}, "/log", small, 0, durable, quiet)
	g.must(err)
}

func (g *gapped) add(offset int64) { g.must(g.Append(batchAt(g.t, offset, 1, 2, 100, record.None))) }

func (g *gapped) rollNow() {
	g.appendMu.Lock()
	defer g.appendMu.Unlock()
	_, err := g.roll()
	g.must(err)
}

// raise returns the first file, with the offset of its second batch raised to the checkpoint.
func (g *gapped) raise() (name string, b []byte) {
	name = g.file(fileName(0, logExt))
	b, err := vfs.ReadFile(g.disk, name, 1<<20)
	g.must(err)
	first, _ := record.ParseHeader(b)
	binary.BigEndian.PutUint64(b[first.Size():], 4)
	return name, b
}

// A power cut may take only the offset of an unflushed batch, if a sector ends behind that field.
// The CRC still matches. The start cuts the batch, a new file begins, and a second power cut undoes
// the cut. That is no raised offset.
func TestATornOffsetBehindTheRecoveryPointIsNoDamage(t *testing.T) {
	g := newGapped(t)
	name, want := g.file(fileName(0, logExt)), readAll(t, g.Log, 0, 6, 1<<20)
	torn := batchAt(t, 6, 1, 2, 100, record.None)
	clear(torn[:8])
	g.disk.CrashWith(vfs.LoseUnsynced())
	g.must(vfs.WriteFileAtomic(g.disk, name, slices.Concat(want, torn)))
	g.open(6)
	g.rollNow()
	g.must(g.disk.SyncDir(g.dir))
	g.disk.CrashWith(vfs.LoseUnsynced())
	g.open(6)
	defer closeLog(t, g.Log)
	if now, _ := vfs.ReadFile(g.disk, name, 1<<20); len(g.Lost()) > 0 || !bytes.Equal(now, want) {
		t.Errorf("%d bytes, want %d; lost: %+v", len(now), len(want), g.Lost())
	}
}

// A start does not use a recovery point whose file is too short or missing. It must notice a raised
// offset as it does without a point.
func TestARaisedOffsetWithAnUnusedRecoveryPoint(t *testing.T) {
	for _, short := range []bool{true, false} {
		g := newGapped(t)
		if g.add(6); !short {
			g.rollNow()
			g.add(8)
			g.rollNow()
		}
		closeLog(t, g.Log)
		name, b := g.raise()
		var err error
		if short {
			b = b[:len(b)-1]
		} else { // with a summary the start would mend the offset
			err = errors.Join(g.disk.Remove(g.file(fileName(10, logExt))), g.disk.Remove(g.file(summaryFile)))
		}
		g.must(errors.Join(err, vfs.WriteFileAtomic(g.disk, name, b)))
		g.open(6)
		g.must(g.CutTail(6))
		if now, _ := vfs.ReadFile(g.disk, name, 1<<20); len(now) != len(b) || len(g.Lost()) == 0 || g.activeLocked().base != 6 {
			t.Errorf("short %v: %d of %d bytes, appends go to file %d, lost: %+v", short, len(now), len(b), g.activeLocked().base, g.Lost())
		}
		closeLog(t, g.Log)
	}
}

// A torn offset may point into the gap in front of the last flushed batch. The recovery point's sum
// shows that the offset of that batch was not raised.
func TestVerifyTakesATornOffsetForATornTail(t *testing.T) {
	g := newGapped(t)
	g.must(g.AllowHoles(300, 0))
	g.add(300)
	closeLog(t, g.Log)
	name := g.file(fileName(0, logExt))
	b, err := vfs.ReadFile(g.disk, name, 1<<20)
	torn := batchAt(t, 302, 1, 2, 100, record.None)
	clear(torn[:7])
	g.must(errors.Join(err, vfs.WriteFileAtomic(g.disk, name, slices.Concat(b, torn))))
	report, err := VerifyDir(g.disk, g.dir, 0, 302)
	if g.must(err); !report.Sound() {
		t.Errorf("%+v", report)
	}
}

// If the recovery point or the file that it names is lost, the log may end in a file that was
// sealed. Only its summary shows a changed offset that still fits among the gaps.
func TestAChangedOffsetInASealedFileThatBecomesTheLast(t *testing.T) {
	for i, lost := range []string{pointFile, fileName(14, logExt), fileName(14, logExt)} {
		for _, offset := range []uint64{8, 12} {
			g := newGapped(t)
			g.must(g.AllowHoles(12, 0))
			g.add(10)
			g.add(12)
			g.rollNow()
			closeLog(t, g.Log)
			if i == 2 { // an unflushed file follows the lost one
				g.must(vfs.WriteFileAtomic(g.disk, g.file(fileName(16, logExt)), nil))
			}
			name := g.file(fileName(0, logExt))
			b, err := vfs.ReadFile(g.disk, name, 1<<20)
			g.must(err)
			end := len(b) - len(batchAt(t, 12, 1, 2, 100, record.None))
			want := slices.Clone(b[:end])
			binary.BigEndian.PutUint64(b[end-len(batchAt(t, 10, 1, 2, 100, record.None)):], offset)
			g.must(errors.Join(g.disk.Remove(g.file(lost)), vfs.WriteFileAtomic(g.disk, name, b)))
			g.open(12)
			g.must(g.CutTail(12))
			if now, _ := vfs.ReadFile(g.disk, name, 1<<20); !bytes.Equal(now, want) || len(g.Lost()) > 0 {
				t.Errorf("without %s, offset %d: %d of %d bytes, not as written; lost: %+v", lost, offset, len(now), len(want), g.Lost())
			}
			closeLog(t, g.Log)
		}
	}
}

// scrubbed returns the damage that a pass of the scrubber finds.
func (g *gapped) scrubbed() (lost []Lost) {
	for s := g.Scrub(); ; {
		out, err := s.Step(1 << 20)
		g.must(err)
		if lost = append(lost, out.Lost...); out.Done {
			return lost
		}
	}
}

// The last batch of a file follows the log's last gap. With a lower offset it still fits there, and
// the file seems to lack its end. The scrubber must not leave the batch at that offset.
func TestALoweredOffsetBehindTheLastGapIsMended(t *testing.T) {
	g := newGapped(t)
	g.must(g.AllowHoles(10, 0))
	g.add(10)
	g.rollNow()
	closeLog(t, g.Log)
	name := g.file(fileName(0, logExt))
	want, err := vfs.ReadFile(g.disk, name, 1<<20)
	g.must(err)
	g.must(g.disk.FlipBit(name, int64(len(want)-len(batchAt(t, 10, 1, 2, 100, record.None))+7), 1))
	g.open(12)
	defer closeLog(t, g.Log)
	lost := g.scrubbed()
	if now, _ := vfs.ReadFile(g.disk, name, 1<<20); !bytes.Equal(now, want) || len(lost) > 0 {
		t.Errorf("as written: %v, lost: %+v", bytes.Equal(now, want), lost)
	}
}

// The recovery point's file is lost, and a start cuts a sealed file at damage behind the
// checkpoint. The old summary must not refute the batches that are appended there.
func TestASealedFileThatAStartCutsLosesItsSummary(t *testing.T) {
	g := newGapped(t)
	name, at := g.file(fileName(0, logExt)), g.Size()
	g.add(6)
	g.rollNow()
	g.add(8)
	g.rollNow()
	closeLog(t, g.Log)
	g.must(errors.Join(g.disk.FlipBit(name, at+70, 3), g.disk.Remove(g.file(fileName(10, logExt)))))
	g.open(6)
	defer closeLog(t, g.Log)
	g.must(g.Append(batchAt(t, 6, 2, 2, 100, record.None)))
	flush(t, g.Log)
	if lost := g.scrubbed(); len(lost) > 0 {
		t.Errorf("lost: %+v", lost)
	}
}

// The active file is lost, the log goes on in a new one, and a power cut brings the old recovery
// point back, which release e197422 did not sync. The restored file has a torn tail behind it.
func TestATornTailBehindAnOldRecoveryPointIsCut(t *testing.T) {
	g := &gapped{t: t, disk: vfs.NewMem(1)}
	g.open(0)
	g.add(0)
	g.add(2)
	g.add(4)
	g.rollNow()
	g.add(6)
	g.add(8)
	want := readAll(t, g.Log, 6, 10, 1<<20)
	g.add(10)
	g.add(12)
	flush(t, g.Log) // no checkpoint follows
	name, point := g.file(fileName(6, logExt)), g.pointData
	backup, err := vfs.ReadFile(g.disk, name, 1<<20)
	g.must(err)
	g.disk.Kill()
	g.must(g.disk.Remove(name))
	g.open(10)
	g.add(10)
	flush(t, g.Log)
	g.disk.CrashWith(vfs.LoseUnsynced())
	g.must(vfs.WriteFileAtomic(g.disk, g.file(pointFile), point))
	g.must(vfs.WriteFileAtomic(g.disk, name, slices.Concat(backup, make([]byte, 30))))
	g.open(12)
	defer closeLog(t, g.Log)
	if now, _ := vfs.ReadFile(g.disk, name, 1<<20); !bytes.Equal(now, want) || g.EndOffset() != 12 {
		t.Errorf("%d bytes, want %d; the log ends at %d", len(now), len(want), g.EndOffset())
	}
	if lost := g.scrubbed(); len(lost) > 0 {
		t.Errorf("lost: %+v", lost)
	}
}

// A restored file has filled the place of the lost next one, and was counted so. Then that one is
// restored too. Only a file that lacks the batches is a stray one.
func TestAFileIsRestoredWithinACountedOne(t *testing.T) {
	for _, stray := range []bool{false, true} {
		g := newGapped(t)
		g.rollNow()
		name, whole, next := g.file(fileName(0, logExt)), readAll(t, g.Log, 0, 6, 1<<20), readAll(t, g.Log, 4, 6, 1<<20)
		closeLog(t, g.Log)
		if stray {
			next = nil
		}
		g.must(vfs.WriteFileAtomic(g.disk, g.file(fileName(4, logExt)), next))
		if report, err := VerifyDir(g.disk, g.dir, 0, 6); err != nil || report.Sound() == stray {
			t.Errorf("stray: %v, verify: %+v, %v", stray, report, err)
		}
		g.open(6)
		if now, _ := vfs.ReadFile(g.disk, name, 1<<20); !bytes.Equal(slices.Concat(now, next), whole) {
			t.Errorf("stray: %v, %d of %d bytes are left", stray, len(now), len(whole))
		}
		if lost := g.scrubbed(); !stray && len(lost) > 0 {
			t.Errorf("lost: %+v", lost)
		}
		closeLog(t, g.Log)
	}
}

// A raised offset covers the next batch, a gap follows, and other damage hides the file's sum. The
// report must name that batch: only a batch in the range shows that a restore has ended the damage.
func TestDamageAtARaisedOffsetNamesABatch(t *testing.T) {
	for _, point := range []bool{true, false} {
		g := newGapped(t)
		g.must(g.AllowHoles(20, 0))
		g.add(10)
		at := g.Size()
		g.add(12)
		g.rollNow()
		closeLog(t, g.Log)
		name := g.file(fileName(0, logExt))
		b, err := vfs.ReadFile(g.disk, name, 1<<20)
		g.must(err)
		first, _ := record.ParseHeader(b)
		binary.BigEndian.PutUint64(b[first.Size():], 6) // the batch at 4 follows
		b[at+9] ^= 1                                    // a length
		g.must(vfs.WriteFileAtomic(g.disk, name, b))
		if !point {
			g.must(g.disk.Remove(g.file(pointFile)))
		}
		g.open(14)
		for _, x := range slices.Concat(g.Lost(), g.scrubbed()) {
			if x.From >= 6 && x.To <= 10 {
				t.Errorf("recovery point: %v, only a gap is lost: %+v", point, x)
			}
		}
		closeLog(t, g.Log)
	}
}

// A cut has found a changed CRC, and has given up the file's sum. A second cut must not count the
// changed header: that sum would refute the restored file.
func TestASecondCutDoesNotCountAChangedHeader(t *testing.T) {
	g := &gapped{t: t, disk: vfs.NewMem(1)}
	g.open(0)
	g.add(0)
	name := g.file(fileName(0, logExt))
	for i := range 2 {
		g.add(2)
		closeLog(t, g.Log)
		if i == 0 {
			g.must(g.disk.FlipBit(name, 18, 2))
		}
		g.open(2)
		g.must(g.CutTail(2))
	}
	closeLog(t, g.Log)
	g.must(g.disk.FlipBit(name, 18, 2))
	if report, err := VerifyDir(g.disk, g.dir, 0, 2); err != nil || !report.Sound() {
		t.Errorf("verify: %+v, %v", report, err)
	}
}
