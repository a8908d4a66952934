package segment

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/segment/compact"
	"github.com/chronik-go/chronik/internal/vfs"
)

// A segment gets its summary before its last batches are flushed, and loses them with the power. It
// then grows further than before. The old summary must not make it look damaged.
func TestTheSummaryOfATornSegmentIsDropped(t *testing.T) {
	mem := vfs.NewMem(1)
	open := func(durable int64) *Log {
		cfg := Config{SegmentBytes: 1 << 20, SegmentAge: math.MaxInt64}
		l, err := Open(NewFiles(mem, 64), clock.System{}, "/t-0", cfg, 0, durable, quiet)
		if err != nil {
			t.Fatal(err)
		}
		return l
	}
	roll := func(l *Log) {
		if _, err := l.roll(); err != nil {
			t.Fatal(err)
		}
	}
	l := open(0)
	fill(t, l, 5, 1)
	checkpoint := flush(t, l)
	fill(t, l, 2, 1)
	roll(l)
	if err := l.writeSummaries(); err != nil { // a compaction of earlier segments does this
		t.Fatal(err)
	}
	mem.CrashWith(vfs.LoseUnsynced())
	if l = open(checkpoint); l.EndOffset() != checkpoint {
		t.Fatalf("the log ends at %d, not at %d", l.EndOffset(), checkpoint)
	}
	fill(t, l, 5, 1)
	checkpoint = flush(t, l)
	roll(l)
	mem.Kill()
	l = open(checkpoint)
	defer closeLog(t, l)
	if lost := append(scrub(t, l).Lost, l.Lost()...); len(lost) > 0 {
		t.Errorf("%+v", lost)
	}
}

// A log may have gaps up to its checkpoint or beyond. The power fails before the last flushed file
// has a summary, and the repair of the file system empties that file.
func TestAnEmptiedFileWithoutASummaryIsNoticed(t *testing.T) {
	for _, allowFirst := range []bool{false, true} {
		mem := vfs.NewMem(1)
		open := func(durable int64) *Log {
			cfg := Config{SegmentBytes: 1 << 20, SegmentAge: math.MaxInt64}
			l, err := Open(NewFiles(mem, 64), clock.System{}, "/t-0", cfg, 0, durable, quiet)
			if err != nil {
				t.Fatal(err)
			}
			return l
		}
		l := open(0)
		fill(t, l, 5, 1)
		base := flush(t, l)
		_, err := l.roll()
		if allowFirst {
			err = errors.Join(err, l.AllowHoles(1000, 0))
		}
		fill(t, l, 5, 1)
		checkpoint := flush(t, l)
		err = errors.Join(err, l.AllowHoles(checkpoint, 0))
		_, rolled := l.roll()
		err = errors.Join(err, rolled, mem.SyncDir(l.dir))
		mem.CrashWith(vfs.LoseUnsynced())
		if err = errors.Join(err, vfs.WriteFileAtomic(mem, l.file(fileName(base, logExt)), nil)); err != nil {
			t.Fatal(err)
		}
		l = open(checkpoint)
		if lost := l.Lost(); len(lost) != 1 || lost[0].From != base || lost[0].To != checkpoint {
			t.Errorf("allowFirst=%v: lost %+v, not [%d, %d)", allowFirst, lost, base, checkpoint)
		}
		closeLog(t, l)
	}
}

// noSwap is a file system on which no new file takes the place of a segment.
type noSwap struct{ vfs.FS }

func (f noSwap) Rename(from, to string) error {
	if strings.HasSuffix(to, swapExt) || strings.HasSuffix(to, repairedExt) {
		return syscall.ENOSPC
	}
	return f.FS.Rename(from, to)
}

// Two offsets have changed in a compacted file, and its repair ends before the new file counts.
// Only the summary shows this damage, so it must outlive the attempt.
func TestAnInterruptedRepairKeepsTheProofOfDamage(t *testing.T) {
	o, mem := summed(t)
	l := o.open()
	end := l.segs[0].end
	sound, err := l.Read(0, end, 1<<20, nil)
	if err != nil {
		t.Fatal(err)
	}
	closeLog(t, l)
	h, _ := record.ParseHeader(sound)
	name := l.file(fileName(0, logExt))
	if err := errors.Join(mem.FlipBit(name, 7, 0), mem.FlipBit(name, int64(h.Size())+7, 0)); err != nil {
		t.Fatal(err)
	}
	repair := func(fsys vfs.FS) error {
		o := o
		o.fs = fsys
		r, err := o.open().Rebuild(0, 1)
		if err == nil {
			err = r.Append(sound[:h.Size()]) // the source has compacted the other batches away
		}
		if err != nil {
			t.Fatal(err)
		}
		r.Skip(end)
		defer mem.Kill()
		return r.Commit()
	}
	if err := repair(noSwap{mem}); !DiskFull(err) {
		t.Fatal(err)
	}
	if all := o.lost(); len(all) != 1 || all[0].From != 0 || all[0].To != end {
		t.Errorf("after the interrupted repair: %+v", all)
	}
	if err := repair(mem); err != nil {
		t.Fatal(err)
	}
	if all := o.lost(); len(all) > 0 {
		t.Errorf("after the repair: %+v", all)
	}
	// The old summary has left the file, or it would count again after damage to the new one.
	whole := mustRead(t, mem, l.file(summaryFile))
	if err := vfs.WriteFileAtomic(mem, l.file(summaryFile), whole[:len(whole)-summarySize]); err != nil {
		t.Fatal(err)
	}
	if all := o.lost(); len(all) > 0 {
		t.Errorf("without the last summary: %+v", all)
	}
}

