package segment

import (
	"sync/atomic"
	"syscall"
	"testing"
)

// One segment has eight batches of 70 bytes, and the disk is full.
func TestAnOversizedSegmentShrinksToTheRetention(t *testing.T) {
	offsets := []int64{0, 1, 2, 3, 4, 5, 6, 7, 8}
	for keep := int64(1); keep < 600; keep += 23 {
		r := newReplica(tiny, 0)
		r.SetConfig(Config{SegmentBytes: 1000})
		r.write("a b c d e f g h").checkpoint()
		r.Log.env.Files.SetCapacityCheck(func(int64, bool) error { return syscall.ENOSPC })
		if start := StartInOversized(r.Log, 0, Config{SegmentBytes: 280, RetentionBytes: keep}); start != 0 {
			t.Fatalf("a segment of twice the size begins at %d", start)
		}
		start := StartInOversized(r.Log, 0, Config{SegmentBytes: 70, RetentionBytes: keep})
		left := 70 * (8 - start)
		if left < min(keep, 560) || left >= keep+int64(tiny.BlockBytes)+70 {
			t.Fatalf("%d bytes are left for a retention of %d", left, keep)
		}
		r.SetStart(start)
		check(Shorten(r.Log, new(atomic.Bool)))
		if r.Size() != left {
			t.Errorf("retention %d: the log has %d bytes, want %d", keep, r.Size(), left)
		}
		r.afterPowerCut().wantOffsets(t, offsets[:8]...)
		check(r.checkpoint().tidy())
		r.afterPowerCut().write("i").wantOffsets(t, offsets[start:]...)
	}
}

// A disk may be full of partitions that are each less than twice as large as the new retention.
func TestDeletingTheSmallerPartOfASegmentFreesIt(t *testing.T) {
	r := newReplica(tiny, 0)
	r.SetConfig(Config{SegmentBytes: 1000})
	r.write("a b c d e f g h").checkpoint()
	start := StartInOversized(r.Log, 0, Config{SegmentBytes: 70, RetentionBytes: 280})
	r.SetStart(start)
	check(Shorten(r.Log, new(atomic.Bool)))
	if start == 0 || r.Size() != 70*(8-start) {
		t.Errorf("%d of 8 batches are deleted, and the log has %d of 560 bytes", start, r.Size())
	}
}
