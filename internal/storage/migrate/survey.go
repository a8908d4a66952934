package migrate

import (
	"cmp"
	"fmt"

	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment/files"
	"github.com/chronik-go/chronik/internal/storage/segment/index"
	"github.com/chronik-go/chronik/internal/storage/segment/manifest"
)

// survey builds the first segment index of an older release's file.
//
// The older releases served the rest of a corrupt file, and a partition's only replica must not
// lose that by an upgrade. So bytes that fail become a block of their own, which never passes its
// check:
//
//  1. A batch must have its CRC and its known leader epoch, and continue the offsets.
//  2. After a fault, the survey goes on with the next such batch whose successor confirms its
//     offsets.
//  3. If the row's checksum differs, nothing proves that the other batches are this partition's.
//     Then the whole file is corrupt, unless a fault explains the checksum and there is no other
//     replica.
//  4. In that case any gap of a compacted file may be a changed offset. The file is read again, and
//     gaps count as faults.
type survey struct {
	log  *manifest.Manifest
	row  manifest.Row
	w    *window
	path string
	// lenient says that batches count although the checksum differs: see step 3.
	lenient bool
	pass
}

// pass is the state of one reading of the file.
type pass struct {
	Result
	corrupt  bool   // there is a corrupt block, perhaps below the log start
	holes    int64  // gaps are allowed below this offset
	pos      int64  // the read position; after corruption it is ahead of the index's end
	sum      uint64 // total of record.Sum over the headers, including those of corrupt batches
	disorder bool   // an intact batch had a lower offset than its predecessor's end
	dataEnd  int64  // the offset after the failed batch, if that is certainly no marker
}

// Result is the outcome of a survey.
type Result struct {
	index.Builder
	First   int64          // see manifest.Row
	Batches int64          // number of intact batches from the log start on
	Faults  []Fault        // the corrupt blocks from the log start on
	Blind   manifest.Range // from the first to the last block that may have held an abort marker
}

// Fault is a range of unreadable offsets.
type Fault struct {
	manifest.Range
	Cause *files.DamageError
}

// Survey reads the file of an unindexed row, and changes nothing. alone says that the partition has no other replica.
// progress gets the number of bytes read since its last call. Errors are *files.IOError and those of progress.
func (p *Plan) Survey(row manifest.Row, alone bool, progress func(bytes int64) error) (*Result, error) {
	d := p.dir
	name := logName(row.Base)
	s := &survey{log: p.Manifest, row: row, path: d.file(name)}

	var err error
	d.withFile(name, func(w *window) { err = s.run(w, alone, progress) })
	if lost := s.w == nil; lost {
		err = s.run(&window{size: -1}, alone, progress)
	}
	return &s.Result, cmp.Or(d.err, err)
}

// run surveys the file of w, whose size is -1 if it is lost. It ends early if w or progress fails.
func (s *survey) run(w *window, alone bool, progress func(bytes int64) error) error {
	s.w = w
	if s.row.Unindexed.Summed {
		s.lenient = alone && (w.size <= s.row.End.Pos || s.row.Shared)
		w.size = min(w.size, s.row.End.Pos)
	}

	s.begin(s.log.Cleaning.Holes)
	for done := false; !done && w.err == nil; {
		done = !s.advance() && s.finish()
		if w.read == 0 && !done {
			continue
		}
		if err := progress(w.read); err != nil {
			return err
		}
		w.read = 0
	}
	return nil
}

// begin starts a pass at the file's first byte. It allows gaps below the offset holes.
func (s *survey) begin(holes int64) {
	b := index.Builder{Geometry: s.log.Geometry, State: index.Empty(s.row.ID, s.row.Base)}
	s.pass = pass{Result: Result{Builder: b, First: record.NoTimestamp}, holes: holes}
}

// Step reads about maxBytes, and returns how many bytes it has read. The last step has a result.
// Errors are those of the file that do not indicate corruption, and end the survey.
func (s *survey) Step(maxBytes int64) (read int64, result *Result, err error) {
	before := s.w.read
	for s.w.err == nil && s.w.read-before <= maxBytes {
		more := s.advance()
		if more || s.w.err != nil {
			continue
		}

		done := s.finish()
		if done {
			result = &s.Result
			break
		}
	}
	return s.w.read - before, result, s.w.err
}

// advance indexes the next batch, or skips corrupt bytes. It returns false at the segment's end.
func (s *survey) advance() bool {
	if s.pos >= s.w.size || s.End.Offset >= s.row.End.Offset {
		return false
	}

	h, batch := s.batchAt(s.pos)
	switch {
	case batch != nil:
		s.addIntact(h, batch)
	case s.pos >= s.row.End.Pos: // Only a restored file has further batches, so there is no search beyond the row's end.
		return false
	case s.pos == s.End.Pos: // The corruption begins here.
		s.stepOver()
	default: // The search for the next batch continues.
		s.pos++
	}
	return true
}

// addIntact indexes the batch at s.pos, after a corrupt block for the bytes that were skipped before it.
func (s *survey) addIntact(h record.Header, batch []byte) {
	if s.pos > s.End.Pos {
		s.addCorrupt(h.BaseOffset)
	} else if s.pos == 0 {
		s.First = index.HeaderTime(h)
	}

	newest, _ := index.Newest(h, batch, s.row.WrongTimes) // A later lookup or compaction pass reports unreadable records.
	s.Add(h, batch, newest)
	s.pos = s.End.Pos
	s.sum += record.Sum(h)
	if h.LastOffset() >= s.log.Start {
		s.Batches++
	}
}

