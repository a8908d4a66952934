package segment

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

// openOverwritten writes four batches of one record, lets change overwrite them on the disk, and
// starts the log at the checkpoint end. It returns the original batches.
func openOverwritten(t *testing.T, holes, end int64, change func([][]byte)) (l *Log, sound [][]byte) {
	o, mem := inMemory(t)
	l = o.open()
	err := l.AllowHoles(holes, 0)
	var file [][]byte
	for at := range int64(4) {
		b := batchAt(t, at, 1, 1, 80, record.None)
		sound, file, err = append(sound, b), append(file, bytes.Clone(b)), errors.Join(err, l.Append(b))
	}
	change(file)
	err = errors.Join(err, l.Close(), vfs.WriteFileAtomic(mem, l.segs[0].log.Path(), slices.Concat(file...)))
	l = o.reopen(mem, end)
	t.Cleanup(func() { closeLog(t, l) })
	if err = errors.Join(err, l.CutTail(end)); err != nil {
		t.Fatal(err)
	}
	return l, sound
}

// wantLost checks that exactly the batches [from, to) are reported, and can't be read.
func wantLost(t *testing.T, l *Log, sound [][]byte, from, to int64) {
	t.Helper()
	if lost := joinLost(append(scrub(t, l).Lost, l.Lost()...)); len(lost) != 1 || lost[0].From != from || lost[0].To != to {
		t.Errorf("lost: %v, want [%d, %d)", lost, from, to)
	}
	for at := l.EndOffset() - 1; at >= 0; at-- {
		got, err := l.ReadChecked(at, l.EndOffset(), 1, nil)
		if (err != nil) != (from <= at && at < to) || err == nil && !bytes.Equal(got, sound[at]) {
			t.Errorf("offset %d: %d bytes, %v", at, len(got), err)
		}
	}
}

// A garbled sector that begins inside a header can leave it plausible, with any number of records.
func TestAGarbledHeaderCostsOnlyItsBatch(t *testing.T) {
	for _, holes := range []int64{0, 4} {
		for bad := range int64(3) {
			for end := bad + 1; end <= 4; end++ {
				t.Run(fmt.Sprintf("holes %d, batch %d, end %d", holes, bad, end), func(t *testing.T) {
					l, sound := openOverwritten(t, holes, end, func(file [][]byte) {
						copy(file[bad][crcFrom:], bytes.Repeat([]byte{'B'}, 512))
					})
					wantLost(t, l, sound, bad, bad+1)
					if want := len(slices.Concat(sound[:end]...)); l.Size() != int64(want) {
						t.Errorf("%d bytes are left, want %d", l.Size(), want)
					}
				})
			}
		}
	}
}

// Zeros that end behind the offset of a batch leave its CRC right.
func TestABatchBehindAZeroedFirstPageIsNotTakenForTheFirst(t *testing.T) {
	for _, holes := range []int64{0, 4} {
		l, sound := openOverwritten(t, holes, 4, func(file [][]byte) {
			clear(file[0])
			clear(file[1])
			clear(file[2][:8])
		})
		wantLost(t, l, sound, 0, 3)
	}
}

// Zeros that end within an offset lower it. No later batch contradicts the last one of a file.
func TestABatchWhoseOffsetIsPartlyZeroedIsNotServed(t *testing.T) {
	for _, holes := range []int64{0, 301} {
		o, mem := inMemory(t)
		o.cfg.SegmentBytes = 1 << 20
		l := o.open()
		first, last := batchAt(t, 0, 1, 300, 1, record.None), batchAt(t, 300, 1, 1, 80, record.None)
		file := slices.Concat(first, last)
		clear(file[:len(first)+7])
		err := errors.Join(l.AllowHoles(holes, 0), l.Append(first), l.Append(last), l.Close())
		if err = errors.Join(err, vfs.WriteFileAtomic(mem, l.segs[0].log.Path(), file)); err != nil {
			t.Fatal(err)
		}
		l = o.reopen(mem, 301)
		wantLost(t, l, make([][]byte, 301), 0, 301)
		closeLog(t, l)
	}
}
