package segment

import (
	"errors"
	"path/filepath"
	"slices"

	"github.com/chronik-go/chronik/internal/record"
)

// fileCheck reads one segment's file for VerifyDir.
type fileCheck struct {
	*dirCheck
	report  *FileReport
	next    int64 // offset of the next batch
	index   *offlineIndex
	read    tally
	atPoint tally // read as it was at the recovery point's position; untallied before that

	outgrown   bool // as in segment
	disordered bool // two batches below the recovery point's position claim the same offsets
}

// errTorn ends the scan of a file.
var errTorn = errors.New("torn")

// file reads one segment and completes its report.
func (c *dirCheck) file(r *FileReport) error {
	f := &fileCheck{dirCheck: c, report: r, next: r.Base, atPoint: untallied, index: &offlineIndex{fs: c.fs, dir: c.dir, base: r.Base, none: r.Swap}}
	err := ScanFile(c.fs, r.File, r.End, c.holes, c.flushed, c.epoch, func(h record.Header, b []byte, pos int64, bad *DamageError) error {
		if bad != nil && f.overlaps() {
			f.note("%s goes on behind its last offset: the next start cuts it at byte %d", r.File, pos)
			return errTorn
		}
		if bad != nil {
			f.noteDisorder(pos, b != nil)
			return f.damage(pos, bad)
		}
		f.batch(h, b, pos)
		return nil
	})
	if err != nil && !errors.Is(err, errTorn) {
		return err
	}
	f.end()
	if len(r.Lost) == 0 && r.Torn < 0 && !f.outgrown && r.End >= 0 && r.End <= c.flushed { // a start rebuilds the indexes of unflushed segments
		if r.Index = f.index.finishTxns(); r.Index != nil {
			r.WrongTxnIndex = filepath.Join(c.dir, fileName(r.Base, txnExt))
		} else {
			r.Index = f.index.finish()
		}
	}
	return nil
}

// overlaps reports whether the sound batches have reached the segment's end, and the file goes on
// with later ones or with a torn tail, as a restored file may (see AdoptRestored).
func (f *fileCheck) overlaps() bool {
	r, p := f.report, f.point
	// After CutTail the file may end in a gap. Then the recovery point tells where.
	atCut := p.base == r.Base && p.pos == r.Bytes && p.offset == r.End && r.End == f.flushed
	if f.next != r.End && !atCut || r.End > f.flushed {
		return false
	}
	h, ok := f.header(r.File, r.Bytes)
	if x, summed := f.summaries.of(r.Base); summed && x.batches >= 0 && x.end > r.End { // the next file may be a stray one
		first, _ := f.header(filepath.Join(f.dir, fileName(r.End, logExt)), 0)
		return ok && first == h
	}
	if !ok {
		return r.End < f.flushed // otherwise the log ends here
	}
	return h.BaseOffset >= r.End
}

// header returns the batch header at a file's byte pos, if there is a valid one.
func (f *fileCheck) header(name string, pos int64) (h record.Header, ok bool) {
	file, err := f.fs.Open(name)
	if err != nil {
		return h, false
	}
	defer func() { _ = file.Close() }() // read only
	var b [record.BatchOverhead]byte
	n, _ := file.ReadAt(b[:], pos)
	h, err = record.CheckHeader(b[:n])
	return h, err == nil
}

// noteDisorder sets disordered for the refused batch at pos. raised says that ScanFile has refused
// it because it overlaps the next one.
func (f *fileCheck) noteDisorder(pos int64, raised bool) {
	h, ok := f.header(f.report.File, pos)
	lowered := ok && pos > 0 && pos == f.report.Bytes && h.BaseOffset < f.next
	f.disordered = f.disordered || pos < f.point.pos && (raised || lowered)
}

// damage notes a damaged place. If nothing there is known to have been on disk, a power cut has
// torn the file, and the scan ends.
func (f *fileCheck) damage(pos int64, bad *DamageError) error {
	if f.next >= f.flushed && !badPage(bad.Err) {
		f.report.Torn = pos
		return errTorn
	}
	f.report.Lost = append(f.report.Lost, Lost{From: f.next, To: -1, File: f.report.File, Offset: bad.Offset, Reason: reason(bad)})
	return nil
}

