package segment

import (
	"cmp"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math"
	"path/filepath"
	"slices"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

// summaryFile has a summary of each sealed segment, which states the segment's expected contents.
// Below CleanPoint.Holes compaction leaves gaps, so without summaries a lost file or a changed
// offset would look like the work of compaction.
//
// The file begins with summaryMagic, and grows by an entry when a segment is sealed. An
// entry replaces all earlier ones with overlapping offsets. One entry belongs to no segment: it
// repeats CleanPoint.Holes (holesSummary). If cleaner-checkpoint is lost, the gaps of a compacted
// log would look like damage without it. docs/internals/segment-format.md describes the fields.
const (
	summaryFile  = "segment-summaries"
	summaryMagic = "CSUM\x00\x01\x00\x2c" // version 1, entries of 44 bytes
	summarySize  = 44
	maxSummaries = 1 << 30 // bytes of the file

	// staleSummaries in Log.summaries says that the next flush must write the whole file.
	staleSummaries = -2
)

// summary describes the contents of a sealed segment.
type summary struct {
	base, end int64 // offsets: the next segment begins at end
	bytes     int64
	tally
}

// blame takes a loss at the end of the segment. It names the next file instead if the segment's
// file is complete.
func (x summary) blame(lost Lost) Lost {
	if lost.Offset == x.bytes && lost.From <= x.end && x.end < lost.To {
		lost.File = filepath.Join(filepath.Dir(lost.File), fileName(x.end, logExt))
		lost.Offset, lost.Reason = 0, "file is missing"
	}
	return lost
}

// hidesCut reports whether a file of size bytes, whose batches end at the offset next, was cut
// although it reaches the segment's end. Below holes a raised offset may pass for a gap. Without a
// sum, the summary may overstate the size.
func (x summary) hidesCut(size, next, holes int64) bool {
	return size < x.bytes && next >= x.end && x.base < holes && x.batches >= 0
}

// tally counts the batches of a segment.
type tally struct {
	batches int64 // -1: neither the number nor the sum is known
	sum     uint64
}

var untallied = tally{batches: -1}

// holesSummary returns the entry that says below which offset batches may be missing.
func holesSummary(holes int64) summary {
	return summary{base: math.MaxInt64, end: math.MaxInt64, bytes: holes, tally: untallied}
}

func (t *tally) add(h record.Header) {
	t.batches++
	t.sum += record.Sum(h)
}

func (x summary) append(b []byte) []byte {
	be, at := binary.BigEndian, len(b)
	b = be.AppendUint64(be.AppendUint64(b, uint64(x.base)), uint64(x.end))
	b = be.AppendUint64(be.AppendUint64(b, uint64(x.bytes)), uint64(x.batches))
	b = be.AppendUint64(b, x.sum)
	return be.AppendUint32(b, crc32.Checksum(b[at:], castagnoli))
}

func decodeSummary(b []byte) (x summary, ok bool) {
	be := binary.BigEndian
	x = summary{base: int64(be.Uint64(b)), end: int64(be.Uint64(b[8:])), bytes: int64(be.Uint64(b[16:]))}
	x.batches, x.sum = int64(be.Uint64(b[24:])), be.Uint64(b[32:])
	ok = be.Uint32(b[40:]) == crc32.Checksum(b[:40], castagnoli) && x.base >= 0 && x.end >= x.base && x.bytes >= 0 && x.batches >= -1
	return x, ok
}

// summaries is the content of summaryFile.
type summaries struct {
	list    []summary // the valid entries, ascending by offset
	holes   int64     // as in CleanPoint
	entries int       // in the file, -1 if it must be rewritten
}

// readSummaries reads the file, and leaves out entries that can't be read. Their segments are
// treated like those of an older release, which wrote no summaries.
func readSummaries(fsys vfs.FS, name string) (s summaries, err error) {
	b, err := readFile(fsys, name, maxSummaries)
	switch {
	case damageOf(err) != nil:
		return summaries{entries: -1}, nil
	case err != nil:
		return s, err
	case len(b) < len(summaryMagic) || string(b[:len(summaryMagic)]) != summaryMagic:
		return summaries{entries: -1}, nil
	}
	b = b[len(summaryMagic):]
	s.entries = len(b) / summarySize
	bad := len(b)%summarySize != 0
	for ; len(b) >= summarySize; b = b[summarySize:] {
		x, ok := decodeSummary(b)
		if !ok {
			bad = true
			continue
		}
		s.put(x)
	}
	if bad {
		s.entries = -1
	}
	return s, nil
}

// put adds a summary, and removes all others that it overlaps.
func (s *summaries) put(x summary) {
	if x.base == math.MaxInt64 {
		s.holes = x.bytes
		return
	}
	i := s.search(x.base)
	if i > 0 && s.list[i-1].end > x.base {
		i--
	}
	j := i
	for j < len(s.list) && (s.list[j].base < x.end || s.list[j].base == x.base) {
		j++
	}
	s.list = slices.Replace(s.list, i, j, x)
}

// search returns the index of the first summary that begins at or above an offset.
func (s *summaries) search(offset int64) int {
	i, _ := slices.BinarySearchFunc(s.list, offset, func(y summary, base int64) int { return cmp.Compare(y.base, base) })
	return i
}

// of returns the summary of the segment that begins at base.
func (s *summaries) of(base int64) (summary, bool) {
	if x, ok := s.firstFrom(base); ok && x.base == base {
		return x, true
	}
	return summary{}, false
}

// around returns the summary that begins below an offset and ends above it.
func (s *summaries) around(offset int64) (x summary, ok bool) {
	i := s.search(offset)
	if i == 0 || s.list[i-1].end <= offset {
		return x, false
	}
	return s.list[i-1], true
}

// endsIn reports whether a summary ends above from, and not above to.
func (s *summaries) endsIn(from, to int64) bool {
	return slices.ContainsFunc(s.list, func(x summary) bool { return from < x.end && x.end <= to })
}

// firstFrom returns the first summary that begins at or above an offset.
func (s *summaries) firstFrom(offset int64) (x summary, ok bool) {
	i := s.search(offset)
	if i == len(s.list) {
		return x, false
	}
	return s.list[i], true
}

// unsummedLocked returns the sealed segments that have no summary on disk.
func (l *Log) unsummedLocked() (segs []*segment) {
	for i, s := range l.segs {
		if i+1 < len(l.segs) && !s.summed {
			segs = append(segs, s)
		}
	}
	return segs
}

// summaryLocked returns a sealed segment's summary.
func (s *segment) summaryLocked() summary {
	x := summary{base: s.base, end: s.end, bytes: max(s.size, s.wholeSize), tally: untallied}
	if s.indexer.bytes == x.bytes { // all of its batches were counted
		x.tally = s.indexer.tally
	}
	return x
}

// writeSummaries writes the missing summaries of sealed segments, durably. The files of these
// segments are durable already. The caller holds flushMu.
func (l *Log) writeSummaries() error {
	l.mu.RLock()
	segs := l.unsummedLocked()
	list := make([]summary, len(segs))
	for i, s := range segs {
		list[i] = l.kept.fit(s)
	}
	l.mu.RUnlock()
	if len(list) == 0 && l.summaries != staleSummaries {
		return nil
	}
	if err := l.addSummaries(list...); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, s := range segs {
		s.summary, s.summed = list[i], true
	}
	return nil
}

// forgetSummaries makes the summaries of the segments from base on invalid, durably. Their entries
// leave the file, or they would count again after damage to the later entries. One entry without a
// sum takes their place. The caller holds flushMu.
func (l *Log) forgetSummaries(base int64) error {
	x := summary{base: base, end: math.MaxInt64, tally: untallied}
	l.mu.Lock()
	for _, s := range l.segs {
		s.summed = s.summed && s.base < base
	}
	l.kept.drop(base, x.end)
	l.mu.Unlock()
	all, err := readSummaries(l.files.fs, l.file(summaryFile))
	if err != nil {
		return err
	}
	if l.summaries > 0 && all.entries < 0 { // damaged since the start
		l.summaries = staleSummaries
	}
	if l.summaries > 0 {
		all.put(x)
		if err := all.write(l); !DiskFull(err) { // one more entry may still fit
			return err
		}
	}
	return l.addSummaries(x)
}

// cutSummaries makes the summaries of s and of all later segments invalid, because the log is about
// to be cut at offset, in s. They would contradict the segments that are written there next. If s
// has lost its end, it gets a new summary at once: among gaps nothing else will show that loss. The
// caller holds flushMu.
func (l *Log) cutSummaries(s *segment, offset int64) error {
	base := s.base
	if s.size < s.wholeSize {
		l.mu.Lock()
		s.end = offset
		x := l.kept.fit(s)
		s.summary, s.summed, base = x, true, x.end
		l.mu.Unlock()
		if err := l.addSummaries(x); err != nil {
			return err
		}
	}
	found, err := readSummaries(l.files.fs, l.file(summaryFile))
	if err != nil || !slices.ContainsFunc(found.list, func(x summary) bool { return x.end > offset }) {
		return err
	}
	if x := s.summary; s.summed && x.batches >= 0 && x.end == offset {
		base = offset // a power cut has undone the same cut, and x describes the part that stays
	}
	for _, x := range l.kept {
		if x.end <= offset {
			base = max(base, x.end)
		}
	}
	if err := l.syncBeforeCut(); err != nil { // the recovery point may have the only other sum of s
		return err
	}
	return l.forgetSummaries(base)
}

// addSummaries adds entries to the file, durably. It writes the whole file if there is none, or if
// most of its entries no longer count. The caller holds flushMu.
func (l *Log) addSummaries(list ...summary) error {
	l.mu.RLock()
	most := 2*(len(l.segs)+len(l.kept)) + 64
	l.mu.RUnlock()
	name := l.file(summaryFile)
	if l.summaries > 0 && l.summaries+len(list) <= most {
		b := make([]byte, 0, len(list)*summarySize)
		for _, x := range list {
			b = x.append(b)
		}
		err := appendSynced(l.files.fs, name, b, int64(len(summaryMagic)+l.summaries*summarySize))
		if err == nil {
			l.summaries += len(list)
		}
		if !errors.Is(err, errNotExist) {
			return err
		}
	}
	all := knownSummaries(l)
	for _, x := range list {
		all.put(x)
	}
	return all.write(l)
}

// knownSummaries returns the summaries that the log has in memory.
func knownSummaries(l *Log) summaries {
	l.mu.RLock()
	defer l.mu.RUnlock()
	all := summaries{list: slices.Clone(l.kept), holes: l.cleaned.Holes}
	for _, s := range l.segs {
		if s.summed {
			all.put(s.summary)
		}
	}
	return all
}

func (s *summaries) encode() []byte {
	b := []byte(summaryMagic)
	for _, x := range s.list {
		b = x.append(b)
	}
	if s.holes > 0 {
		b = holesSummary(s.holes).append(b)
	}
	return b
}

// write replaces the log's file by one with these entries, durably. The caller holds flushMu.
func (s *summaries) write(l *Log) error {
	b := s.encode()
	if err := replaceFile(l.files.fs, l.file(summaryFile), b); err != nil {
		return err
	}
	l.summaries = (len(b) - len(summaryMagic)) / summarySize
	return syncDir(l.files.fs, l.dir)
}

// writeOrRemove is write, but removes the file if no segment has an entry.
func (s *summaries) writeOrRemove(l *Log) error {
	if len(s.list) == 0 {
		return l.removeFile(summaryFile)
	}
	return s.write(l)
}

// appendSynced writes b at the end of a file, which has size bytes.
func appendSynced(fsys vfs.FS, name string, b []byte, size int64) error {
	f, err := fsys.OpenReadWrite(name)
	if err != nil {
		return ioErr("open", name, err)
	}
	if _, err = f.WriteAt(b, size); err != nil {
		err = ioErr("write", name, err)
	} else if err = f.SyncData(); err != nil {
		err = syncErr(name, err)
	}
	if cerr := f.Close(); err == nil {
		err = ioErr("close", name, cerr)
	}
	return err
}

// checkSummaries compares the flushed segments with their summaries. Batches that a summary has and
// the segment lacks are noted as lost.
func (r *recovery) checkSummaries() error {
	l := r.l
	first := r.durable
	if len(l.segs) > 0 {
		first = min(first, l.segs[0].base)
	}
	r.frontSummed = r.sumLostFront(r.logStart, first)
	l.frontLost = len(l.segs) > 0 && r.logStart >= 0 && r.summaries.endsIn(r.logStart, l.segs[0].base)
	if len(l.segs) < 2 {
		return nil // none is sealed
	}
	found := &r.summaries
	l.summaries = found.entries
	flushed := r.durable
	if r.hasPoint() {
		flushed = max(flushed, r.point.base) // a power cut may leave an older point
	}
	for _, s := range l.segs[:len(l.segs)-1] {
		x, ok := found.of(s.base)
		var err error
		switch {
		case !ok:
			if outer, within := found.around(s.base); within && outer.bytes > 0 && s.end <= flushed {
				r.overlong = append(r.overlong, s) // it was restored, and the mark may be gone
			}
			err = r.checkNextSummary(s, min(s.end, flushed))
		case x.end > s.end:
			// The entry is that of a cut. If it has a sum, the next file was restored since.
			if s.end <= flushed && x.batches >= 0 {
				r.overlong = append(r.overlong, s)
			}
			// Or a start found the file short, began the next one (reachDurable), and was killed.
			if s.end <= r.durable && s.size < x.bytes {
				_, err = r.checkSummary(s, x, s.end)
			}
		case s.end <= flushed:
			s.summary = x
			s.summed, err = r.checkSummary(s, x, s.end)
		case x.end <= flushed && s.size <= x.bytes: // the next file is missing
			_, err = r.checkSummary(s, x, flushed)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// checkSummary notes the batches below the offset to that are lost according to the segment's
// summary x. counts is false if x describes a file that this one has replaced.
func (r *recovery) checkSummary(s *segment, x summary, to int64) (counts bool, err error) {
	l := r.l
	missing := Lost{From: x.end, To: to, File: l.file(fileName(x.end, logExt)), Reason: "file is missing"}
	if s.size < x.bytes {
		at, err := l.batchFile(s, s.size, s.end).lenient().splitAt(s.end)
		if x.end <= to && x.hidesCut(s.size, at.next, l.cleaned.Holes) {
			at = split{next: s.base} // no offset in the file can be trusted
		}
		if err != nil || at.next >= to {
			return false, err
		}
		missing = Lost{From: at.next, To: to, File: s.log.Path(), Offset: at.pos, Reason: missingAtEnd}
		if at.next < r.durable { // CutTail may replace the summary: see noteShort
			s.wholeSize = s.size + 1
		}
	}
	if s.size > x.bytes && x.batches >= 0 {
		from, err := summedEnd(s, x)
		switch {
		case err != nil || from >= x.end:
		case s.base >= l.cleaned.Holes: // the file had lost its end before it got its first summary
			if s.outgrown = x.bytes == 0; from > s.base {
				s.outgrown, err = continuesAt(s, x.bytes, from)
			}
		default:
			if s.outgrown, err = untrimmed(l.batchFile(s, s.size, x.end).lenient(), x, r.logStart); !s.outgrown {
				missing.From, missing.File, missing.Reason = from, s.log.Path(), "file is longer than compaction has left it"
			}
		}
		if err != nil {
			return false, err
		}
	}
	if missing.From < missing.To && missing.To > r.logStart {
		r.noteLost(missing)
	}
	return !s.outgrown || x.end < to, nil
}

// checkNextSummary is checkSummary for a segment without a summary. A file is lost if its summary
// begins behind the segment's last batch.
func (r *recovery) checkNextSummary(s *segment, to int64) error {
	x, ok := r.summaries.firstFrom(s.base)
	if !ok || x.end > to || to <= r.logStart {
		return nil
	}
	at, err := r.l.batchFile(s, s.size, -1).lenient().splitAt(x.base)
	if err == nil && at.from == s.size {
		r.noteLost(Lost{From: x.base, To: to, File: r.l.file(fileName(x.base, logExt)), Reason: "file is missing"})
	}
	return err
}

// dropStaleSummaries has the next flush rewrite summaryFile if an entry describes the active or a
// later segment. A power cut has undone that segment's end, and it may now grow beyond the entry.
// The same holds if a crash came between the two writes of setCleanPoint, and after sumLostFront.
// An entry that the recovery point has not passed may never have been synced.
func (r *recovery) dropStaleSummaries() {
	active, list := r.l.activeLocked(), r.summaries.list
	undone := active != nil && len(list) > 0 && list[len(list)-1].end > active.base
	unsynced := len(list) > 0 && list[len(list)-1].end > r.point.base
	if undone || unsynced || r.frontSummed || r.cleanState == fileUsable && r.summaries.holes != r.cleaned.Holes {
		r.l.summaries = staleSummaries
	}
}

// summedEnd returns the offset behind the batches that the summary x describes, if the file begins
// with them, and the segment's base if it does not. Other batches may come from a backup that is
// older than the last compaction: deleted records would be back, and joined segments missing.
func summedEnd(s *segment, x summary) (int64, error) {
	end, read := s.base, tally{}
	whole, err := eachHeader(s, 0, x.bytes, func(b []byte, _ int64) bool {
		h, _ := record.ParseHeader(b)
		read.add(h)
		end = h.LastOffset() + 1
		return true
	})
	if !whole || read != x.tally || end < s.base { // no sum covers a batch's number of offsets
		end = s.base
	}
	if damageOf(err) != nil {
		err = nil
	}
	return end, err
}

// continuesAt reports whether a batch with the base offset next begins at pos. That confirms the
// previous batch's number of offsets, which no sum covers.
func continuesAt(s *segment, pos, next int64) (bool, error) {
	h, err := headerAt(&s.log, pos)
	if damageOf(err) != nil {
		return false, nil
	}
	return err == nil && h.BaseOffset == next, err
}

// untrimmed reports whether a file has the batches that the summary x describes, and in front of
// them only batches below the log start. A repair leaves those out, and an earlier backup has them.
func untrimmed(f *batchFile, x summary, start int64) (bool, error) {
	own, err := f.splitAt(x.end)
	pos := own.pos - x.bytes
	if err != nil || pos <= 0 {
		return false, err
	}
	if kept, err := f.splitAt(start); err != nil || kept.from < pos {
		return false, err
	}
	var read tally
	var buf []byte
	for pos < own.pos {
		var h record.Header
		if h, _, buf, err = f.batch(pos, -1, buf); damageOf(err) != nil {
			return false, nil
		} else if err != nil {
			return false, err
		}
		read.add(h)
		pos += int64(h.Size())
	}
	return read == x.tally, nil
}

// knownLocked returns the expected tally of a segment, untallied if it is not known.
func (s *segment) knownLocked() tally {
	switch x := s.summary; {
	case s.summed && x.bytes != s.size && x.batches >= 0:
		return untallied // checkSummaries reports missing bytes
	case s.summed && x.batches >= 0:
		return x.tally
	}
	return s.summaryLocked().tally
}

// counted compares read, the tally of a segment that had size bytes when it was read, with the
// expected one. wrong says that they differ, and due that a summary has to be written.
func (l *Log) counted(s *segment, size int64, read tally) (wrong, due bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if s.gone || s.size != size || s.summed && s.summary.bytes > size {
		return false, false
	}
	if known := s.knownLocked(); known.batches >= 0 && known != read {
		return true, false
	}
	if s.summed && (s.summary.batches >= 0 || s.summary.end != s.end) {
		return false, false
	}
	s.indexer.bytes, s.indexer.tally, s.summed = size, read, false
	return false, l.activeLocked() != s
}

// headerChanged is the reason of damage for which no batch can be named.
const headerChanged = "the header of a batch has changed"
