package segment

import (
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/long"
	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

// On a busy node each of two compacted files takes longer to confirm than a confirmation lasts.
func TestSlowConfirmationsOfTwoFilesEnd(t *testing.T) {
	long.OneThread(t)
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
			sealActive(t, l)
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

// The active file has gaps after a copy. Appends must not renew the confirmation of older headers.
func TestTheConfirmationOfAGrowingFileExpires(t *testing.T) {
	clk, mem := clock.NewSim(time.UnixMilli(t0)), vfs.NewMem(1)
	l, err := Open(NewFiles(mem, 64), clk, "/data/t-0", Config{SegmentBytes: 1 << 30}, 0, 0, quiet)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(err)
	defer closeLog(t, l)
	must(l.AllowHoles(10, 0))
	must(l.Append(batchesAt(t, 0)[0]))
	for i := range int64(100) {
		must(l.Append(batchesAt(t, 10+i)[0]))
		_, err := ConfirmOffsets(l, 0, nil)
		must(err)
		if i == 0 {
			must(mem.FlipBit(l.file(fileName(0, logExt)), 7, 0))
		}
		clk.Advance(30 * time.Second)
	}
	if _, next, err := l.ReadNext(0, 10, 1, false, nil); next != 1 {
		t.Errorf("after 50 minutes the batch of offset 0 has offset %d: %v", next-1, err)
	}
}

// interruptingClock runs a function within the next call of Now.
type interruptingClock struct {
	clock.Clock
	once func()
}

func (c *interruptingClock) Now() time.Time {
	if f := c.once; f != nil {
		c.once = nil
		f()
	}
	return c.Clock.Now()
}

// The first file is replaced during its confirmation. A read may still go on to the second one.
func TestTheFileBehindAReplacedOneIsConfirmed(t *testing.T) {
	clk, mem := &interruptingClock{Clock: clock.NewSim(time.UnixMilli(t0))}, vfs.NewMem(1)
	l, err := Open(NewFiles(mem, 64), clk, "/data/t-0", Config{SegmentBytes: 1 << 30}, 0, 0, quiet)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(err)
	defer closeLog(t, l)
	must(l.AllowHoles(20, 0))
	batches := batchesAt(t, 0, 10, 19)
	must(l.Append(batches[0]))
	sealActive(t, l)
	must(l.Append(batches[1]))
	must(l.Append(batches[2]))
	sealActive(t, l)
	second := l.segments()[1]
	must(mem.FlipBit(second.log.Path(), 7, 0))
	clk.once = func() {
		r, err := l.Rebuild(0, 1)
		must(err)
		must(r.Append(batches[0]))
		r.Skip(second.base)
		must(r.Commit())
	}
	for done := false; !done; {
		done, err = ConfirmOffsets(l, 0, nil)
		must(err)
	}
	if _, next, err := l.ReadNext(1, 20, 1, false, nil); next != 11 {
		t.Errorf("the batch of offset 10 has offset %d: %v", next-1, err)
	}
}
