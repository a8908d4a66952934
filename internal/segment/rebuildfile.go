package segment

import (
	"errors"
	"math"
	"slices"
	"syscall"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

// How rebuilt files replace the old ones. A crash at any moment leaves either the old segments or
// the new ones, never some of both: after a repair with records of another replica, a mixture could
// lack tombstones (CleanPoint.Horizon).
//
//  1. Each file is written to <base>.log.tmp and synced. After a crash before step 3, the next
//     start removes them.
//  2. The data that describe the old segments are changed or removed, durably: the clean point, the
//     leader epochs, the recovery point. nextSummaryFile is written.
//  3. The first file is renamed, durably: to <base>-<end>.swap if it is the only one, like that of
//     a compaction, else to <base>-<end>.repaired. From now on the new files count, with their
//     summaries. The steps that follow are those of the next start (Plan).

// rebuilt is one of the files that a Rebuild writes.
type rebuilt struct {
	base    int64
	tmp     string   // path
	f       vfs.File // nil once the file is complete and synced
	size    int64
	aborted []AbortedTxn
	tally
}

// takes reports whether the file may hold the batch h behind more bytes that are to be written to
// it.
func (x *rebuilt) takes(h record.Header, more int, limit int64) bool {
	size := x.size + int64(more)
	return (size == 0 || size+int64(h.Size()) <= limit) && len(x.aborted) < maxAborted && h.LastOffset()-x.base <= math.MaxInt32
}

// begin makes the last file durable and begins another.
func (r *Rebuild) begin(base int64) error {
	if err := r.seal(); err != nil {
		return err
	}
	x := &rebuilt{base: base, tmp: r.log.file(fileName(base, logExt) + tmpExt)}
	var err error
	if x.f, err = r.log.files.fs.Create(x.tmp); err != nil {
		return ioErr("create", x.tmp, err)
	}
	r.files = append(r.files, x)
	return nil
}

// seal makes the last file durable.
func (r *Rebuild) seal() error {
	if len(r.files) == 0 {
		return nil
	}
	x := r.files[len(r.files)-1]
	if x.f == nil {
		return nil
	}
	if err := x.f.Sync(); err != nil {
		return r.log.fail(syncErr(x.tmp, err))
	}
	err := x.f.Close()
	x.f = nil
	return ioErr("close", x.tmp, err)
}

// write writes the first batches of b, as many as fit into one file, and returns how many bytes
// they have.
func (r *Rebuild) write(b []byte) (n int, err error) {
	h, _ := record.ParseHeader(b) // checked before
	if len(r.files) == 0 {
		if err := r.begin(r.base); err != nil {
			return 0, err
		}
	}
	if !r.files[len(r.files)-1].takes(h, 0, r.limit) {
		if err := r.begin(h.BaseOffset); err != nil {
			return 0, err
		}
	}
	x := r.files[len(r.files)-1]
	for n == 0 || n < len(b) && x.takes(h, n, r.limit) {
		if t, ok := r.log.abortedBy(h, b[n:n+h.Size()]); ok {
			x.aborted = append(x.aborted, t)
		}
		x.add(h)
		n += h.Size()
		h, _ = record.ParseHeader(b[n:])
	}
	if err := r.log.files.HasRoom(r.log.dir, int64(n), false); err != nil {
		return 0, err
	}
	if err := checkOutput(r.log, x.tmp, x.size); err != nil {
		return 0, err
	}
	if err := writeAhead(x.f, b[:n], x.size); err != nil {
		return 0, ioErr("write", x.tmp, err)
	}
	x.size += int64(n)
	return n, nil
}

// Abort removes the files. After Commit it does nothing.
func (r *Rebuild) Abort() {
	if r.counts {
		return // the next start puts them in their place if Commit could not
	}
	for _, x := range r.files {
		if x.f != nil {
			_ = x.f.Close()
		}
		_ = r.log.files.fs.Remove(x.tmp) // the next start removes files that can't be removed here
	}
	r.files = nil
}

// Commit replaces the old segments by the new files, durably and all at once. Errors are
// ErrReplaced, *IOError, ErrClosed, and *SequenceError if the range is not complete.
func (r *Rebuild) Commit() error {
	defer r.Abort()
	if !r.Full() {
		return &SequenceError{Got: r.end, Want: r.next}
	}
	if len(r.files) == 0 { // compaction has removed everything
		if err := r.begin(r.base); err != nil {
			return err
		}
	}
	if err := r.seal(); err != nil {
		return err
	}
	if err := r.confirmAgain(); err != nil {
		return err
	}
	changedNext := r.mendNext()
	l := r.log
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	if err := l.usable(); err != nil {
		return err
	}
	at := 0
	if len(r.old) > 0 {
		at = l.indexOf(r.old)
	} else if segs := l.segments(); len(segs) == 0 || segs[0].base != r.end {
		at = -1
	}
	if at < 0 {
		return ErrReplaced
	}
	known, changed := r.epochsWith(at, changedNext)
	if r.overtaken() {
		return ErrReplaced
	}
	if err := checkOutputs(l, r.files); err != nil {
		return err
	}
	if err := r.describe(changed); err != nil {
		return err
	}
	for _, s := range r.old { // their readers must not find the new files under the old names
		release, err := l.hold([]*segment{s})
		if err == nil {
			defer release()
		} else if !errors.Is(err, errNotExist) {
			return err
		}
	}
	if err := r.install(); err != nil {
		return err
	}
	r.swap(at, known, changed)
	if err := l.fail(l.writeSummaries()); !DiskFull(err) { // else the next flush writes them
		return err
	}
	return nil
}

// overtaken reports whether the log start has passed the whole range. The log has then forgotten
// the leader epochs behind the range, and the result of epochsWith may be wrong.
func (r *Rebuild) overtaken() bool {
	r.log.mu.RLock()
	defer r.log.mu.RUnlock()
	return r.log.trimmed >= r.end
}

// mendNext mends the first batch behind the new files if its leader epoch is not the known one. No
// CRC covers that epoch, and epochsWith believes it. If the segment's headers have changed and
// can't be mended, or the batch can't be read, it returns the segment.
func (r *Rebuild) mendNext() (changed *segment) {
	l := r.log
	l.mu.RLock()
	segs, known := l.segs, l.epochs
	l.mu.RUnlock()
	after := firstEpoch(l, segs[segmentAt(segs, r.end):])
	if after.epoch < 0 && after.start >= r.end {
		return segs[segmentAt(segs, after.start)] // the next read may succeed
	}
	if known.check(record.Header{BaseOffset: after.start, LeaderEpoch: after.epoch}) == nil {
		return nil
	}
	s := segs[segmentAt(segs, after.start)]
	found, _ := l.mend(s) // a failed write makes the log unusable
	l.mu.RLock()
	defer l.mu.RUnlock()
	if found == mendUnsure && s.knownLocked().batches >= 0 {
		return s
	}
	return nil
}

// epochsWith returns the log's leader epochs as they are with the new files in the place of the
// segments from index at on, and whether that changes them. changedNext is mendNext's result.
func (r *Rebuild) epochsWith(at int, changedNext *segment) (e epochs, changed bool) {
	after := firstEpoch(r.log, r.log.segments()[at+len(r.old):])
	if changedNext != nil {
		after = epochStart{-1, changedNext.base}
	}
	r.log.mu.RLock()
	defer r.log.mu.RUnlock()
	return r.log.epochs.replace(r.base, r.next, r.starts, r.last, after)
}

// describe makes the small files true for the old segments and for the new ones. epochs says that
// the leader epochs differ: their file is removed until the next flush, and a start without it
// reads them from the batches.
func (r *Rebuild) describe(epochs bool) error {
	l := r.log
	r.noteAborts()
	if l.pointSynced < r.end { // an older recovery point may name a byte of an old file
		if err := l.flush(true); err != nil {
			return l.fail(err)
		}
	}
	if err := l.syncPointBeyond(r.end); err != nil {
		return err
	}
	c := l.CleanPoint()
	c.Holes, c.Horizon = max(c.Holes, r.holes), r.Horizon()
	c.Clean = min(c.Clean, r.base) // batches from another replica may not be as clean
	c.passed = min(c.passed, r.base)
	if err := l.setCleanPoint(c); err != nil {
		return l.fail(err)
	}
	if !epochs {
		return nil
	}
	l.mu.Lock()
	l.epochsDirty = true
	l.mu.Unlock()
	return l.fail(l.removeFile(epochFile))
}

// noteAborts lowers Log.abortsFrom to the first abort marker in the new files, which the old ones
// may lack. The recovery point must then be written and synced, because a start does not read these
// files. The caller holds flushMu.
func (r *Rebuild) noteAborts() {
	l := r.log
	i := slices.IndexFunc(r.files, func(x *rebuilt) bool { return len(x.aborted) > 0 })
	if i < 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if first := r.files[i].aborted[0].Last; l.abortsFrom < 0 || first < l.abortsFrom {
		l.abortsFrom = first
	}
	l.pointSynced = -1
}

func checkOutputs(l *Log, files []*rebuilt) error {
	for _, x := range files {
		if err := checkOutput(l, x.tmp, x.size); err != nil {
			return err
		}
	}
	return nil
}

// install puts the new files in the place of the old ones. After an error the old ones are still
// there, or the log has failed.
func (r *Rebuild) install() error {
	l, counts := r.log, swapName(r.base, r.end)
	if len(r.files) > 1 {
		counts = repairedName(r.base, r.end)
		if err := r.removeStrays(); err != nil {
			return err
		}
	}
	next, err := stageSummaries(l, r.summaries()...)
	if err != nil {
		return l.fail(err)
	}
	defer next.drop()
	if err := syncDir(l.files.fs, l.dir); err != nil {
		return l.fail(err)
	}
	if err := checkOutputs(l, r.files[1:]); err != nil { // the rename notices only the loss of the first
		return err
	}
	err = l.files.fs.Rename(r.files[0].tmp, l.file(counts))
	if errors.Is(err, syscall.ENOSPC) {
		return ioErr("rename", l.file(counts), err)
	}
	r.counts = true // perhaps also after another error
	if err == nil {
		err = syncDir(l.files.fs, l.dir)
	}
	if err == nil {
		err = next.install()
	}
	if err == nil {
		var names []string
		if names, err = l.files.fs.List(l.dir); err == nil {
			err = l.execute(planReplacements(l.dir, names))
		}
	}
	if err != nil {
		return l.fail(syncErr(l.file(counts), err)) // final after any error: the files no longer agree with the log in memory
	}
	return nil
}

// summaries returns those of the new files.
func (r *Rebuild) summaries() []summary {
	list := make([]summary, len(r.files))
	for i, x := range r.files {
		if list[i] = (summary{base: x.base, end: r.end, bytes: x.size, tally: x.tally}); i > 0 {
			list[i-1].end = x.base
		}
	}
	return list
}

// removeStrays removes files that an earlier rebuild could not remove, because they would count
// together with the new ones.
func (r *Rebuild) removeStrays() error {
	names, err := r.log.files.fs.List(r.log.dir)
	if err != nil {
		return ioErr("list", r.log.dir, err)
	}
	for _, name := range names {
		base, ext, ok := parseName(name)
		if !ok || ext != logExt+tmpExt || slices.ContainsFunc(r.files, func(x *rebuilt) bool { return x.base == base }) {
			continue
		}
		if err := r.log.removeFile(name); err != nil {
			return err
		}
	}
	return nil
}

// swap replaces the old segments, the first of which has the index at, in the log.
func (r *Rebuild) swap(at int, known epochs, changed bool) {
	l := r.log
	segs, sums := make([]*segment, len(r.files)), r.summaries()
	for i, x := range r.files {
		s := l.newSegment(x.base, x.size) // its indexes are built when they are first needed
		s.end, s.txns.list = sums[i].end, x.aborted
		s.summary, s.summed = sums[i], true
		s.indexer.bytes, s.indexer.tally = x.size, x.tally
		segs[i] = s
	}
	r.files = nil
	l.mu.Lock()
	for _, s := range segs {
		l.bytes += s.size
	}
	for _, s := range r.old {
		l.bytes -= s.size
		s.gone = true
	}
	l.segs = slices.Concat(l.segs[:at], segs, l.segs[at+len(r.old):])
	l.kept.drop(r.base, r.end)
	if r.front {
		l.start = min(l.start, max(r.base, r.from, l.trimmed))
	}
	l.pointCurrent = false
	l.replaced++
	if changed {
		l.epochs = known
		for _, s := range l.segs {
			s.checked.forget() // their batches were compared with the epochs known before
		}
	}
	l.mu.Unlock()
	l.cursors.clear()
	for _, s := range r.old {
		s.forget()
	}
}

// firstEpoch returns the leader epoch of the first batch in segs, and that batch's offset. The
// epoch is -1 if there is no batch. So it is if that batch can't be read, and the offset is then
// its segment's base.
func firstEpoch(l *Log, segs []*segment) epochStart {
	for _, s := range segs {
		l.mu.RLock()
		size, end := s.size, s.end
		l.mu.RUnlock()
		if size > 0 {
			// A damaged header may name any epoch, and all later batches would seem to be damaged.
			f := &batchFile{name: s.log.Path(), r: &s.log, base: s.base, size: size, end: end}
			if h, _, _, err := f.batch(0, -1, nil); err == nil {
				return epochStart{h.LeaderEpoch, h.BaseOffset}
			}
			return epochStart{-1, s.base}
		}
	}
	return epochStart{epoch: -1}
}
