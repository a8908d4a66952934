package segment

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/segment/compact"
	"github.com/chronik-go/chronik/internal/vfs"
)

// meddling is a disk on which a test acts in the middle of an operation.
type meddling struct {
	vfs.FS
	reading func(name string)
	renamed func(to string) error
}

func (d *meddling) OpenReadWrite(name string) (vfs.File, error) {
	f, err := d.FS.OpenReadWrite(name)
	if err != nil {
		return nil, err
	}
	return meddlingFile{f, d}, nil
}

type meddlingFile struct {
	vfs.File
	disk *meddling
}

func (f meddlingFile) ReadAt(b []byte, off int64) (int, error) {
	if f.disk.reading != nil {
		f.disk.reading(f.Name())
	}
	return f.File.ReadAt(b, off)
}

func (d *meddling) Rename(from, to string) error {
	if err := d.FS.Rename(from, to); err != nil || d.renamed == nil {
		return err
	}
	return d.renamed(to)
}

// tryClean makes a pass that may fail.
func tryClean(l *Log, o compact.Options) error {
	pass, err := l.Clean(o)
	if err != nil {
		return err
	}
	defer pass.Abort()
	for done := false; err == nil && !done; {
		done, err = pass.Step(1 << 10)
	}
	return err
}

// POSIX allows a rename that fails with EIO to take effect. The next start completes that swap, so
// no later pass may have joined more segments into the same file.
func TestAFailedRenameOfACompactedFileLosesNothing(t *testing.T) {
	disk := &meddling{FS: vfs.NewMem(1)}
	o := opener{t: t, fs: disk, dir: "/data/t-0", cfg: Config{SegmentBytes: 200}, start: 0}
	l, m := compacted(t, o, "a", "b", "a", "c", "d", "e")
	disk.renamed = func(to string) error {
		if !strings.HasSuffix(to, swapExt) {
			return nil
		}
		disk.renamed = nil
		return syscall.EIO
	}
	options := m.options(time.Now(), compact.NewOffsetMap(1<<16))
	if err := tryClean(l, options); !errors.Is(err, syscall.EIO) {
		t.Fatalf("the pass returns %v", err)
	}
	l.SetConfig(small)
	_ = tryClean(l, options)
	_ = l.Close()
	l = o.open()
	defer closeLog(t, l)
	wantOffsets(t, l, 1, 2, 3, 4, 5)
}

// A repair brings a deleted record back while a pass begins. That record must not count as clean,
// or it would outlive its tombstone.
func TestARepairAtTheBeginningOfAPassIsNotTakenForClean(t *testing.T) {
	disk := &meddling{FS: vfs.NewMem(1)}
	o := opener{t: t, fs: disk, dir: "/data/t-0", cfg: Config{SegmentBytes: 200}, start: 0}
	l, m := compacted(t, o, "a", "b", "-a", "c", "d", "e")
	fetched, err := l.Read(0, 2, 1<<20, nil)
	if err != nil {
		t.Fatal(err)
	}
	begin, keys := time.UnixMilli(t0).Add(time.Hour), compact.NewOffsetMap(1<<16)
	clean(t, l, m.options(begin, keys))
	closeLog(t, l)
	l = o.open()
	defer closeLog(t, l)
	repaired := false
	disk.reading = func(name string) {
		if repaired || !strings.Contains(name, fileName(4, "")) || !l.appendMu.TryLock() {
			return
		}
		l.appendMu.Unlock()
		repaired = true
		r, err := l.Rebuild(0, 1)
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(r.Append(fetched), r.Commit()); err != nil {
			t.Fatal(err)
		}
	}
	options := m.options(begin.Add(time.Hour), keys)
	options.MinLag = time.Second // so that the beginning reads files
	if err := tryClean(l, options); !repaired || err != nil && !errors.Is(err, ErrReplaced) {
		t.Fatalf("repaired: %v; the pass returns %v", repaired, err)
	}
	clean(t, l, options)
	wantOffsets(t, l, 1, 3, 4, 5)
}

// With cleanup.policy=compact,delete retention deletes the oldest segment again and again while a
// pass runs. If that ended the pass, the log would never be compacted.
func TestAPassOutrunsRetention(t *testing.T) {
	for _, every := range []int{5, 7, 9, 12} { // steps
		t.Run(fmt.Sprint(every), func(t *testing.T) {
			mem := vfs.NewMem(1)
			o := opener{t: t, fs: mem, dir: "/data/t-0", cfg: Config{SegmentBytes: 200}, start: 0}
			l, m := compacted(t, o, slices.Repeat([]string{"a", "b"}, 40)...)
			defer closeLog(t, l)
			pass, err := l.Clean(m.options(time.Now(), compact.NewOffsetMap(1<<16)))
			for steps, done := 1, false; err == nil && !done; steps++ {
				if steps%every == 0 {
					l.SetStartOffset(l.StartOffset() + 2) // a segment
					if err := l.RemoveBelow(l.StartOffset()); err != nil {
						t.Fatal(err)
					}
				}
				done, err = pass.Step(1)
			}
			if err != nil || l.CleanPoint().Clean != 80 {
				t.Fatalf("%v, %+v", err, l.CleanPoint())
			}
			if start := l.StartOffset(); start > 60 {
				t.Errorf("retention has reached offset %d before the pass ended", start)
			}
			wantOffsets(t, l, 78, 79)
			names, err := mem.List(o.dir)
			if err != nil || slices.ContainsFunc(names, func(n string) bool { return strings.HasSuffix(n, cleanedExt) }) {
				t.Errorf("left %v (%v)", names, err)
			}
		})
	}
}

// Whichever step of a pass a repair follows, the pass ends well or asks for another one.
func TestARepairAtAnyStepEndsAPassWithoutFailure(t *testing.T) {
	for at, repaired := 0, true; repaired; at++ {
		l, m := compacted(t, opener{t: t, fs: vfs.NewMem(1), dir: "/data/t-0", cfg: small}, "a", "b", "k", "c", "k", "d")
		sound := readAll(t, l, 0, 6, 1<<20)
		pass, err := l.Clean(m.options(time.Now(), compact.NewOffsetMap(1<<16)))
		repaired = false
		for step, done := 0, false; !done && err == nil; step++ {
			if step == at && l.CleanPoint().Holes == 0 {
				r, err := l.Rebuild(0, 1)
				if repaired = err == nil && r.Append(sound) == nil && r.Commit() == nil; !repaired {
					t.Fatalf("step %d: no repair: %v", at, err)
				}
			}
			done, err = pass.Step(1)
		}
		if err != nil && !errors.Is(err, ErrReplaced) {
			t.Errorf("a repair before step %d: %v", at, err)
		}
		pass.Abort()
		closeLog(t, l)
	}
}
