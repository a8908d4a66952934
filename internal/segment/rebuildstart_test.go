package segment

import (
	"errors"
	"testing"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

// The log start moves while the first segment is rebuilt, so that the log forgets leader epochs.
// The rebuild must not bring back an epoch that then seems to cover the batches of later ones.
func TestARebuildThatTheLogStartOvertakesLeavesNoWrongEpochs(t *testing.T) {
	for name, c := range map[string]struct {
		copied  int   // batches in the new file when the start moves
		start   int64 // the second segment begins at 9
		changed bool  // the epoch of that segment's first batch
	}{
		"within the segment":   {copied: 1, start: 6},
		"beyond the segment":   {copied: 3, start: 15},
		"into a changed batch": {copied: 3, start: 10, changed: true},
	} {
		t.Run(name, func(t *testing.T) {
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			mem := vfs.NewMem(1)
			batch := func(i int) []byte { return batchAt(t, int64(3*i), int32(i+1), 3, 150, record.None) }
			l := opener{t: t, fs: mem, dir: "/data/t-0", cfg: Config{SegmentBytes: 700}}.open()
			defer closeLog(t, l)
			for i := range 8 {
				must(l.Append(batch(i)))
			}
			flush(t, l)
			r, err := l.Rebuild(6, 7)
			must(err)
			for i := range 3 {
				must(r.Append(batch(i)))
				if i+1 == c.copied {
					l.SetStartOffset(c.start)
				}
			}
			if c.changed {
				must(mem.FlipBit(l.file(fileName(9, logExt)), 14, 4))
			}
			if err := r.Commit(); !errors.Is(err, ErrReplaced) || c.start < 9 {
				must(err)
			}
			for i := range 8 {
				h, _ := record.ParseHeader(batch(i))
				if err := l.epochs.check(h); err != nil {
					t.Errorf("the sound batch at %d is refused: %v", h.BaseOffset, err)
				}
			}
		})
	}
}

// A leader epoch begins in the gap at the end of a rebuilt segment, and the next segment's first
// batch is damaged too. The sound batches behind that one must stay readable.
func TestARebuildKeepsTheEpochThatBeginsInItsLastGap(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	mem := vfs.NewMem(1)
	batch := func(i int) []byte { return batchAt(t, int64(3*i), int32(min(i, 2)+1), 3, 150, record.None) }
	l := opener{t: t, fs: mem, dir: "/data/t-0", cfg: Config{SegmentBytes: 700}}.open()
	defer closeLog(t, l)
	for i := range 8 {
		must(l.Append(batch(i)))
	}
	flush(t, l)
	must(mem.FlipBit(l.file(fileName(9, logExt)), 100, 4))
	r, err := l.Rebuild(3, 4)
	must(err)
	r.AllowHoles(9, 0) // the source has compacted the third batch away
	must(r.Append(batch(0)))
	must(r.Append(batch(1)))
	r.Skip(9)
	must(r.Commit())
	if b, err := l.ReadRetained(18, 24, 1, nil); err != nil || len(b) == 0 {
		t.Errorf("%d bytes of a sound segment: %v", len(b), err)
	}
}

// The epoch of the next segment's first batch has changed, and so has a second header, so that
// neither can be mended. The rebuild must not believe that epoch.
func TestARebuildBelievesNoEpochThatCannotBeMended(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	mem := vfs.NewMem(1)
	batch := func(i int) []byte { return batchAt(t, int64(3*i), 1, 3, 150, record.None) }
	l := opener{t: t, fs: mem, dir: "/data/t-0", cfg: Config{SegmentBytes: 700}}.open()
	defer closeLog(t, l)
	for i := range 8 {
		must(l.Append(batch(i)))
	}
	flush(t, l)
	next := l.file(fileName(9, logExt))
	must(mem.FlipBit(next, 14, 4))
	must(mem.FlipBit(next, int64(len(batch(3)))+18, 4))
	r, err := l.Rebuild(3, 4)
	must(err)
	for i := range 3 {
		must(r.Append(batch(i)))
	}
	must(r.Commit())
	if b, err := l.ReadRetained(18, 24, 1, nil); err != nil || len(b) == 0 {
		t.Errorf("%d bytes of a sound segment: %v", len(b), err)
	}
}

// A crash has undone a trim, but the log has already forgotten the leader epochs below it. The
// epochs of a rebuilt segment must not seem to cover the later batches whose epochs are unknown.
func TestARebuildInFrontOfForgottenEpochsLeavesThemUnknown(t *testing.T) {
	t.Run("some are known", func(t *testing.T) { rebuildBeforeForgottenEpochs(t, 24, false) })
	t.Run("none is known", func(t *testing.T) { rebuildBeforeForgottenEpochs(t, 21, false) })
	t.Run("next batch damaged", func(t *testing.T) { rebuildBeforeForgottenEpochs(t, 24, true) })
}

func rebuildBeforeForgottenEpochs(t *testing.T, end int64, damageNext bool) {
	batch := func(i int) []byte { return batchAt(t, int64(3*i), int32(i+1), 3, 150, record.None) }
	o := opener{t: t, fs: vfs.NewMem(1), dir: "/data/t-0", cfg: Config{SegmentBytes: 700}}
	l := o.open()
	var err error
	for i := range 8 {
		err = errors.Join(err, l.Append(batch(i)))
	}
	l.SetStartOffset(21)
	flush(t, l)
	closeLog(t, l)
	l = o.open()
	defer closeLog(t, l)
	err = errors.Join(err, l.CutTail(end))
	if damageNext {
		overwrite(t, o.fs, l.file(fileName(9, logExt)), 100, []byte("damage"))
	}
	r, refused := l.Rebuild(0, 1)
	if refused != nil {
		t.Fatal(refused)
	}
	if err := errors.Join(err, r.Append(batch(0)), r.Append(batch(1)), r.Append(batch(2)), r.Commit()); err != nil {
		t.Fatal(err)
	}
	for _, lost := range scrub(t, l).Lost {
		if !damageNext || lost.From != 9 || lost.To != 12 {
			t.Errorf("sound batches are refused: %+v", lost)
		}
	}
}