// batchAt returns the batch at pos if it can be the next intact one, or nil.
func (s *survey) batchAt(pos int64) (h record.Header, batch []byte) {
	h, ok := s.w.header(pos)
	if !ok || h.BaseOffset < s.End.Offset || h.LastOffset() >= s.row.End.Offset {
		return h, nil
	}
	if want := epochOf(s.log.Epochs, h); want >= 0 && h.LeaderEpoch != want && h.LeaderEpoch != -1 {
		return h, nil
	}
	if !s.plausibleOffset(pos, h) {
		return h, nil
	}
	return h, s.w.batch(pos, h)
}

// plausibleOffset reports whether the batch at pos may have the base offset in its header, which its CRC does not cover.
func (s *survey) plausibleOffset(pos int64, h record.Header) bool {
	if afterCorruption := pos > s.End.Pos; afterCorruption {
		return h.BaseOffset > s.End.Offset && (h.BaseOffset <= s.holes || s.confirmed(pos, h))
	}
	if s.mayFollow(h.BaseOffset) {
		return true
	}

	// A repair may have left out the batches below the log start.
	return pos == 0 && h.BaseOffset <= s.log.Start && s.confirmed(pos, h)
}

// mayFollow reports whether the next batch may begin at offset without implying that batches were lost.
func (s *survey) mayFollow(offset int64) bool {
	if offset == s.End.Offset {
		return true
	}

	u := s.row.Unindexed
	gapAvoidsLoss := offset <= u.LostFrom || s.End.Offset >= u.LostTo
	return offset <= s.holes && gapAvoidsLoss
}

// confirmed reports whether the batch at pos ends where the next batch or segment begins.
func (s *survey) confirmed(pos int64, h record.Header) bool {
	const offsetBytes = 8 // A batch begins with its base offset.
	nextBase := s.w.at(pos+int64(h.Size()), offsetBytes)
	end := h.LastOffset() + 1
	return end == s.row.End.Offset || (nextBase != nil && int64(be.Uint64(nextBase)) == end)
}

// maxMarker is above the size of every transaction marker.
const maxMarker = 256

// stepOver skips the batch that has failed verification. If the length in its header leads to an intact batch, stepOver
// skips that length, so that the records are not searched for batches. Otherwise it skips one byte.
func (s *survey) stepOver() {
	h, ok := s.w.header(s.pos)
	if !ok {
		s.pos++
		return
	}
	if !s.disorder && h.BaseOffset < s.End.Offset {
		s.disorder = s.w.batch(s.pos, h) != nil
	}

	batchEnd := s.pos + int64(h.Size())
	_, next := s.batchAt(batchEnd)
	lengthFits := batchEnd == s.row.End.Pos || (batchEnd < s.row.End.Pos && next != nil)
	if !lengthFits {
		s.pos++
		return
	}

	s.pos = batchEnd
	s.sum += record.Sum(h)

	noMarker := !h.IsControl() && (h.ProducerID == -1 || h.Size() > maxMarker)
	if noMarker && s.mayFollow(h.BaseOffset) {
		s.dataEnd = h.LastOffset() + 1
	}
}

// addCorrupt adds a corrupt block that ends at s.pos and at an offset. It gets the latest time that its
// records can have had, so that neither lookups nor retention pass over it.
func (s *survey) addCorrupt(offset int64) {
	newest := s.row.End.Time
	if offset <= s.log.Start {
		newest = record.NoTimestamp
	} else if newest == manifest.UnknownTime {
		newest = s.row.Written + index.PlausibleSpread
	}

	s.corrupt = true
	if from := max(s.End.Offset, s.log.Start); from < offset {
		cause := &files.DamageError{File: s.path, Offset: s.End.Pos, Reason: "file is missing"}
		if s.w.size >= 0 {
			cause.Reason = fmt.Sprintf("batches are wrong or missing at offset %d", s.End.Offset)
		}
		s.Faults = append(s.Faults, Fault{Range: manifest.Range{From: from, To: offset}, Cause: cause})
	}

	if offset != s.dataEnd {
		if s.Blind.To == 0 {
			s.Blind.From = s.End.Offset
		}
		s.Blind.To = offset
	}
	s.AddDamaged(s.pos, offset, newest)
}

// finish ends a pass. It returns false if another one follows.
func (s *survey) finish() bool {
	want := s.row.End
	u := s.row.Unindexed

	// Offsets that are missing at the end are lost, unless compaction explains the gap.
	bytesLost := s.pos > s.End.Pos || s.w.size < want.Pos
	lostEnd := s.End.Offset < want.Offset && (bytesLost || !s.mayFollow(want.Offset))

	// Without a summary the row may include a lost file, of which its indexes know nothing.
	lostFile := lostEnd && !u.Summed && s.pos == s.End.Pos
	if lostFile {
		s.row.End.Time = manifest.UnknownTime
	}
	if lostEnd {
		s.addCorrupt(want.Offset)
	}

	sumDiffers := u.Summed && s.sum != want.Sum
	excused := s.corrupt && s.lenient
	switch {
	case sumDiffers && !excused: // Step 3: the whole file becomes one corrupt block.
		s.begin(0)
		s.pos = want.Pos
		s.addCorrupt(want.Offset)
	case (sumDiffers || s.disorder) && s.holes > s.row.Base: // Step 4: the next pass allows no gaps.
		s.begin(0)
		return false
	}

	// The corrupt blocks hide no abort marker if the segment has none, or if all of them were found.
	allAbortsFound := s.Aborts == s.row.Aborts && !lostFile
	if !u.MayAbort || allAbortsFound {
		s.Blind = manifest.Range{}
	}

	s.End.Offset = want.Offset
	s.Close()
	return true
}
