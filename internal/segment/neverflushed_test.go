package segment

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/long"
	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

// A start empties a log that was never flushed, and does not sync its directory. Two starts in a
// row are stopped at every step, by a kill or a power cut. None of the old batches may come back
// among those that the third process flushes.
func TestEmptyingANeverFlushedLogMayStopAtEveryStep(t *testing.T) {
	long.OneThread(t)
	for name, write := range map[string]func(d *filled){
		"segments": func(d *filled) {
			for d.l.Segments() < 3 {
				if err := d.l.Append(batchAt(d.t, d.l.EndOffset(), 1, 2, 3000, record.None)); err != nil {
					d.t.Fatal(err)
				}
			}
		},
		"extents": func(d *filled) {
			d.begin(0, 3, 1)
			d.commit(3)
			if err := d.place.File.End(); err != nil {
				d.t.Fatal(err)
			}
			d.begin(6, 3, 1)
			d.commit(1)
		},
		"gaps": func(d *filled) {
			err := errors.Join(d.l.AllowHoles(40, 0), d.l.AppendDoubtful(batchAt(d.t, 4, 1, 2, 400, record.None)), d.l.Advance(20))
			if err != nil {
				d.t.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			seed := uint64(0)
			for first, firstDead := 0, true; firstDead; first++ {
				for powerCuts := range 4 { // one bit for each stop
					for second, dead := 0, true; dead; second++ {
						seed++
						d := newFilled(t, 0, 0)
						write(d)
						d.disk.Kill()
						what := fmt.Sprintf("stopped after %d and %d operations, power cuts %02b", first, second, powerCuts)
						firstDead = killAfter(d.disk, first, func() { emptied(t, d.disk, what) })
						if powerCuts&1 != 0 {
							d.disk.Crash(2 * seed)
						}
						dead = killAfter(d.disk, second, func() { emptied(t, d.disk, what) })
						if powerCuts&2 != 0 {
							d.disk.Crash(2*seed + 1)
						}
						refill(t, d.disk, seed, what)
					}
				}
			}
		})
	}
}

// emptied opens a log whose checkpoint ends at offset 0, as a partition does.
func emptied(t *testing.T, disk *vfs.Mem, what string) *Log {
	t.Helper()
	l, err := Open(NewFiles(disk, 64), clock.System{}, "/log", small, 0, 0, quiet)
	if err == nil && l.StartOffset() > 0 {
		err = l.Reset(0)
	} else if err == nil {
		err = l.CutTail(0)
	}
	if err != nil {
		t.Fatalf("%s: %v", what, err)
	}
	if l.EndOffset() != 0 || l.Size() != 0 || l.Damage() != nil {
		t.Fatalf("%s: the log ends at %d with %d bytes; damage: %v", what, l.EndOffset(), l.Size(), l.Damage())
	}
	return l
}

// refill empties the log, flushes other batches, and looks for them after a power cut.
func refill(t *testing.T, disk *vfs.Mem, seed uint64, what string) {
	t.Helper()
	l := emptied(t, disk, what)
	want := fill(t, l, 5, 2)
	end := flush(t, l)
	disk.Crash(seed)
	l = opener{t: t, dir: "/log", cfg: small}.reopen(disk, end)
	defer l.Discard()
	if l.EndOffset() != end || l.Damage() != nil {
		t.Fatalf("%s: the log ends at %d, not at %d; damage: %v", what, l.EndOffset(), end, l.Damage())
	}
	if !bytes.Equal(readAll(t, l, 0, end, 1<<20), want) {
		t.Fatalf("%s: the log has other batches than were flushed", what)
	}
}