// An offset changes in a segment with gaps, and a start cuts that segment at the checkpoint. The
// sum that is counted after the cut must not take the changed offset for right.
func TestACutDoesNotHideAChangedOffset(t *testing.T) {
	for _, sealed := range []bool{false, true} {
		mem := vfs.NewMem(1)
		o := opener{t: t, fs: mem, dir: "/data/t-0", cfg: Config{SegmentAge: math.MaxInt64}}
		l := o.open()
		sound := slices.Concat(batchesAt(t, 0, 10, 20, 21)...)
		if err := errors.Join(l.AllowHoles(20, 0), l.Append(sound)); err != nil {
			t.Fatal(err)
		}
		checkpoint := flush(t, l)
		fill(t, l, 2, 1)
		if sealed {
			sealActive(t, l)
			flush(t, l)
		}
		mem.Kill()
		h, _ := record.ParseHeader(sound)
		if err := mem.FlipBit(l.file(fileName(0, logExt)), int64(h.Size())+7, 0); err != nil {
			t.Fatal(err)
		}
		l = o.reopen(mem, checkpoint)
		if err := l.CutTail(checkpoint); err != nil {
			t.Fatal(err)
		}
		flush(t, l)
		lost := scrub(t, l).Lost
		if got, err := l.Read(0, checkpoint, 1<<20, nil); err != nil || len(lost) > 0 || !slices.Equal(got, sound) {
			t.Errorf("sealed=%v: as written: %v, lost: %+v, %v", sealed, slices.Equal(got, sound), lost, err)
		}
		closeLog(t, l)
	}
}

// A compacted file that is shorter than its summary is damaged, even if it reaches the segment's
// end: a raised offset may hide a cut. Files and summaries are only replaced together.
func TestAShortFileThatReachesItsEndIsDamaged(t *testing.T) {
	mem := vfs.NewMem(1)
	o, l := compactedRebuild(t, mem, 0, 10, 20, 100)
	closeLog(t, l)
	short := slices.Concat(batchesAt(t, 0, 100)...)
	if err := vfs.WriteFileAtomic(mem, l.file(fileName(0, logExt)), short); err != nil {
		t.Fatal(err)
	}
	for start := range 2 {
		if all := o.lost(); len(all) != 1 || all[0].From != 0 || all[0].To != 101 {
			t.Errorf("start %d: lost %+v, want [0, 101)", start, all)
		}
	}
}

// The end of segment-summaries is lost or overwritten. The entries of segments that compaction has
// replaced must not count again: they would make sound files unreadable.
func TestLostSummariesMakeNoSoundFileDamaged(t *testing.T) {
	mem := vfs.NewMem(1)
	o := opener{t: t, fs: mem, dir: "/data/t-0", cfg: Config{SegmentBytes: 600, SegmentAge: math.MaxInt64}}
	var list []string
	for i := range 60 {
		list = append(list, fmt.Sprint("k", i%3*i))
	}
	l, m := compacted(t, o, list...)
	clean(t, l, m.options(time.Now(), compact.NewOffsetMap(1<<16)))
	closeLog(t, l)
	whole := mustRead(t, mem, l.file(summaryFile))
	for n := len(summaryMagic); n < len(whole); n += summarySize {
		for _, b := range [][]byte{whole[:n], slices.Concat(whole[:n], make([]byte, len(whole)-n))} {
			disk := mem.CrashClone(1)
			if err := vfs.WriteFileAtomic(disk, l.file(summaryFile), b); err != nil {
				t.Fatal(err)
			}
			if o.fs = disk; len(o.lost()) > 0 {
				t.Fatalf("with %d bytes of %d: %+v", n, len(whole), o.lost())
			}
		}
	}
}

