package segment

import (
	"math"
	"slices"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/vfs"
)

// An administrator removes a file of a closed segment while the log is in use. An index is made
// again. Without the batches, reads say that they are damaged, so that they are fetched from
// another replica. In neither case does the log fail.
func TestAFileThatWasRemovedFromALogInUse(t *testing.T) {
	for _, ext := range segmentExts {
		t.Run(ext, func(t *testing.T) {
			mem := vfs.NewMem(1)
			o := opener{t: t, fs: mem, dir: "/data/t-0", cfg: Config{SegmentBytes: 1 << 10, IndexIntervalBytes: 1, SegmentAge: math.MaxInt64}, start: 0}
			l := o.open()
			for _, b := range slices.Concat(batchesAt(t, 0, 1, 2, 3), [][]byte{markerAt(t, 4, 7, 1, false)}, batchesAt(t, 5, 6, 7, 8, 9, 10, 11, 12)) {
				if err := l.Append(b); err != nil {
					t.Fatal(err)
				}
			}
			closeLog(t, l)
			l = o.open()
			defer closeLog(t, l)
			if _, _, _, err := l.OffsetForTimestamp(0, l.EndOffset()); err != nil { // reads the indexes
				t.Fatal(err)
			}
			for _, s := range l.segs {
				s.closeIdle()
			}
			if err := mem.Remove(l.file(fileName(0, ext))); err != nil {
				t.Fatal(err)
			}
			lost := ext == logExt
			_, _, found := l.BatchAt(3)
			_, _, err := l.ReadNext(2, 5, 1, false, nil)
			if found == lost || lost != (damageOf(err) != nil) || !lost && err != nil {
				t.Errorf("found %v, %v", found, err)
			}
			if x, err := l.Aborted(0, 5); !lost && (err != nil || len(x) != 1) {
				t.Errorf("aborted: %+v, %v", x, err)
			}
			if found := scrub(t, l).Lost; lost != (len(found) > 0) {
				t.Errorf("the scrubber finds %+v", found)
			}
			if err := l.Append(batchesAt(t, 13)[0]); err != nil {
				t.Errorf("the log has failed: %v", err)
			}
		})
	}
}

// The segment in which a batch is looked up is replaced meanwhile. That is no failure of the disk.
func TestALookupWhileItsSegmentIsReplaced(t *testing.T) {
	mem := vfs.NewMem(1)
	_, l := compactedRebuild(t, mem, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 100)
	defer closeLog(t, l)
	replaced := false
	mem.SetHook(func(op vfs.Op, _ string, _ time.Duration) {
		if op != vfs.OpRead || replaced {
			return
		}
		replaced = true
		if err := rebuildWith(t, l, batchesAt(t, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 100)...); err != nil {
			t.Error(err)
		}
	})
	_, _, found := l.BatchAt(3)
	mem.SetHook(nil)
	if err := l.usable(); !replaced || !found || err != nil {
		t.Errorf("replaced %v, found %v, the log: %v", replaced, found, err)
	}
}

// The operator restores the file that a report names. So the start, the scrubber and VerifyDir name
// a lost file, and not the sound file in front of it.
func TestALostFileIsNamed(t *testing.T) {
	for _, pointLost := range []bool{false, true} {
		mem := vfs.NewMem(1)
		o := opener{t: t, fs: mem, dir: "/data/t-0", cfg: Config{SegmentBytes: 1 << 10, IndexIntervalBytes: 1, SegmentAge: math.MaxInt64}, start: 0}
		l := o.open()
		for i := int64(0); len(l.segs) < 4; i++ {
			if err := l.Append(batchesAt(t, i)[0]); err != nil {
				t.Fatal(err)
			}
		}
		name, end := l.segs[1].log.Path(), l.EndOffset()
		closeLog(t, l)
		if err := mem.Remove(name); err != nil {
			t.Fatal(err)
		}
		if pointLost { // the start reads all segments
			if err := mem.Remove(l.file(pointFile)); err != nil {
				t.Fatal(err)
			}
		}
		check := func(finder string, found []Lost) {
			t.Helper()
			if len(found) == 0 || slices.ContainsFunc(found, func(x Lost) bool { return x.File != name }) {
				t.Errorf("point lost %v: %s finds %+v, want %s", pointLost, finder, found, name)
			}
		}
		rep, err := VerifyDir(mem, o.dir, 0, end)
		if err != nil {
			t.Fatal(err)
		}
		check("VerifyDir", rep.Files[0].Lost)
		if l, err = Open(NewFiles(mem, 64), clock.System{}, o.dir, o.cfg, 0, end, quiet); err != nil {
			t.Fatal(err)
		}
		check("the start", l.Lost())
		check("the scrubber", scrub(t, l).Lost)
		closeLog(t, l)
	}
}