// batch takes a sound batch. It ends the range that is lost, if it comes behind damage.
func (f *fileCheck) batch(h record.Header, b []byte, pos int64) {
	r := f.report
	f.endLost(h.BaseOffset)
	if r.Batches == 0 {
		r.From = h.BaseOffset
	}
	r.Batches++
	f.read.add(h)
	if r.Bytes = pos + int64(h.Size()); r.Bytes == f.point.pos {
		f.atPoint = f.read
	}
	f.next = h.LastOffset() + 1
	r.To = f.next
	if h.BaseOffset >= f.savedBelow && f.next > f.out.Start { // see recovery.noteEpoch
		f.epochs, _ = f.epochs.note(h.LeaderEpoch, h.BaseOffset)
	}
	f.index.batch(h, b, pos)
}

// endLost ends the ranges of all damaged places since the last sound batch at an offset.
func (f *fileCheck) endLost(to int64) {
	lost := f.report.Lost
	for i := len(lost) - 1; i >= 0 && lost[i].To < 0; i-- {
		lost[i].To = to
	}
}

// end finds out whether batches are missing at the file's end.
func (f *fileCheck) end() {
	r, last := f.report, f.report.End < 0
	if n := len(r.Lost); n > 0 && r.Lost[n-1].To < 0 { // no sound batch follows the damage
		to := r.End
		if last {
			to = max(f.flushed, f.next+1)
			r.To = to
		}
		f.endLost(to)
		return
	}
	if r.Torn >= 0 || f.hiddenCut() {
		return
	}
	if last {
		if f.next < f.flushed {
			if !f.endsInGap() {
				f.lost(f.flushed, "the file ends here, and more had been flushed")
			}
			r.To = f.flushed
		} else if !f.lostBehind() {
			f.comparePoint(f.next)
		}
		return
	}
	switch gapAfter(f.next, r.End, f.flushed, f.holes) {
	case gapTorn:
		r.Torn = r.Bytes
		f.lostBehind()
	case gapLost:
		f.lost(r.End, missingAtEnd)
		if x, ok := f.summaries.of(r.Base); ok {
			last := &r.Lost[len(r.Lost)-1]
			*last = x.blame(*last)
		}
	default:
		f.compareSummary()
		if !slices.ContainsFunc(r.Lost, func(x Lost) bool { return x.To > f.out.Start }) {
			f.comparePoint(r.End)
		}
	}
}

// hiddenCut reports the whole file as lost if a raised offset hides its cut.
func (f *fileCheck) hiddenCut() bool {
	r, to := f.report, f.flushed
	if r.End >= 0 {
		to = min(r.End, f.summedBelow)
	}
	x, ok := f.summaries.of(r.Base)
	cut := ok && x.end <= to && x.hidesCut(r.Bytes, f.next, f.holes)
	if cut {
		r.Lost, r.To = append(r.Lost, Lost{From: r.Base, To: to, File: r.File, Reason: missingAtEnd}), to
	}
	return cut
}

// endsInGap reports whether the file's summary proves that it lacks no batch below the offset
// flushed. Then a lost file behind it had none either, as in recovery.noteShort. A start has no
// such proof if it removes the file first (recovery.startAbove).
func (f *fileCheck) endsInGap() bool {
	x, ok := f.summaries.of(f.report.Base)
	whole := ok && x.bytes == f.report.Bytes && x.tally == f.read
	return whole && f.next >= f.out.Start && x.end >= f.flushed && mayFollow(x.end, f.next, f.holes)
}

// lostBehind is for the file in which the log seems to end. It reports the next file as missing if
// this one was sealed below the offset flushed: only a changed offset lets it reach that far.
func (f *fileCheck) lostBehind() bool {
	x, ok := f.summaries.of(f.report.Base)
	lost := ok && x.batches >= 0 && x.bytes == f.report.Bytes && x.end < f.flushed
	if lost {
		f.fileMissing(x.end, f.flushed)
	}
	return lost
}

