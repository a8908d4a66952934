package segment

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"syscall"
	"testing"

	"github.com/chronik-go/chronik/internal/vfs"
)

// markedGaps is a log whose first, sealed file has abort markers at 1 and 11, each before a gap.
type markedGaps struct {
	txnLog
	o       opener
	disk    *vfs.Mem
	markers []int64 // their positions
	older   []byte  // the recovery point before the first marker
}

func newMarkedGaps(t *testing.T) *markedGaps {
	g := &markedGaps{disk: vfs.NewMem(1)}
	g.o = opener{t: t, fs: g.disk, dir: "/t-0"}
	g.txnLog = txnLog{Log: g.o.open(), t: t}
	g.must(g.AllowHoles(20, 0))
	for i := range int64(2) {
		first := g.records(5, "k")
		if i == 0 {
			flush(t, g.Log)
			g.older = slices.Clone(g.pointData)
		}
		g.markers = append(g.markers, g.Size())
		g.end(5, first, false)
		g.must(g.Append(markerAt(t, first+9, 6, -1, true)))
	}
	sealActive(t, g.Log)
	g.records(5, "k")
	flush(t, g.Log)
	closeLog(t, g.Log)
	return g
}

func (g *markedGaps) must(err error) {
	g.t.Helper()
	if err != nil {
		g.t.Fatal(err)
	}
}

func (g *markedGaps) start() {
	g.Log = g.o.reopen(g.disk, 21)
	g.must(g.CutTail(21))
}

// flip changes a bit in a marker. In its byte 7 that raises the offset by 4.
func (g *markedGaps) flip(marker int, at int64) {
	g.must(g.disk.FlipBit(g.file(fileName(0, logExt)), g.markers[marker]+at, 2))
}

// wantAfterMend checks the list after a mend, and again after a power cut.
func (g *markedGaps) wantAfterMend() {
	g.t.Helper()
	if found, err := g.mend(g.segments()[0]); found == mendUnsure {
		g.t.Fatalf("not mended: %v", err)
	}
	cut := g.disk.CrashCloneWith(vfs.LoseUnsynced())
	g.want(0, 20)
	closeLog(g.t, g.Log)
	g.disk = cut
	g.start()
	g.want(0, 20)
	closeLog(g.t, g.Log)
}

// A list was written from a changed offset. It must not outlive a mend that needs a second try.
func TestARepeatedMendRemovesTheWrongAbortedList(t *testing.T) {
	for i := range 12 {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			g := newMarkedGaps(t)
			g.must(g.disk.Remove(g.file(fileName(0, txnExt))))
			g.start()
			g.flip(0, 7)
			_, err := g.Aborted(0, 20)
			g.must(err)
			flush(t, g.Log)
			full := g.disk.Inject(vfs.Fault{Ops: vfs.OpChanges, Skip: i / 2, Err: syscall.ENOSPC})
			_, _ = g.mend(g.segs[0])
			full.Remove()
			if i%2 == 1 || Failure(g.Log) != nil {
				g.disk.Kill()
				g.disk.DropCaches()
				g.start()
			}
			g.wantAfterMend()
		})
	}
}

// A start finds the log's first abort marker at a raised offset. The mended marker must still
// count, or its records would pass for committed.
func TestAMarkerThatAStartMendsStillAborts(t *testing.T) {
	for _, point := range []string{"older", "lost"} {
		t.Run(point, func(t *testing.T) {
			g := newMarkedGaps(t)
			g.must(g.disk.Remove(g.file(pointFile)))
			if point == "older" {
				g.must(writeSynced(g.disk, g.file(pointFile), g.older))
			}
			g.flip(0, 7)
			g.start()
			flush(t, g.Log)
			g.wantAfterMend()
		})
	}
}

// The list does not depend on leader epochs, and beside a damaged marker it can't be made again.
func TestAMendedEpochKeepsTheAbortedList(t *testing.T) {
	g := newMarkedGaps(t)
	g.start()
	g.flip(0, 15)
	g.flip(1, 70)
	g.wantAfterMend()
}

func TestMarkersAreMendedBesideFetchesAndAppends(t *testing.T) {
	g := newMarkedGaps(t)
	g.start()
	defer closeLog(t, g.Log)
	for i := range 200 {
		g.flip(i%2, 7)
		var errs [4]error
		var wg sync.WaitGroup
		wg.Go(func() { _, errs[0] = g.Aborted(0, 20) })
		wg.Go(func() { _, errs[1] = g.mend(g.segments()[0]) })
		wg.Go(func() { _, errs[2] = g.Flush() })
		wg.Go(func() { _, errs[3] = g.Aborted(3, 20) })
		g.abort(1)
		wg.Wait()
		g.must(errors.Join(errs[:]...))
		g.want(0, g.EndOffset())
	}
}
