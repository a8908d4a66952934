package segment

import (
	"time"

	"github.com/chronik-go/chronik/internal/base/iosched"
	"github.com/chronik-go/chronik/internal/storage/extent"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment/files"
	"github.com/chronik-go/chronik/internal/storage/segment/index"
	"github.com/chronik-go/chronik/internal/storage/segment/manifest"
)

// The write-ahead log writes the batches of a busy partition to an extent (package extent). Once
// the first of them is committed, the log links that file as its next segment. Uncommitted batches
// may follow the segment's end in the file, where no reader looks. If the next batches are not the
// next ones of the extent, the segment takes the file over. If the write-ahead log does not allow
// that yet, the segment ends, and a later flush truncates the file (segment.own).

// Append adds committed batches, whose CRCs the caller has checked. They must continue the log,
// with gaps only below the offset given to AllowHoles. Otherwise Append returns a *SequenceError
// and writes nothing. Readers see the batches at once, and Append keeps no reference to them. Small ones may
// stay in memory for now (tail.go).
//
// at is their location in an extent, or zero. doubtful says that their leader may not have compared
// the timestamps in the headers with the records.
//
// If the disk is full, some of the batches may have been added: append those from State.End on
// again. A *files.DamageError says that the directory is lost.
func (l *Log) Append(batches []byte, at extent.Location, doubtful bool) error {
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	a := appender{log: l, at: at, doubtful: doubtful}
	return a.run(batches, noGap)
}

// AppendFetched is like Append, for batches copied from another replica. That replica has no further batches below the
// offset end, so the log end offset is at least end afterwards. The first batch of an empty log may begin below the log
// start. AppendFetched fails if it would leave too little disk space for committed batches
// (files.Cache.SetCapacityCheck).
func (l *Log) AppendFetched(batches []byte, end int64) error {
	if err := l.env.Files.CheckCapacity(l.dir, int64(len(batches)), false); err != nil {
		return err
	}
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	a := appender{log: l, doubtful: true, fetched: true}
	return a.run(batches, end)
}

// AllowHoles prepares the log for batches from a compacted log, by raising Holes and Horizon (see
// manifest.Cleaning).
//
// Such batches never go into a segment that stays active across a restart. After a crash another
// replica might supply different batches, and two different pages would then be valid at the same
// position of the segment index.
func (l *Log) AllowHoles(holes, horizon int64) {
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()

	c := &l.head.Cleaning
	if end := l.endLocked(); c.Holes <= end && end < holes {
		active(l.segs).close(l.head.Geometry)
	}
	c.Holes = max(c.Holes, holes)
	c.Horizon = max(c.Horizon, horizon)
}

// appender is the state of one append. Log.appendMu is held.
type appender struct {
	log      *Log
	at       extent.Location // where the write-ahead log has put the batches, or zero
	doubtful bool            // the timestamps in the headers may be wrong
	fetched  bool            // the batches were copied from another replica

	cfg  Config
	now  time.Time
	next int64    // the next offset to append, and so the base offset of a new segment
	seg  *segment // receives the next batches if they fit; nil if they need a new segment
}

// noGap is the end offset to pass if the log ends with the last appended batch.
const noGap = 0

// run appends batches. If they stop before the offset end, it advances the log end offset to end, leaving a gap.
func (a *appender) run(batches []byte, end int64) error {
	l := a.log

	// Find the segment to continue. A corrupt one gets no more batches.
	var shared *extent.File // the segment's file, if the write-ahead log may still write to it
	l.mu.RLock()
	err := l.writableLocked()
	holes := l.head.Cleaning.Holes
	empty := len(l.segs)+len(l.retired) == 0
	a.cfg = l.cfg
	a.next = l.endLocked()
	if s := active(l.segs); s != nil && s.damage == nil {
		a.seg = s
		shared = s.extent
	}
	l.mu.RUnlock()
	if err != nil {
		return err
	}
	if a.seg != nil && a.seg.resumed {
		intact := a.seg.verifyOpenBlock(l)
		if !intact {
			a.seg = nil
		}
	}

	// Check all offsets before anything is written.
	want := sequence{floor: a.next, next: a.next, end: end, holes: holes}
	if empty && a.fetched {
		want.floor = 0
	}
	a.next, err = checkSequence(batches, record.CheckHeader, want)
	if err != nil {
		return err
	}
	a.now = l.env.Clock.Now()

	// Batches in an extent need no second write if that file is the segment.
	if len(batches) > 0 && a.at.File != nil {
		inPlace := a.useExtent(shared)
		if inPlace {
			a.noteInPlace(len(batches))
			a.publish(batches, noGap)
			return nil
		}
	}

	if shared != nil {
		a.leaveExtent(shared)
	}
	return a.writeAll(batches, end)
}

