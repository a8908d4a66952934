package segment

import (
	"fmt"
	"math"
	"slices"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

// How a compacted file replaces the segments it was made from. A crash at any moment leaves either
// the one or the others:
//
//  1. <base>.log.cleaned is written and synced, then its indexes, <base>.index.cleaned and
//     <base>.timeindex.cleaned. If there is a crash before step 3, the next start removes all
//     three.
//  2. cleaner-checkpoint is replaced. From now on batches may be missing in that range.
//     nextSummaryFile is written.
//  3. The file is renamed to <base>-<end>.swap, durably. From now on it counts, and the next start
//     would complete the steps that follow (Plan).
//  4. nextSummaryFile gets its name. The segments in [base, end) and their indexes are deleted,
//     durably (replaceSteps).
//  5. The file is renamed to <base>.log, and the indexes get their names.
//  6. The transaction index is written, if there is one. After a crash before that it is made when
//     it is needed.

// output is the compact.Replacement of a pass.
type output struct {
	c           *cleaning
	first, last int // indexes of the segments that it replaces
	base        int64
	same        bool     // everything so far is equal to the segment first
	behind      bool     // same has ended, and the file lacks a part of the equal batches
	f           vfs.File // nil if nothing was written yet
	size        int64
	wrote       int64 // bytes in the file; the others are in buf
	buf         []byte
	indexer     indexer
	aborted     []AbortedTxn
}

const outputBuffer = 1 << 20

// maxMerged is how many segments one file may replace. The files of all of them are held open while
// they are replaced.
const maxMerged = 32

// tmp returns the path of one of the files while it is being written.
func (o *output) tmp(l *Log, ext string) string { return l.file(fileName(o.base, ext) + cleanedExt) }

// differ makes the output a file of its own.
func (o *output) differ() {
	if o.same {
		o.same, o.behind = false, true
	}
}

func (o *output) Behind() bool { return o.behind }

func (o *output) Add(b []byte, latest int64, changed bool) error {
	c := o.c
	if changed {
		o.differ()
		c.shrunk = c.shrunk || c.base == c.unread
	}
	if len(b) == 0 {
		return nil
	}
	h, err := record.CheckHeader(b)
	if err != nil {
		return err
	}
	if o.size+int64(len(b)) > math.MaxInt32 {
		return fmt.Errorf("segment: after compaction %s would be larger than a segment can be", fileName(o.base, logExt))
	}
	o.indexer.add(h, o.size, c.log.interval(), latest)
	if x, ok := c.log.abortedBy(h, b); ok {
		o.aborted = append(o.aborted, x)
	}
	o.size += int64(len(b))
	if o.same {
		return nil
	}
	if o.buf = append(o.buf, b...); len(o.buf) >= outputBuffer && o.prefixed() {
		return o.spill()
	}
	return nil
}

// prefixed reports whether everything before buf is in the file.
func (o *output) prefixed() bool { return o.wrote+int64(len(o.buf)) == o.size }

// spill writes buf to the file.
func (o *output) spill() error {
	c := o.c
	if err := o.create(c.log); err != nil {
		return err
	}
	if err := c.log.files.HasRoom(c.log.dir, int64(len(o.buf)), true); err != nil {
		return err
	}
	if err := writeAhead(o.f, o.buf, o.wrote); err != nil {
		return ioErr("write", o.f.Name(), err)
	}
	o.wrote += int64(len(o.buf))
	c.written += int64(len(o.buf))
	o.buf = o.buf[:0]
	return nil
}

// create makes sure that the file exists, and has the bytes written so far.
func (o *output) create(l *Log) (err error) {
	if o.f == nil {
		if o.f, err = l.files.fs.Create(o.tmp(l, logExt)); err != nil {
			if err = ioErr("create", o.tmp(l, logExt), err); DirLost(l) != nil {
				return l.fail(err)
			}
			return err
		}
	}
	return checkOutput(l, o.tmp(l, logExt), o.wrote)
}

// CatchUp copies a piece of the part that was equal to the source. The batches behind it wait in
// buf.
func (o *output) CatchUp() error {
	c := o.c
	if err := o.create(c.log); err != nil {
		return err
	}
	n := min(o.size-o.wrote-int64(len(o.buf)), outputBuffer)
	if n <= 0 {
		o.behind = false
		return nil
	}
	if err := c.log.files.HasRoom(c.log.dir, n, true); err != nil {
		return err
	}
	b := make([]byte, n)
	src := &c.sources[o.first].log
	if err := src.ReadFull(b, o.wrote); err != nil {
		return replacedIfGone(shortRead(src, o.wrote, err))
	}
	if _, err := o.f.WriteAt(b, o.wrote); err != nil {
		return ioErr("write", o.f.Name(), err)
	}
	o.wrote += n
	c.copied += n
	c.written += n
	o.behind = !o.prefixed()
	return nil
}

func (o *output) Extend() bool {
	s, cfg := o.c.sealed[o.last+1], o.c.log.config()
	entries := s.Size/int64(max(cfg.IndexIntervalBytes, 1)) + 1
	fits := o.last+1-o.first < maxMerged && len(o.aborted) < maxAborted && o.size+s.Size <= cfg.SegmentBytes && s.End-o.base <= math.MaxInt32 &&
		int64(len(o.indexer.entries))+entries <= int64(cfg.IndexBytes/indexEntrySize) &&
		int64(len(o.indexer.times))+entries < int64(cfg.IndexBytes/timeEntrySize-1)
	if fits {
		o.last++
		o.differ()
	}
	return fits
}

func (o *output) Commit(holes int64) (size int64, swapped bool, err error) {
	if o.same {
		return o.size, false, nil
	}
	return o.size, true, o.swap(holes)
}

func (o *output) Drop() {
	l := o.c.log
	if o.f != nil {
		_ = o.f.Close()
		for _, ext := range segmentExts { // the indexes may not exist yet. The next start removes files that can't be removed here.
			_ = l.files.fs.Remove(o.tmp(l, ext))
		}
		o.f = nil
	}
}

// swap puts the file in the place of the segments that it was made from, durably and atomically.
func (o *output) swap(holes int64) error {
	c, l := o.c, o.c.log
	if err := o.seal(); err != nil {
		return err
	}
	old, end := c.sources[o.first:o.last+1], c.sealed[o.last].End
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	if err := l.usable(); err != nil {
		return err
	}
	if c.stale() || l.indexOf(old) < 0 {
		return ErrReplaced
	}
	if err := checkOutput(l, o.tmp(l, logExt), o.size); err != nil {
		return err
	}
	if err := l.syncPointBeyond(end); err != nil {
		return err
	}
	p := l.CleanPoint()
	p.Holes = max(p.Holes, holes)
	if c.shrunk { // the next pass tries the earlier keys again, also if this one ends early
		p.passed, p.unread = 0, 0
	}
	if err := l.setCleanPoint(p); err != nil {
		return l.fail(err)
	}
	next, err := stageSummaries(l, o.summary(end))
	if err != nil {
		return l.fail(err)
	}
	defer next.drop()
	release, err := l.hold(old)
	if err != nil {
		return err
	}
	defer release()
	fsys, swap := l.files.fs, l.file(swapName(o.base, end))
	if err := syncDir(fsys, l.dir); err != nil {
		return l.fail(err)
	}
	if err := fsys.Rename(o.tmp(l, logExt), swap); err != nil {
		return l.fail(ioErr("rename", swap, err)) // after EIO the file may have its new name
	}
	_ = o.f.Close() // it is synced, and has another name by now
	o.f = nil
	if err := syncDir(fsys, l.dir); err != nil {
		return l.fail(err)
	}
	// From here on the new file counts.
	if c.removing != nil {
		c.removing(true)
		defer c.removing(false)
	}
	if err = next.install(); err == nil {
		err = o.place(l, old, end, swap)
	}
	if err != nil {
		return l.fail(syncErr(swap, err)) // final after any error: the files no longer agree with the log in memory
	}
	l.saveTxnIndexes()
	return l.fail(l.writeSummaries())
}

func (o *output) summary(end int64) summary {
	return summary{base: o.base, end: end, bytes: o.size, tally: o.indexer.tally}
}

// seal makes the file's bytes durable, and its indexes beside it.
func (o *output) seal() error {
	l := o.c.log
	if err := o.spill(); err != nil {
		return err
	}
	if err := o.f.Sync(); err != nil {
		return l.fail(syncErr(o.f.Name(), err))
	}
	o.indexer.addTime()
	index, times := o.indexer.encode()
	if err := writeSynced(l.files.fs, o.tmp(l, indexExt), index); err != nil {
		return l.fail(err)
	}
	if err := writeSynced(l.files.fs, o.tmp(l, timeExt), times); err != nil {
		return l.fail(err)
	}
	return nil
}

// place completes the swap, on disk and in memory. Readers of the old segments do not wait: those
// that have acquired the files go on reading them, the others look up the new segment.
func (o *output) place(l *Log, old []*segment, end int64, swap string) error {
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	names, err := l.files.fs.List(l.dir)
	if err != nil {
		return ioErr("list", l.dir, err)
	}
	if err := l.execute(replaceSteps(names, o.base, end)); err != nil {
		return err
	}
	fsys := l.files.fs
	for _, r := range [][2]string{{swap, logExt}, {o.tmp(l, indexExt), indexExt}, {o.tmp(l, timeExt), timeExt}} {
		if err := fsys.Rename(r[0], l.file(fileName(o.base, r[1]))); err != nil {
			return ioErr("rename", r[0], err)
		}
	}
	if err := syncDir(fsys, l.dir); err != nil {
		return err
	}
	s := l.newSegment(o.base, o.size)
	s.end, s.exactTimes, s.txns.list = end, true, o.aborted
	s.setSynced(o.indexer, s.size)
	s.summary, s.summed = o.summary(end), true
	at := l.indexOf(old) // as before, because flushMu is held
	l.mu.Lock()
	l.segs = slices.Concat(l.segs[:at], []*segment{s}, l.segs[at+len(old):])
	l.bytes += s.size
	for _, replaced := range old {
		l.bytes -= replaced.size
		replaced.gone = true
	}
	l.kept.drop(o.base, end)
	l.pointCurrent = false
	l.mu.Unlock()
	l.cursors.clear()
	for _, replaced := range old {
		replaced.forget()
	}
	return nil
}

// indexOf returns the index at which the log has the segments of run, one after the other, -1 if it
// no longer has them.
func (l *Log) indexOf(run []*segment) int {
	segs := l.segments()
	at := slices.Index(segs, run[0])
	if at < 0 || at+len(run) > len(segs) || !slices.Equal(segs[at:at+len(run)], run) {
		return -1
	}
	return at
}
