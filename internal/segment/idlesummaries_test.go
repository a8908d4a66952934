package segment

import (
	"syscall"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/vfs"
)

// A full disk refuses a replacement, and then the return of the old summary. No append follows.
func TestAnIdleLogFlushesItsRestoredSummary(t *testing.T) {
	mem := vfs.NewMem(1)
	l, err := Open(NewFiles(mem, 64), clock.NewSim(time.UnixMilli(t0)), "/data/t-0", Config{SegmentBytes: 1 << 30}, 0, 0, quiet)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(err)
	defer closeLog(t, l)
	batch := batchesAt(t, 0)[0]
	must(l.Append(batch))
	seal(t, l)
	_, err = l.Flush()
	must(err)
	r, err := l.Rebuild(0, 1)
	must(err)
	must(r.Append(batch))
	mem.Inject(vfs.Fault{Ops: vfs.OpRename, Match: "*.log.tmp", Err: syscall.ENOSPC})
	refusal := mem.Inject(vfs.Fault{Ops: vfs.OpWrite, Match: summaryFile, Err: syscall.ENOSPC})
	if err := r.Commit(); !DiskFull(err) || refusal.Fired() == 0 {
		t.Fatalf("the disk has not refused both: %v", err)
	}
	_, err = l.Flush()
	must(err)
	found, err := readSummaries(mem, l.file(summaryFile))
	if x, _ := found.of(0); x.batches != 1 {
		t.Errorf("the summary on disk is %+v (%v)", x, err)
	}
}
