package segment

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

// Release e197422 has left an empty active segment, and the file of leader epochs can't be used.
// Its recovery point has no sum, which must not spoil the count of the next batches.
func TestAnEmptySegmentOfAnOlderReleaseIsCountedFromZero(t *testing.T) {
	mem := vfs.NewMem(1)
	o := opener{t: t, fs: mem, dir: "/t-0", cfg: small}
	l := o.open()
	fill(t, l, 3, 1)
	if _, err := l.roll(); err != nil {
		t.Fatal(err)
	}
	end := flush(t, l)
	closeLog(t, l)
	point, _ := decodePoint(l.pointData)
	point.tally = untallied
	if err := errors.Join(writeSynced(mem, l.file(pointFile), point.encode()), mem.Remove(l.file(epochFile))); err != nil {
		t.Fatal(err)
	}
	l = o.reopen(mem, end)
	defer closeLog(t, l)
	fill(t, l, 3, 1)
	flush(t, l)
	if lost := scrub(t, l).Lost; len(lost) > 0 {
		t.Errorf("%+v", lost)
	}
}

// A segment is counted from the disk while a leader epoch in it has changed. That sum must neither
// refute the restored file, nor write the changed epoch into it.
func TestAChangedEpochDoesNotOutliveARestore(t *testing.T) {
	for _, cause := range []string{"older point", "lost index"} {
		for _, moveEpochs := range []bool{false, true} {
			t.Run(fmt.Sprint(cause, "/", moveEpochs), func(t *testing.T) {
				check := func(errs ...error) {
					t.Helper()
					if err := errors.Join(errs...); err != nil {
						t.Fatal(err)
					}
				}
				mem := vfs.NewMem(1)
				o := opener{t: t, fs: mem, dir: "/t-0", cfg: small}
				l := o.open()
				name := fileName(0, logExt)
				pos := int64(len(fill(t, l, 3, 1)))
				flush(t, l)
				older := bytes.Clone(l.pointData)
				fill(t, l, 3, 1)
				if cause == "lost index" {
					fill(t, l, 40, 1)
				}
				end := flush(t, l)
				closeLog(t, l)
				backup := content(t, mem, o.dir, logExt)
				if cause == "lost index" { // under release e197422, which writes no summaries
					check(mem.Remove(l.file(summaryFile)), mem.Remove(l.file(fileName(0, indexExt))))
				} else { // after a power cut
					check(writeSynced(mem, l.file(pointFile), older))
				}
				check(mem.FlipBit(l.file(name), pos+15, 2))
				l = o.reopen(mem, end)
				scrub(t, l)
				flush(t, l)
				closeLog(t, l)

				check(writeSynced(mem, l.file(name), backup[name]))
				if moveEpochs {
					check(mem.Remove(l.file(epochFile)))
				}
				l = o.reopen(mem, end)
				defer closeLog(t, l)
				if lost := scrub(t, l).Lost; len(lost) > 0 {
					t.Errorf("%+v", lost)
				}
				check(same(backup, content(t, mem, o.dir, logExt)))
			})
		}
	}
}

// A power cut leaves a recovery point that is older than the last leader epoch. An offset of that
// epoch has changed to one behind the checkpoint, and the summary tells the right one.
func TestAnOffsetIsMendedInAnEpochBehindTheRecoveryPoint(t *testing.T) {
	mem := vfs.NewMem(1)
	o := opener{t: t, fs: mem, dir: "/t-0", cfg: small}
	l := o.open()
	first, last := batchAt(t, 0, 1, 2, 50, record.None), batchAt(t, 4, 2, 2, 50, record.None)
	if err := errors.Join(l.AllowHoles(100, 0), l.Append(first)); err != nil {
		t.Fatal(err)
	}
	flush(t, l)
	older := bytes.Clone(l.pointData)
	if err := l.Append(last); err != nil {
		t.Fatal(err)
	}
	if _, err := l.roll(); err != nil {
		t.Fatal(err)
	}
	end := flush(t, l)
	closeLog(t, l)
	err := mem.FlipBit(l.file(fileName(0, logExt)), int64(len(first))+7, 3)
	if err := errors.Join(err, writeSynced(mem, l.file(pointFile), older)); err != nil {
		t.Fatal(err)
	}
	l = o.reopen(mem, end)
	defer closeLog(t, l)
	if err := l.CutTail(end); err != nil {
		t.Fatal(err)
	}
	if b, err := l.ReadChecked(4, end, 1, nil); !bytes.Equal(b, last) {
		t.Errorf("read %d bytes: %v; lost %+v", len(b), err, l.Lost())
	}
}

// The recovery point is lost, and a batch's leader epoch has risen. The file of epochs was written
// before the checkpoint, and shows which batch is wrong.
func TestARaisedEpochIsNotBelievedWithoutARecoveryPoint(t *testing.T) {
	for changed := range int64(3) {
		mem := vfs.NewMem(1)
		o := opener{t: t, fs: mem, dir: "/t-0", cfg: small}
		l := o.open()
		var size int64
		for range 3 {
			b := batchAt(t, l.EndOffset(), 1, 2, 50, record.None)
			if err := l.Append(b); err != nil {
				t.Fatal(err)
			}
			size = int64(len(b))
		}
		end := flush(t, l)
		closeLog(t, l)
		err := mem.FlipBit(l.file(fileName(0, logExt)), changed*size+15, 2)
		if err := errors.Join(err, mem.Remove(l.file(pointFile))); err != nil {
			t.Fatal(err)
		}
		l = o.reopen(mem, end)
		fill(t, l, 3, 1)
		flush(t, l)
		if lost := scrub(t, l).Lost; len(lost) != 1 || lost[0].From != 2*changed || lost[0].To != 2*changed+2 {
			t.Errorf("batch %d has changed: %+v", changed, lost)
		}
		closeLog(t, l)
	}
}