// comparePoint compares the file with the recovery point, if the point names it. The file ends at
// the offset end.
func (f *fileCheck) comparePoint(end int64) {
	r, p := f.report, f.point
	switch {
	case p.base != r.Base:
	case r.Bytes < p.pos && f.next < end: // compaction does not shorten this file
		f.lost(end, missingAtEnd)
	case p.batches < 0 && r.Base < f.holes && f.disordered, // see mendFlushed
		f.atPoint.batches >= 0 && p.batches >= 0 && p.tally != f.atPoint && (len(r.Lost) == 0 || f.headersRefute(p.tally, p.pos)):
		r.Lost = append(r.Lost, Lost{From: r.Base, To: end, File: r.File, Reason: headerChanged})
	}
}

// compareSummary compares the file with its summary, to tell lost batches from those that
// compaction has removed.
func (f *fileCheck) compareSummary() {
	r := f.report
	x, ok := f.summaries.of(r.Base)
	switch {
	case !ok:
		to := min(r.End, f.summedBelow)
		if next, ok := f.summaries.firstFrom(r.Base); ok && next.end <= to && f.next <= next.base {
			f.fileMissing(next.base, to)
		}
	case x.end > min(r.End, f.summedBelow):
	case r.End > f.summedBelow: // the next file is missing
		if r.Bytes < x.bytes && f.next < f.summedBelow {
			f.lost(f.summedBelow, missingAtEnd)
		} else if r.Bytes == x.bytes && x.end < f.summedBelow {
			f.fileMissing(x.end, f.summedBelow)
		}
	case r.Bytes < x.bytes && f.next == r.End:
		f.note("%s has the summary of a file that it has replaced: the scrubber makes a new one", r.File)
	case r.Bytes < x.bytes:
		f.lost(r.End, missingAtEnd)
	case r.Bytes > x.bytes && x.end == r.End && (r.Base >= f.holes && f.beginsWith(x) || f.isUntrimmed(x)):
		f.note("%s was restored: the next start makes its summary and indexes again", r.File)
		f.outgrown = true
	case x.batches >= 0 && x.tally != f.read && (len(r.Lost) == 0 || f.headersRefute(x.tally, r.Bytes)):
		r.Lost = append(r.Lost, Lost{From: r.Base, To: r.End, File: r.File, Reason: headerChanged})
	case x.end < r.End:
		f.fileMissing(x.end, r.End)
	}
}

// isUntrimmed applies untrimmed to the file.
func (f *fileCheck) isUntrimmed(x summary) bool {
	r := f.report
	file, err := f.fs.Open(r.File)
	if err != nil {
		return false
	}
	defer func() { _ = file.Close() }() // read only
	b := &batchFile{name: r.File, r: file, base: r.Base, size: r.Bytes, end: x.end, holes: f.holes}
	ok, _ := untrimmed(b.lenient(), x, f.out.Start) // false after an error
	return ok
}

// headersRefute reports whether the headers below byte end of a file with damaged batches have
// another sum than want. It includes the headers of these batches, as Log.mend does.
func (f *fileCheck) headersRefute(want tally, end int64) bool {
	read := f.headers(end)
	return read != untallied && read != want // damage that hides the sum is reported already
}

// beginsWith reports whether the file may begin with the batches that the summary x describes.
func (f *fileCheck) beginsWith(x summary) bool { return x.batches < 0 || f.headers(x.bytes) == x.tally }

// headers counts the headers below byte end of the file. It returns untallied unless they lead
// there.
func (f *fileCheck) headers(end int64) (read tally) {
	file, err := f.fs.Open(f.report.File)
	if err != nil {
		return untallied
	}
	defer func() { _ = file.Close() }() // read only
	var b [record.BatchOverhead]byte
	for pos := int64(0); pos < end; {
		n, _ := file.ReadAt(b[:], pos)
		h, err := record.ParseHeader(b[:n])
		if pos += int64(h.Size()); err != nil || h.Size() < len(b) || pos > end {
			return untallied
		}
		read.add(h)
	}
	return read
}

// fileMissing reports that the offsets [base, to) are lost with the file that began at base.
func (f *fileCheck) fileMissing(base, to int64) {
	r := f.report
	r.Lost = append(r.Lost, Lost{From: base, To: to, File: filepath.Join(f.dir, fileName(base, logExt)), Reason: "file is missing"})
}

// lost reports that all offsets from the last batch of the file up to the offset to are missing.
func (f *fileCheck) lost(to int64, why string) {
	r := f.report
	r.Lost = append(r.Lost, Lost{From: f.next, To: to, File: r.File, Offset: r.Bytes, Reason: why})
}
