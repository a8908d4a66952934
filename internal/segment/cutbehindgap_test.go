package segment

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/record"
)

// All records were deleted, and new ones have filled two segments. Nothing is flushed yet. A power
// cut brings back an old segment, and loses the name of the first new one. The log must not
// continue in the old segment, which ends below the checkpoint.
func TestAppendsDoNotContinueASegmentThatEndsBelowTheCheckpoint(t *testing.T) {
	d := newFilled(t, 0, 0)
	for d.l.Segments() < 2 {
		fill(t, d.l, 1, 1)
	}
	start := flush(t, d.l)
	lost := d.l.segs[1].log.Path()
	for d.l.Segments() < 3 {
		fill(t, d.l, 1, 1)
	}
	d.disk.Kill()
	if err := errors.Join(d.disk.Remove(lost), d.disk.Remove("/log/"+pointFile)); err != nil {
		t.Fatal(err)
	}
	l, err := Open(NewFiles(d.disk, 64), clock.System{}, "/log", Config{SegmentBytes: 1 << 20}, start, start, quiet)
	if err != nil {
		t.Fatal(err)
	}
	defer closeLog(t, l)
	if err := l.CutTail(start); err != nil {
		t.Fatal(err)
	}
	want := fill(t, l, 3, 1)
	flush(t, l)
	if got := readAll(t, l, start, l.EndOffset(), 1<<20); !bytes.Equal(got, want) {
		t.Errorf("%d other bytes, want %d", len(got), len(want))
	}
	for c, done := l.Scrub(), false; !done; {
		out, err := c.Step(1 << 20)
		if err != nil || slices.ContainsFunc(out.Lost, func(x Lost) bool { return x.To > start }) {
			t.Fatalf("the log starts at %d, and the scrubber finds %+v, %v", start, out.Lost, err)
		}
		done = out.Done
	}
}

// CutTail ends a segment of a compacted log, and begins the next one. The time index of the ended
// segment must have its largest timestamp, because a later start reads it there.
func TestASegmentThatACutEndsIsFoundByTime(t *testing.T) {
	d := newFilled(t, 0, 0)
	for i := range int64(2) {
		if err := d.l.Append(batchAt(t, 10*i, 1, 10, 100, record.None)); err != nil {
			t.Fatal(err)
		}
	}
	d.durable = flush(t, d.l)
	want, newest, err := d.l.MaxTimestamp(d.durable)
	if err = errors.Join(err, d.l.AllowHoles(100, 0), d.l.Append(batchAt(t, 100, 1, 2, 100, record.None))); err != nil {
		t.Fatal(err)
	}
	d.disk.Kill()
	d.open()
	if err := d.l.CutTail(d.durable); err != nil {
		t.Fatal(err)
	}
	closeLog(t, d.l)
	d.open()
	defer closeLog(t, d.l)
	if got, _, _, err := d.l.OffsetForTimestamp(newest, d.durable); err != nil || got != want {
		t.Errorf("the newest record is found at offset %d, want %d; %v", got, want, err)
	}
}
