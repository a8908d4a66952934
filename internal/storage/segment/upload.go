package segment

import (
	"slices"

	"github.com/chronik-go/chronik/internal/storage/segment/manifest"
)

// Uploads is the view of a log for code that uploads it to object storage, or restores it from
// there.
type Uploads struct{ Log *Log }

// BytesFrom returns the size of the batches from an offset on. The result may omit the batches of one block, or of one
// segment whose segment index is unusable.
func (u Uploads) BytesFrom(offset int64) (bytes int64) {
	l := u.Log
	var partial reader // of the segment that begins below offset, if there is one

	l.mu.RLock()
	for _, s := range l.segs[segmentAt(l.segs, offset):] {
		if s.row.Base >= offset {
			bytes += s.row.End.Pos
		} else {
			partial = newReader(l, s)
		}
	}
	l.mu.RUnlock()
	if partial.seg == nil {
		return bytes
	}

	// That segment counts from the first block boundary at or above offset.
	from, to, _ := partial.index.Block(offset) // With an error they are the nearest known boundaries.
	boundary := to
	if from.Offset == offset {
		boundary = from
	}
	return bytes + partial.index.End.Pos - boundary.Pos
}

// WrongTimes reports whether a header among the offsets [from, to) may not state the largest
// timestamp of its records.
func (u Uploads) WrongTimes(from, to int64) bool {
	l := u.Log
	l.mu.RLock()
	defer l.mu.RUnlock()

	rest := l.segs[segmentAt(l.segs, from):]
	return slices.ContainsFunc(rest, func(s *segment) bool { return s.row.Base < to && s.row.WrongTimes })
}

// Epochs returns the leader epochs from the log's start on.
func (u Uploads) Epochs() manifest.Epochs {
	u.Log.mu.RLock()
	defer u.Log.mu.RUnlock()
	return slices.Clip(u.Log.head.Epochs)
}

// SkipTo lets a log without segments begin and end at a later offset.
func (u Uploads) SkipTo(offset int64) {
	l := u.Log
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.segs) == 0 {
		l.head.Start = max(l.head.Start, offset)
	}
}
