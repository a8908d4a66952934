package segment

import (
	"errors"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/segment/compact"
	"github.com/chronik-go/chronik/internal/vfs"
)

// Gaps between batches are allowed where compaction has been, and nowhere else.
func TestAGapAboveTheHolesIsDamage(t *testing.T) {
	o := opener{t: t, fs: vfs.NewMem(1), dir: "/data/t-0", cfg: small, start: 0}
	l, m := compacted(t, o, "a", "b", "a")
	defer closeLog(t, l)
	clean(t, l, m.options(time.Now(), compact.NewOffsetMap(1<<16)))
	var wrong *SequenceError
	if err := l.Append(batchAt(t, 5, 1, 1, 80, record.None)); !errors.As(err, &wrong) {
		t.Fatalf("a gap from 3 to 5: %v", err)
	}
	if err := l.Advance(7); !errors.As(err, &wrong) {
		t.Fatalf("advanced: %v", err)
	}
	if err := l.AllowHoles(7, 2); err != nil {
		t.Fatal(err)
	}
	if err := l.Append(batchAt(t, 5, 1, 1, 80, record.None)); err != nil {
		t.Fatal(err)
	}
	if err := l.Advance(7); err != nil || l.EndOffset() != 7 {
		t.Fatal(err, l.EndOffset())
	}
	flush(t, l)
	closeLog(t, l)
	l = o.open()
	defer closeLog(t, l)
	if p := l.CleanPoint(); l.EndOffset() != 7 || p.Horizon != 2 || l.Damage() != nil {
		t.Fatalf("ends at %d, %+v, %v", l.EndOffset(), p, l.Damage())
	}
	wantOffsets(t, l, 1, 2, 5)
}

// A log is filled from a compacted one whose first batches were removed, or all of them. It still
// begins at the same offset as the other one, also after a restart, so that it serves the same
// offsets as the other replicas.
func TestALogFilledFromACompactedOneBeginsWhereThatDoes(t *testing.T) {
	for name, tc := range map[string]struct {
		base  int64 // of the only batch, -1 if there is none
		holes int64
	}{
		"the first batch lies above the start": {2, 3},
		"no batch is left":                     {-1, 7},
		"far from the start":                   {1 << 33, 1<<33 + 1},
	} {
		t.Run(name, func(t *testing.T) {
			o := opener{t: t, fs: vfs.NewMem(1), dir: "/data/t-0", cfg: small, start: 0}
			l := o.open()
			if err := l.AllowHoles(tc.holes, 0); err != nil {
				t.Fatal(err)
			}
			if tc.base >= 0 {
				if err := l.Append(batchAt(t, tc.base, 1, 1, 80, record.None)); err != nil {
					t.Fatal(err)
				}
			}
			if err := l.Advance(tc.holes); err != nil {
				t.Fatal(err)
			}
			flush(t, l)
			for range 2 {
				if l.StartOffset() != 0 || l.EndOffset() != tc.holes || l.Damage() != nil {
					t.Fatalf("log from %d to %d, want 0 to %d; %v", l.StartOffset(), l.EndOffset(), tc.holes, l.Damage())
				}
				if b, err := l.Read(0, l.EndOffset(), 1<<10, nil); err != nil || (len(b) > 0) != (tc.base >= 0) {
					t.Fatalf("read from the start: %d bytes, %v", len(b), err)
				}
				closeLog(t, l)
				l = o.open()
			}
			closeLog(t, l)
		})
	}
}

// Above what was flushed, a gap means that the last bytes of a file were lost with the power. That
// is so even if gaps are allowed there, because a follower was about to fetch batches from a
// compacted log. The log ends at the gap, and the offline check says the same.
func TestATornFileIsNotTakenForACompactedOne(t *testing.T) {
	for name, durable := range map[string]int64{"nothing is flushed": 0, "a part is flushed": 1} {
		t.Run(name, func(t *testing.T) {
			o := opener{t: t, fs: vfs.NewMem(1), dir: "/data/t-0", cfg: small, start: 0}
			l := o.open()
			var end int64
			for ; l.Segments() < 4; end++ {
				if err := l.Append(batchAt(t, end, 1, 1, 80, record.None)); err != nil {
					t.Fatal(err)
				}
			}
			bases := l.Bases(0, end)
			if err := l.AllowHoles(1000, 0); err != nil {
				t.Fatal(err)
			}
			closeLog(t, l)
			lost := bases[1]
			if durable > lost {
				t.Fatalf("segments begin at %v", bases)
			}
			truncate(t, o.fs, l.file(fileName(lost, logExt)), 0) // the name has survived, and the bytes have not
			_ = o.fs.Remove(o.dir + "/" + pointFile)
			rep, err := VerifyDir(o.fs, o.dir, 0, durable)
			if err != nil {
				t.Fatal(err)
			}
			if rep.End != lost || !rep.Sound() {
				t.Errorf("the offline check says that the log ends at %d: %+v", rep.End, rep)
			}
			l, err = Open(NewFiles(o.fs, 64), clock.System{}, o.dir, o.cfg, 0, durable, quiet)
			if err != nil {
				t.Fatal(err)
			}
			defer closeLog(t, l)
			if l.EndOffset() != lost || l.Damage() != nil || len(l.Lost()) > 0 {
				t.Fatalf("the log ends at %d, its second segment, of which nothing is left, began at %d; damage %v, lost %v", l.EndOffset(), lost, l.Damage(), l.Lost())
			}
		})
	}
}