// useExtent reports whether the batches lie at the end of the segment's file already. Either they continue the extent
// shared, which may be nil, or they begin another one, which it links as the next segment.
func (a *appender) useExtent(shared *extent.File) bool {
	if shared == a.at.File && a.seg.row.End.Pos == a.at.Off {
		return true
	}
	if a.at.Off != 0 {
		return false
	}
	return a.link()
}

// noteInPlace records whether the next bytes of the segment, which the write-ahead log has written, need verifying.
func (a *appender) noteInPlace(size int) {
	s := a.seg
	if a.at.Cached() {
		s.checked.addWritten(s.row.End.Pos, s.row.End.Pos+int64(size), a.now)
	} else {
		s.checked.forget() // After direct I/O the last pages are read back from the disk.
	}
}

// leaveExtent takes the segment's file over from the write-ahead log, or else arranges for a new segment.
func (a *appender) leaveExtent(shared *extent.File) {
	owned := shared.TakeOver(a.seg.row.End.Pos)
	if owned {
		a.seg.unshare(a.log)
	} else {
		a.seg = nil
	}
}

// writeAll writes and publishes the batches, one segment at a time. For end see run.
func (a *appender) writeAll(batches []byte, end int64) error {
	for len(batches) > 0 || a.next < end {
		n, err := a.write(batches)
		if err != nil {
			return a.log.fail(err)
		}

		if n < len(batches) {
			a.publish(batches[:n], noGap)
		} else {
			a.publish(batches, end)
		}
		batches = batches[n:]
	}
	return nil
}

// verifyOpenBlock reads the open block that an earlier process has left, and returns false if it is corrupt, so that no
// new batch joins it. Log.appendMu is held. The block's boundaries are in memory, so no segment index is rebuilt.
func (s *segment) verifyOpenBlock(l *Log) bool {
	s.resumed = false
	r := view{log: l, segs: []*segment{s}}.reader(s.row.Base)
	r.class = iosched.Commit

	r.at = r.index.Tail.From
	if finished := r.index.Tail.Blocks; len(finished) > 0 {
		r.at = finished[len(finished)-1]
	}
	if r.at.Pos == r.index.End.Pos {
		return true
	}

	_, err := r.read(nil, oneBlock, r.index.End.Offset)
	return files.DamageOf(err) == nil
}

// sequence describes which offsets a run of batches must cover.
type sequence struct {
	floor, next int64 // the first batch holds next, and does not begin below floor
	end         int64 // the batches reach this offset
	holes       int64 // offsets below it may be missing
}

// checkSequence calls check for each batch, and verifies that the offsets satisfy want. It returns the first offset that
// they cover, which is want.next at most.
func checkSequence(batches []byte, check func([]byte) (record.Header, error), want sequence) (first int64, err error) {
	first = want.next
	err = record.Each(batches, func(_ record.Header, b []byte) error {
		h, err := check(b)
		if err != nil {
			return err
		}

		overlaps := h.BaseOffset < want.floor || h.LastOffset() < want.next
		leavesGap := h.BaseOffset > max(want.next, want.holes)
		if overlaps || leavesGap {
			return &SequenceError{Got: h.BaseOffset, Want: want.next}
		}

		first = min(first, h.BaseOffset)
		want.next = h.LastOffset() + 1
		want.floor = want.next
		return nil
	})
	if err == nil && want.end > max(want.next, want.holes) {
		err = &SequenceError{Got: want.end, Want: want.next}
	}
	return first, err
}