// Two offsets have changed, so that the sum can't tell the right ones. The damage must outlive a
// cut of the segment.
func TestACutDoesNotHideTwoChangedOffsets(t *testing.T) {
	for _, sealed := range []bool{false, true} {
		mem := vfs.NewMem(1)
		o := opener{t: t, fs: mem, dir: "/data/t-0", cfg: Config{SegmentAge: math.MaxInt64}}
		l := o.open()
		sound := slices.Concat(batchesAt(t, 0, 10, 20, 21)...)
		if err := errors.Join(l.AllowHoles(20, 0), l.Append(sound)); err != nil {
			t.Fatal(err)
		}
		checkpoint := flush(t, l)
		fill(t, l, 2, 1)
		if sealed {
			sealActive(t, l)
			flush(t, l)
		}
		mem.Kill()
		h, _ := record.ParseHeader(sound)
		name := l.file(fileName(0, logExt))
		if err := errors.Join(mem.FlipBit(name, 7, 0), mem.FlipBit(name, int64(h.Size())+7, 0)); err != nil {
			t.Fatal(err)
		}
		l = o.reopen(mem, checkpoint)
		if err := l.CutTail(checkpoint); err != nil {
			t.Fatal(err)
		}
		flush(t, l)
		closeLog(t, l)
		if all := o.lost(); len(all) != 1 || all[0].From != 0 || all[0].To != checkpoint {
			t.Errorf("sealed=%v: lost %+v", sealed, all)
		}
	}
}

// A kill leaves headers that the start must read again, and an offset among them has changed to a
// higher one that a gap allows. The sound batches behind it must not look like the damaged ones.
func TestAStartDoesNotCutSoundBatchesBehindAChangedOffset(t *testing.T) {
	want := []int64{0, 4, 9, 16, 20, 31, 32}
	for _, c := range []struct {
		bit     uint
		changed []int // batches
	}{{3, []int{0}}, {4, []int{1}}, {5, []int{0}}, {5, []int{3}}, {5, []int{1, 4}}} {
		mem := vfs.NewMem(1)
		o := opener{t: t, fs: mem, dir: "/data/t-0", cfg: Config{SegmentAge: math.MaxInt64, IndexIntervalBytes: 100}}
		l := o.open()
		batches := batchesAt(t, want...)
		if err := errors.Join(l.AllowHoles(60, 0), l.Append(slices.Concat(batches...))); err != nil {
			t.Fatal(err)
		}
		checkpoint := flush(t, l)
		mem.Kill()
		for _, i := range c.changed {
			at := len(slices.Concat(batches[:i]...)) + 7
			if err := mem.FlipBit(l.file(fileName(0, logExt)), int64(at), c.bit); err != nil {
				t.Fatal(err)
			}
		}
		for start := range 2 {
			l = o.reopen(mem, checkpoint)
			if err := l.CutTail(checkpoint); err != nil {
				t.Fatal(err)
			}
			lost := joinLost(append(slices.Clone(l.Lost()), scrub(t, l).Lost...))
			if len(c.changed) > 1 { // the sum can't tell the right offsets
				size := len(mustRead(t, mem, l.file(fileName(0, logExt))))
				if len(lost) == 0 || size != len(slices.Concat(batches...)) {
					t.Errorf("%v, start %d: %d bytes, lost %+v", c, start, size, lost)
				}
			} else if len(lost) > 0 {
				t.Errorf("%v, start %d: lost %+v", c, start, lost)
			} else if got := offsetsOf(t, l); !slices.Equal(got, want) {
				t.Errorf("%v, start %d: offsets %v", c, start, got)
			}
			closeLog(t, l)
		}
	}
}

