package segment

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/segment/compact"
	"github.com/chronik-go/chronik/internal/vfs"
)

// scrubRest reads on until the pass is done, and returns the damage that it has found.
func scrubRest(t *testing.T, c *Scrubber) (lost []Lost) {
	t.Helper()
	for {
		out, err := c.Step(1)
		if err != nil {
			t.Fatal(err)
		}
		if lost = append(lost, out.Lost...); out.Done {
			return lost
		}
	}
}

// loweredOffset returns a compacted log with the offsets 0, 1, 3, 4 and 5. On the disk, 3 has
// become 2.
func loweredOffset(t *testing.T) (*Log, *beside) {
	t.Helper()
	mem := vfs.NewMem(1)
	disk := &beside{FS: mem}
	l, m := compacted(t, opener{t: t, fs: disk, dir: "/data/t-0", cfg: small}, "a", "b", "k", "c", "k", "d")
	clean(t, l, m.options(time.Now(), compact.NewOffsetMap(1<<16)))
	s := l.segs[0]
	if err := mem.FlipBit(s.log.Path(), s.size/5*2+7, 0); err != nil {
		t.Fatal(err)
	}
	return l, disk
}

// A fetch has read the changed offset, and ends after a copy for another replica has mended it. The
// next reader at the right offset must not go on where that fetch has ended.
func TestAReadThatEndsAfterAMendHidesNoRecord(t *testing.T) {
	l, _ := loweredOffset(t)
	defer closeLog(t, l)
	b, at, err := l.read(2, 6, 1, nil, readHow{})
	if _, err := ConfirmOffsets(l, 0, nil); err != nil {
		t.Fatal(err)
	}
	if _, _, err := l.checked(b, at, err); err != nil {
		t.Fatal(err)
	}
	b, err = l.ReadChecked(3, 6, 1, nil)
	if h, _ := record.ParseHeader(b); err != nil || h.BaseOffset != 3 {
		t.Errorf("a read at 3 begins at %d, %v", h.BaseOffset, err)
	}
}

// A fetch has ended behind the changed offset. The mend has written the right one, and not ended,
// when a copy for another replica finds the headers sound, and reads.
func TestAReadDuringAMendMissesNoRecord(t *testing.T) {
	for _, late := range []bool{false, true} {
		l, disk := loweredOffset(t)
		fetch := func() {
			if _, err := l.ReadChecked(2, 6, 1, nil); err != nil {
				t.Error(err)
			}
		}
		if disk.write = fetch; !late {
			runOnce(&disk.write)
		}
		disk.written = func() {
			b, err := l.ReadChecked(3, 6, 1, nil)
			if h, _ := record.ParseHeader(b); err != nil || h.BaseOffset != 3 {
				t.Errorf("a read at 3 begins at %d, %v", h.BaseOffset, err)
			}
		}
		if found, err := l.mend(l.segs[0]); found != mendDone {
			t.Errorf("nothing was mended: %v", err)
		}
		closeLog(t, l)
	}
}

// A copy for another replica is about to write the right offset when the scrubber begins the file.
func TestAScrubThatBeginsDuringAMendLosesNothing(t *testing.T) {
	l, disk := loweredOffset(t)
	defer closeLog(t, l)
	c := l.Scrub()
	disk.write = func() {
		if _, err := c.Step(1); err != nil {
			t.Error(err)
		}
	}
	if _, err := ConfirmOffsets(l, 0, nil); err != nil || disk.write != nil {
		t.Fatalf("nothing was mended: %v", err)
	}
	if lost := scrubRest(t, c); len(lost) > 0 {
		t.Errorf("a sound log: lost %+v", lost)
	}
	wantOffsets(t, l, 0, 1, 3, 4, 5)
}

// The scrubber has read ahead in a file with two damaged batches. Its report of the first one leads
// to a repair of both.
func TestAScrubReportsNothingOfAFileThatWasRepaired(t *testing.T) {
	mem := vfs.NewMem(1)
	l, _ := compacted(t, opener{t: t, fs: mem, dir: "/data/t-0", cfg: small}, slices.Repeat([]string{"a"}, 6)...)
	defer closeLog(t, l)
	sound, s := readAll(t, l, 0, 6, 1<<20), l.segs[0]
	if err := errors.Join(mem.FlipBit(s.log.Path(), s.size/6-1, 0), mem.FlipBit(s.log.Path(), s.size/6*4-1, 0)); err != nil {
		t.Fatal(err)
	}
	c := l.Scrub()
	if out, err := c.Step(1); err != nil || len(out.Lost) != 1 {
		t.Fatalf("lost %+v, %v", out.Lost, err)
	}
	r, err := l.Rebuild(0, 1)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(r.Append(sound), r.Commit()); err != nil {
		t.Fatal(err)
	}
	if lost := scrubRest(t, c); len(lost) > 0 {
		t.Errorf("a sound log: lost %+v", lost)
	}
}