// link makes the extent the next segment. It returns false if the file can't have another name:
// some file systems have no links, and the two directories may be on different ones.
func (a *appender) link() bool {
	l := a.log
	s, err := unusedSegment(l, a.next, false)
	if err == nil {
		err = a.at.File.Link(s.log.Path())
	}
	if err != nil {
		if !l.linkWarned {
			l.linkWarned = true
			l.env.Logger.Warn("records are written twice, because their file can't be hard-linked",
				"file", a.at.File.Name(), "name", l.dir, "error", err)
		}
		return false
	}

	s.extent = a.at.File
	a.seg = s
	return true
}

// write keeps or writes as many batches as belong into one segment, and returns their size.
func (a *appender) write(batches []byte) (n int, err error) {
	s := a.seg
	if s == nil {
		return a.writeNewSegment(batches)
	}
	n = a.fits(batches)
	if mustRoll := n == 0 && len(batches) > 0; mustRoll {
		return a.writeNewSegment(batches)
	}

	if a.keep(batches[:n]) {
		return n, nil
	}

	err = s.writeTail(a.log)
	if err == nil {
		err = s.writeFile(a.log, false, batches[:n], s.row.End.Pos)
	}

	corrupt := s.hasFile() && a.log.flag(s, err)
	if corrupt {
		return a.writeNewSegment(batches) // The next flush rescues the tail.
	}
	return n, err
}

// keep adds batches to the segment's tail, and returns false if they must be written instead. Fetched batches always must,
// because the write-ahead log lacks them.
func (a *appender) keep(batches []byte) bool { return !a.fetched && a.seg.keep(a.log, batches) }

// writeNewSegment is write for batches that begin a segment.
func (a *appender) writeNewSegment(batches []byte) (n int, err error) {
	a.seg, err = unusedSegment(a.log, a.next, false)
	if err != nil {
		return 0, err
	}

	n = a.fits(batches)
	if a.keep(batches[:n]) {
		return n, nil
	}

	err = a.seg.writeFile(a.log, true, batches[:n], 0)
	if err != nil {
		_ = a.seg.remove() // If this fails, the next startup removes it.
	}
	return n, err
}

// publish makes batches visible to readers once they are in the segment's file or tail, and advances the log end offset
// to at least end. A new segment joins the log only here, so a failed write leaves no empty one.
func (a *appender) publish(batches []byte, end int64) {
	l := a.log
	s := a.seg

	// A copy of the index is extended without Log.mu, because doubtful batches may have to be decompressed.
	builder := index.Builder{Geometry: l.head.Geometry, State: s.row.State}
	firstTime := s.row.First
	epochs := make(manifest.Epochs, 0, 2)
	for h, batch := range batchesOf(batches) {
		if builder.End.Pos == 0 {
			firstTime = index.HeaderTime(h)
		}
		newest, err := index.Newest(h, batch, a.doubtful)
		l.noteOpaque(h, err)
		builder.Add(h, batch, newest)
		epochs = epochs.Note(h.LeaderEpoch, h.BaseOffset)
	}
	builder.End.Offset = max(builder.End.Offset, end)
	a.next = builder.End.Offset

	l.mu.Lock()
	defer l.mu.Unlock()

	if last := active(l.segs); last != s {
		last.close(l.head.Geometry)
		l.segs = append(l.segs, s)
		l.newNames = true
	}

	s.adopt(&builder)
	s.row.First = firstTime
	s.row.Written = a.now.UnixMilli()
	s.dirty = true
	s.appended = a.now

	for _, e := range epochs {
		l.head.Epochs = l.head.Epochs.Note(e.Epoch, max(e.Start, l.head.Start))
		if l.appended != nil {
			l.appended = l.appended.Note(e.Epoch, e.Start)
		}
	}
}