// One flush takes a log with gaps beyond the last of them, and the power fails. An offset has
// changed to one that a gap allows. The start must not believe it, and must not cut sound batches.
func TestAPowerCutDoesNotHideAChangedOffsetBelowTheLastGap(t *testing.T) {
	want := []int64{0, 4, 9, 16, 20, 31, 32, 60, 61}
	for _, rollAt := range []int{len(want), 4} {
		for changed := range want[:7] {
			for bit := range uint(6) {
				mem := vfs.NewMem(1)
				o := opener{t: t, fs: mem, dir: "/data/t-0", cfg: Config{SegmentAge: math.MaxInt64, IndexIntervalBytes: 100}}
				l := o.open()
				batches := batchesAt(t, want...)
				if err := errors.Join(l.AllowHoles(60, 0), l.Append(batches[0])); err != nil {
					t.Fatal(err)
				}
				flush(t, l)
				base, first := int64(0), 0 // of the changed batch's segment
				for i := 1; i < len(want); i++ {
					if i == rollAt {
						s, err := l.roll()
						if err != nil {
							t.Fatal(err)
						}
						if changed >= i {
							base, first = s.base, i
						}
					}
					if err := l.Append(batches[i]); err != nil {
						t.Fatal(err)
					}
				}
				checkpoint := flush(t, l)
				mem.CrashWith(vfs.LoseUnsynced())
				at := len(slices.Concat(batches[first:changed]...)) + 7
				if err := mem.FlipBit(l.file(fileName(base, logExt)), int64(at), bit); err != nil {
					t.Fatal(err)
				}
				l = o.reopen(mem, checkpoint)
				if err := l.CutTail(checkpoint); err != nil {
					t.Fatal(err)
				}
				name := fmt.Sprintf("roll at %d, batch %d, bit %d", rollAt, changed, bit)
				if lost := append(scrub(t, l).Lost, l.Lost()...); len(lost) > 0 {
					t.Errorf("%s: lost %+v", name, lost)
				} else if got := offsetsOf(t, l); !slices.Equal(got, want) {
					t.Errorf("%s: offsets %v", name, got)
				}
				closeLog(t, l)
			}
		}
	}
}

// An offset has changed to one behind the checkpoint, and no sum can tell: the recovery point has
// none, or a later header is unreadable. The start must keep the batches, and report the damage.
func TestAStartCutsNothingBehindAChangedOffsetThatNoSumCovers(t *testing.T) {
	for _, unreadable := range []int{0, 2, 4} { // a batch; 0: none, and the point has no sum
		mem := vfs.NewMem(1)
		o := opener{t: t, fs: mem, dir: "/data/t-0", cfg: Config{SegmentAge: math.MaxInt64, IndexIntervalBytes: 100}}
		l := o.open()
		batches := batchesAt(t, 0, 4, 9, 16, 20, 31, 32)
		all, name := slices.Concat(batches...), l.file(fileName(0, logExt))
		if err := errors.Join(l.AllowHoles(60, 0), l.Append(all)); err != nil {
			t.Fatal(err)
		}
		if unreadable == 0 {
			l.segs[0].indexer.bytes = 0 // as in a segment that release e197422 has begun
		}
		checkpoint := flush(t, l)
		mem.Kill()
		err := mem.FlipBit(name, int64(len(batches[0])+7), 5)
		if unreadable > 0 {
			err = errors.Join(err, mem.FlipBit(name, int64(len(slices.Concat(batches[:unreadable]...))+8), 7))
		}
		if err != nil {
			t.Fatal(err)
		}
		for start := range 2 {
			l = o.reopen(mem, checkpoint)
			if err := l.CutTail(checkpoint); err != nil {
				t.Fatal(err)
			}
			lost := append(scrub(t, l).Lost, l.Lost()...)
			if size := len(mustRead(t, mem, name)); len(lost) == 0 || size != len(all) {
				t.Errorf("batch %d, start %d: %d of %d bytes, lost %+v", unreadable, start, size, len(all), lost)
			}
			closeLog(t, l)
		}
	}
}

// One bit of a batch's length or last offset has changed in a segment with gaps. The batch's CRC
// shows that, so the start must not take the other batches for lost.
func TestAChangedLengthRefutesNoOtherBatch(t *testing.T) {
	offsets := []int64{0, 4, 9, 16, 20, 31, 32}
	for _, summed := range []bool{true, false} {
		for _, at := range []int{11, 26} { // the lowest bytes of the length and of the last offset delta
			for changed := 5; changed < len(offsets); changed++ {
				for bit := range uint(8) {
					mem := vfs.NewMem(1)
					o := opener{t: t, fs: mem, dir: "/data/t-0", cfg: Config{SegmentAge: math.MaxInt64, IndexIntervalBytes: 100}}
					l := o.open()
					batches := batchesAt(t, offsets...)
					if err := errors.Join(l.AllowHoles(60, 0), l.Append(slices.Concat(batches...))); err != nil {
						t.Fatal(err)
					}
					if !summed {
						l.segs[0].indexer.bytes = 0 // as in a segment that release e197422 has begun
					}
					checkpoint := flush(t, l)
					mem.Kill()
					if err := mem.FlipBit(l.file(fileName(0, logExt)), int64(len(slices.Concat(batches[:changed]...))+at), bit); err != nil {
						t.Fatal(err)
					}
					l = o.reopen(mem, checkpoint)
					if lost := l.Lost(); len(lost) > 0 && lost[0].From <= offsets[changed-1] {
						t.Errorf("summed %v, batch %d, byte %d, bit %d: lost %+v", summed, changed, at, bit, lost)
					}
					closeLog(t, l)
				}
			}
		}
	}
}
