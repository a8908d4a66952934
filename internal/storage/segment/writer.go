package segment

import (
	"fmt"
	"slices"

	"github.com/chronik-go/chronik/internal/base/iosched"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment/files"
	"github.com/chronik-go/chronik/internal/storage/segment/index"
)

// writer writes segments that are to replace others. Their files have unused names, and a restart
// ignores them until a manifest lists them. The flush that returns this manifest stores their segment
// indexes, and syncs their names.
type writer struct {
	log             *Log
	class           iosched.Class
	canWait         bool          // see files.Cache.SetCapacityCheck
	capacityChecked bool          // the caller has checked the space
	segs            []*segment    // the last one is being written
	builder         index.Builder // of that segment
	buf             []byte        // its last batches, which are not in the file yet
	written         int64         // bytes in all files
}

// begin starts a new segment at the offset base. The previous segment must have ended.
func (w *writer) begin(base int64) error {
	s, err := unusedSegment(w.log, base, true)
	if err != nil {
		return err
	}

	w.segs = append(w.segs, s)
	w.builder = index.Builder{Geometry: w.log.head.Geometry, State: s.row.State}

	err = s.log.Write(true, nil, 0) // This creates the empty file.
	return lostOutput(err)
}

// lostOutput converts a corruption error to ErrReplaced, because the loss of an unfinished file is not corruption of
// the log. It returns other errors unchanged.
func lostOutput(err error) error {
	if files.DamageOf(err) != nil {
		return fmt.Errorf("%w: %v", ErrReplaced, err)
	}
	return err
}

func (w *writer) last() *segment { return w.segs[len(w.segs)-1] }

// add adds an intact batch. newest is the largest timestamp of its records.
func (w *writer) add(h record.Header, batch []byte, newest int64) error {
	if w.builder.End.Pos == 0 {
		w.last().row.First = index.HeaderTime(h)
	}
	w.builder.Add(h, batch, newest)

	w.buf = append(w.buf, batch...)
	if len(w.buf) < chunkBytes {
		return nil
	}
	return w.spill()
}

// copy writes one segment with the offsets [base, end), from intact batches.
func (w *writer) copy(batches []byte, base, end int64) error {
	if err := w.begin(base); err != nil {
		return err
	}

	for h, b := range batchesOf(batches) {
		newest, _ := index.Newest(h, b, true) // A later lookup or compaction pass reports unreadable records.
		if err := w.add(h, b, newest); err != nil {
			return err
		}
	}
	return w.end(end)
}

// spill writes buf to the file, and writes these bytes back to the disk at once. Otherwise the write-ahead log would
// have to wait behind the sync of a whole segment.
func (w *writer) spill() error {
	s := w.last()
	size := int64(len(w.buf))
	pos := w.builder.End.Pos - size

	if !w.capacityChecked {
		if err := w.log.env.Files.CheckCapacity(w.log.dir, size, w.canWait); err != nil {
			return lostOutput(err)
		}
	}

	// The length is checked first, because a write past the end would hide that the file was truncated.
	if _, err := statLog(s, pos); err != nil {
		return lostOutput(err)
	}
	if err := s.log.Write(false, w.buf, pos); err != nil {
		return lostOutput(err)
	}

	s.writeBack(w.log, w.class, pos, pos+size)
	s.writtenBack = pos + size
	w.buf = w.buf[:0]
	w.written += size
	return nil
}

// end ends the segment at an offset, and syncs it. After a failed sync the log has failed.
func (w *writer) end(offset int64) error {
	if err := w.spill(); err != nil {
		return err
	}

	s := w.last()
	w.builder.End.Offset = offset
	s.adopt(&w.builder)
	s.close(w.builder.Geometry)

	err := w.log.env.IO.Do(w.class, 0, s.log.Sync)
	return lostOutput(w.log.fail(err))
}

// installLocked replaces the segments in old by the new segments, which must all have ended. The leading segments of
// old may have fallen below the log start meanwhile. If any other old segment has left the log, it returns ErrReplaced.
func (w *writer) installLocked(old []*segment) error {
	l := w.log
	if err := l.writableLocked(); err != nil {
		return err
	}

	old = old[segmentAt(old, l.head.Start):]
	retired := func(s *segment) bool { return s.omittedBy != 0 }
	if len(old) == 0 || slices.ContainsFunc(old, retired) {
		return ErrReplaced
	}

	// A new segment is as old as the segment that had its last offset.
	for _, s := range w.segs {
		source := old[segmentAt(old, s.row.End.Offset-1)]
		s.row.Written = source.row.Written
		s.appended = source.appended
	}

	first := slices.Index(l.segs, old[0])
	l.replaceLocked(first, first+len(old), w.segs)
	l.trimLocked()
	w.segs = nil
	return nil
}

// drop deletes the files that were not installed.
func (w *writer) drop() {
	for _, s := range w.segs {
		_ = s.remove() // If this fails, the next startup removes the file.
	}
	w.segs = nil
	w.buf = w.buf[:0]
}
