package segment

import (
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

// On a busy node each of two compacted files takes longer to confirm than a confirmation lasts.
func TestSlowConfirmationsOfTwoFilesEnd(t *testing.T) {
	const batches = 6 // per file; a call passes one
	clk := clock.NewSim(time.UnixMilli(t0))
	l, err := Open(NewFiles(vfs.NewMem(1), 64), clk, "/data/t-0", Config{SegmentBytes: 1 << 30}, 0, 0, quiet)
	if err != nil {
		t.Fatal(err)
	}
	defer closeLog(t, l)
	if err := l.AllowHoles(2*batches, 0); err != nil {
		t.Fatal(err)
	}
	for i := range int64(2 * batches) {
		if err := l.Append(batchAt(t, i, 1, 1, confirmBytes, record.None)); err != nil {
			t.Fatal(err)
		}
		if i%batches == batches-1 {
			seal(t, l)
		}
	}
	for range 1000 {
		done, err := ConfirmOffsets(l, 0, nil)
		if err != nil {
			t.Fatal(err)
		}
		if done {
			return
		}
		clk.Advance(20 * time.Second)
	}
	t.Error("the offsets are never confirmed")
}
