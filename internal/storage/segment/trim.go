package segment

import (
	"math"
	"time"

	"github.com/chronik-go/chronik/internal/base/iosched"
)

// The log start may lie inside the first segment: after DeleteRecords, or if retention has deleted a segment of the
// leader, whose segments may end elsewhere. A Trim removes the deleted batches from the disk by copying the others. A
// batch stays whole while the log has one of its records, because all replicas must hold the same bytes.

// cheapTrim is the most bytes that are copied to remove records which retention has deleted. Each step of retention
// would otherwise make a busy follower write half a segment again.
const cheapTrim = 16 << 20

// Untrimmed reports whether the first segment may have deleted batches. base is its first offset.
func (l *Log) Untrimmed() (base int64, ok bool) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if len(l.segs) == 0 {
		return 0, false
	}

	first := l.segs[0]
	return first.row.Base, max(first.row.Base, first.trimmedTo) < l.head.Start
}

// Trim replaces the first segment with a copy of its batches from the log start on. It is not safe for concurrent use.
type Trim struct {
	in    reader
	out   writer
	start int64 // the log start when it began
	buf   []byte
}

// BeginTrim returns nil if there is nothing to remove, or if the segment needs a repair. Unless anyCost is set, it also
// does so if that needs a large copy, and the deleted records are beyond the topic's retention. They go with their
// segment then. Errors are those of Trim.Step.
func (l *Log) BeginTrim(now time.Time, anyCost bool) (*Trim, error) {
	start := l.State().Start
	r, logBytes, ok := intactSegment(l, start)
	if !ok {
		return nil, nil
	}

	deleted, newest, err := r.below(start)
	if err != nil {
		return nil, err
	}

	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()

	if deleted == 0 {
		r.seg.trimmedTo = start
		return nil, nil
	}

	overAge := l.cfg.RetentionAge >= 0 && now.UnixMilli()-newest > l.cfg.RetentionAge.Milliseconds()
	overSize := l.cfg.RetentionBytes >= 0 && logBytes-deleted >= l.cfg.RetentionBytes
	costly := r.index.End.Pos-deleted > cheapTrim
	if (overAge || overSize) && costly && !anyCost {
		return nil, nil
	}

	// Later appends go to a new segment, so that this one does not change during the copy.
	if active(l.segs) == r.seg {
		r.seg.close(l.head.Geometry)
	}

	t := &Trim{in: newReader(l, r.seg), out: writer{log: l, class: iosched.Compaction, canWait: true}, start: start}
	t.in.class = iosched.Compaction
	return t, nil
}

// below returns the bytes and the largest timestamp of the batches that end below an offset.
func (r *reader) below(offset int64) (bytes, newest int64, err error) {
	r.class = iosched.Compaction
	if err := r.seek(offset); err != nil {
		return 0, 0, err
	}

	bytes = r.at.Pos
	newest = r.at.Time
	block, err := r.read(nil, oneBlock, math.MaxInt64)
	for h, b := range batchesOf(block) {
		if h.LastOffset() < offset {
			bytes += int64(len(b))
			newest = max(newest, h.MaxTimestamp)
		}
	}
	return bytes, newest, err
}

// Step copies one piece, and installs the new segment after the last one. After an error call Abort. Errors are
// *files.DamageError, *files.IOError, ErrClosed, and ErrReplaced if the segment has left the log meanwhile.
func (t *Trim) Step() (done bool, err error) {
	if err := t.in.seek(t.start); err != nil {
		return false, err
	}
	if t.in.done() {
		return true, t.commit()
	}

	t.buf, err = t.in.read(t.buf[:0], chunkBytes, math.MaxInt64)
	if err != nil {
		return false, err
	}

	for h, b := range batchesOf(t.buf) {
		if h.LastOffset() < t.start {
			continue
		}
		if err := t.begin(min(t.start, h.BaseOffset)); err != nil {
			return false, err
		}
		if err := t.out.add(h, b, t.in.index.Newest(h, b)); err != nil {
			return false, err
		}
	}
	return false, nil
}

// begin creates the new segment, unless it exists.
func (t *Trim) begin(base int64) error {
	if len(t.out.segs) > 0 {
		return nil
	}
	return t.out.begin(base)
}

func (t *Trim) commit() error {
	if err := t.begin(t.start); err != nil { // Compaction may have left no batch.
		return err
	}
	if err := t.out.end(t.in.index.End.Offset); err != nil {
		return err
	}

	l := t.out.log
	l.mu.Lock()
	defer l.mu.Unlock()
	t.out.last().trimmedTo = t.start
	return t.out.installLocked([]*segment{t.in.seg})
}

// Abort deletes the new file, unless it has been installed.
func (t *Trim) Abort() { t.out.drop() }
