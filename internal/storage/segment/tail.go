package segment

import (
	"cmp"
	"slices"

	"github.com/chronik-go/chronik/internal/base/iosched"
	"github.com/chronik-go/chronik/internal/base/probe"
	"github.com/chronik-go/chronik/internal/storage/segment/buffer"
	"github.com/chronik-go/chronik/internal/storage/segment/files"
	"github.com/chronik-go/chronik/internal/storage/segment/index"
)

// Small appends stay in memory, in the segment's tail (package buffer), until Writeback or Flush writes them in one piece.
// A file that grows makes the file system journal its inode, which thousands of partitions must not do for every record.
//
// Readers see a tail like the rest of its segment. A crash loses no record with it, because Flush writes and syncs the
// tails before it returns a manifest. So the write-ahead log has all of their batches above the checkpoint.

var (
	probeTailWritten = probe.New("buffered batches were written to their segment")
	probeTailWaits   = probe.New("buffered batches stayed in memory, because the disk was full")
	probeRescued     = probe.New("buffered batches got a new segment, because their own was corrupt")
)

// keep adds batches to the segment's tail, and returns false if they must be written instead. Log.appendMu is held.
func (s *segment) keep(l *Log, batches []byte) bool {
	if l.env.Buffer == nil {
		return false
	}

	if !s.buffered() {
		s.beforeTail.Store(new(s.row.State))
	}
	return s.tail.Append(l.env.Buffer, batches, s.row.End.Pos)
}

// buffered reports whether the segment's last bytes are not in its file.
func (s *segment) buffered() bool { return s.tail.Start() != buffer.NoTail }

// hasFile is false while all of the segment is in its tail.
func (s *segment) hasFile() bool { return s.tail.Start() > 0 }

// readFull fills b from a position, out of the file and the tail.
func (s *segment) readFull(b []byte, pos int64) error {
	inFile := s.tail.Read(b, pos)
	if inFile == 0 {
		return nil
	}
	return s.log.ReadFull(b[:inFile], pos)
}

// ReadAt implements io.ReaderAt, for bytes that have been appended.
func (s *segment) ReadAt(b []byte, pos int64) (int, error) {
	inFile := s.tail.Read(b, pos)
	if inFile == 0 {
		return len(b), nil
	}

	n, err := s.log.ReadAt(b[:inFile], pos)
	if n < inFile {
		return n, err
	}
	return len(b), nil
}

// writeTail writes the batches of the segment's tail to its file, which it creates if they are the first. After an error
// they stay in the tail.
func (s *segment) writeTail(l *Log) error {
	l.tailMu.Lock()
	defer l.tailMu.Unlock()

	l.mu.RLock()
	state := s.row.State
	l.mu.RUnlock()

	from := s.tail.Start()
	size := int(state.End.Pos - from)
	if from >= state.End.Pos {
		return nil
	}

	buf := scratch.Get().(*[]byte)
	defer scratch.Put(buf)
	*buf = slices.Grow((*buf)[:0], size)[:size]
	s.tail.Read(*buf, from)

	err := s.writeFile(l, from == 0, *buf, from)
	if files.DiskFull(err) {
		probeTailWaits.Reached()
	}
	if err != nil {
		return err
	}
	probeTailWritten.Reached()

	s.beforeTail.Store(&state)
	s.tail.Written(state.End.Pos)
	return nil
}

// writeFile writes batches at the end of the segment's file. create makes that file first.
func (s *segment) writeFile(l *Log, create bool, batches []byte, pos int64) error {
	err := s.log.Write(create, batches, pos)
	switch {
	case err == nil:
		s.checked.addWritten(pos, pos+int64(len(batches)), l.env.Clock.Now())
		return nil
	case files.DiskFull(err) && !create:
		truncateErr := s.log.Truncate(pos) // Kafka's tools would fail on a partial batch.
		return cmp.Or(truncateErr, err)
	}
	return badTail(&s.log, pos, err)
}

// rescueTail is for a corrupt file that takes no more bytes. It replaces the segment by one that ends with the file, and
// a new one with the batches of the tail. So these stay readable even if no other replica has them. Log.flushMu is held.
func (s *segment) rescueTail(l *Log) error {
	probeRescued.Reached()

	// From here on the tail does not change.
	l.appendMu.Lock()
	l.mu.Lock()
	if !s.row.Closed {
		s.close(l.head.Geometry)
	}
	row := s.row
	l.mu.Unlock()
	l.appendMu.Unlock()

	l.tailMu.Lock()
	defer l.tailMu.Unlock()
	if !s.buffered() {
		return nil
	}

	inFile := *s.beforeTail.Load()
	batches := make([]byte, row.End.Pos-inFile.End.Pos)
	s.tail.Read(batches, inFile.End.Pos)

	out := writer{log: l, class: iosched.Flush, capacityChecked: true}
	defer out.drop()
	if err := out.copy(batches, inFile.End.Offset, row.End.Offset); err != nil {
		return err
	}

	_ = s.log.Sync() // The segment is flagged, so a failure loses nothing that is relied on.
	if l.splitAtTail(s, inFile, out.last()) {
		out.segs = nil
		s.forget()
		l.cursors.drop(s)
	}
	return nil
}

// splitAtTail puts two segments in the place of s: its file up to the state inFile, and next. It returns false if s has
// left the log. The readers of s keep their snapshots, so s itself does not shrink.
func (l *Log) splitAtTail(s *segment, inFile index.State, next *segment) bool {
	l.mu.Lock()
	defer l.mu.Unlock()

	at := slices.Index(l.segs, s)
	if at < 0 {
		return false
	}

	row := s.row
	row.State = inFile
	row.Tail.Blocks = slices.Clip(row.Tail.Blocks)
	row.Tail.Aborts = slices.Clip(row.Tail.Aborts)
	laterPages := int(s.row.Tail.Number - row.Tail.Number)

	head := newSegment(l, row)
	head.damage = s.damage
	head.stored = s.stored
	head.recent = slices.Clone(s.recent[:len(s.recent)-laterPages])
	head.close(l.head.Geometry)

	next.row.Written = row.Written
	s.omittedBy = l.flushes + 1 // This ends a repair or a compaction of s. Its files are head's now, so it is not retired.

	l.segs = slices.Concat(l.segs[:at], []*segment{head, next}, l.segs[at+1:])
	l.newNames = true
	l.trimLocked()
	l.env.Changed()
	return true
}
