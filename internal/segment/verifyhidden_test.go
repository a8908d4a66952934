package segment

import (
	"errors"
	"testing"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

// The last flushed file is lost, and an unflushed one follows. A changed offset lets the file
// before them reach the checkpoint.
func TestVerifyDoesNotTakeALostFileForATornTail(t *testing.T) {
	o, mem := inMemory(t)
	l := o.open()
	err := errors.Join(l.AllowHoles(1, 0), l.Append(batchAt(t, 0, 1, 1, 80, record.None)))
	sealActive(t, l)
	err = errors.Join(err, l.Append(batchAt(t, 1, 1, 1, 80, record.None)))
	checkpoint := flush(t, l)
	for len(l.segs) < 3 {
		fill(t, l, 1, 1)
	}
	mem.Kill()
	if err = errors.Join(err, mem.Remove(l.segs[1].log.Path()), mem.FlipBit(l.segs[0].log.Path(), 7, 0)); err != nil {
		t.Fatal(err)
	}
	if report, err := VerifyDir(mem, o.dir, 0, checkpoint); err != nil || report.Sound() {
		t.Errorf("verify finds nothing: %v", err)
	}
}

// Damage below the log start is only a note. It must not hide that the file has lost its end.
func TestVerifyFindsAShortFileWithTrimmedDamage(t *testing.T) {
	o, mem := inMemory(t)
	l := o.open()
	err := l.AllowHoles(100, 0)
	left := fill(t, l, 2, 1)
	start := l.EndOffset()
	fill(t, l, 1, 1)
	checkpoint := flush(t, l)
	err = errors.Join(err, l.Advance(100))
	mem.Kill()
	left[record.BatchOverhead] ^= 1
	if err = errors.Join(err, vfs.WriteFileAtomic(mem, l.segs[0].log.Path(), left)); err != nil {
		t.Fatal(err)
	}
	if report, err := VerifyDir(mem, o.dir, start, checkpoint); err != nil || report.Sound() {
		t.Errorf("verify finds nothing: %v", err)
	}
}

// The lost file was empty, and the summary of the one before it explains the gap between them.
func TestVerifyMissesNothingInAnEmptyLastFileBehindAGap(t *testing.T) {
	o, mem := inMemory(t)
	l := o.open()
	err := errors.Join(l.AllowHoles(6, 0), l.Append(batchAt(t, 0, 1, 1, 80, record.None)), l.Advance(6))
	flush(t, l)
	if err = errors.Join(err, l.Close(), mem.Remove(l.segs[1].log.Path())); err != nil {
		t.Fatal(err)
	}
	if report, err := VerifyDir(mem, o.dir, 3, 6); err != nil || report.Sound() {
		t.Errorf("verify misses what a start at offset 3 marks: %v", err)
	}
	for flushed, want := range map[int64]bool{6: true, 7: false} {
		if report, err := VerifyDir(mem, o.dir, 0, flushed); err != nil || report.Sound() != want {
			t.Errorf("flushed below %d: %+v, %v", flushed, report, err)
		}
	}
}

// Two trimmed batches overlap in an active file with gaps, and an older release has left no sum.
// A start believes no offset of that file.
func TestVerifyReportsAnOverlapBelowTheStartWithoutASum(t *testing.T) {
	for bit := range uint(2) { // lowers and raises
		o, mem := inMemory(t)
		l := o.open()
		err := l.AllowHoles(9, 0)
		for at := range int64(6) {
			err = errors.Join(err, l.Append(batchAt(t, at, 1, 1, 20, record.None)))
		}
		old := recoveryPoint{pos: l.Size(), offset: 6, since: -1, epochSum: -1, abortsFrom: -1, tally: untallied}
		err = errors.Join(err, l.Close(), vfs.WriteFileAtomic(mem, l.file(pointFile), old.encode()))
		if err = errors.Join(err, mem.FlipBit(l.segs[0].log.Path(), old.pos/6+7, bit)); err != nil {
			t.Fatal(err)
		}
		if report, err := VerifyDir(mem, o.dir, 5, 6); err != nil || report.Sound() {
			t.Errorf("bit %d: verify finds nothing: %v", bit, err)
		}
	}
}
