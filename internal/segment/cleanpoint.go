package segment

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"math"

	"github.com/chronik-go/chronik/internal/extent"
)

// cleanFile holds the CleanPoint. A log that was never compacted, and never filled from a compacted
// one, has none.
const cleanFile = "cleaner-checkpoint"

// CleanPoint records the effects of compaction on a log. It is durable before the files change that
// it describes, so that it may say more than is true, but never less.
type CleanPoint struct {
	// Holes is the offset below which batches may be missing between others. At or above it a gap
	// is damage.
	Holes int64
	// Horizon is an offset above every tombstone that an earlier release removed too early, while
	// another replica might still hold the deleted record. A replica whose log ends below Horizon
	// may hold such a record. It can't fetch only its missing records from this log, but must
	// replace its whole log by this one (rule 13 in docs/internals/raft.md). 0: there is no such
	// tombstone.
	Horizon int64
	// Clean is Kafka's first dirty offset. Every record below it was compared with all later
	// records below it.
	Clean int64
	// DeleteAt is when, in ms since 1970, every tombstone may be removed that was kept because it
	// was too young; -1 if there is none.
	DeleteAt int64

	// passed is how far passes have come while an unreadable batch holds Clean back; otherwise 0.
	// unread is the offset of that batch. They are not stored, because a node may have the memory
	// for the batch after a restart.
	passed, unread int64
}

// held says whether an unreadable batch holds Clean back, in a log whose first segment begins at
// base. Once that batch is deleted or rewritten, the keys from Clean on are compared again: later
// batches may have kept deleted records too.
func (c CleanPoint) held(base int64) bool { return c.passed > c.Clean && c.unread >= base }

// dirtyFrom returns the offset from which the next pass collects keys. base is as for held.
func (c CleanPoint) dirtyFrom(base int64) int64 {
	if c.held(base) {
		return c.passed
	}
	return max(c.Clean, base)
}

// HorizonAfter returns the log's Horizon once records in it are replaced by those of a log with the
// given horizon. It rises even if it was as high before, also beyond the log's end: this log may
// have had tombstones below it again, and a replica that is fetching from here must notice their
// loss.
func (c CleanPoint) HorizonAfter(horizon int64) int64 {
	return max(horizon, c.Horizon+1)
}

func (c CleanPoint) encode() []byte {
	b := fmt.Appendf(nil, "0 %d %d %d %d", c.Holes, c.Horizon, c.Clean, c.DeleteAt)
	return fmt.Appendf(b, " %08x\n", crc32.Checksum(b, castagnoli))
}

func decodeCleanPoint(b []byte) (c CleanPoint, ok bool) {
	text := bytes.TrimSuffix(b, []byte("\n"))
	cut := bytes.LastIndexByte(text, ' ')
	if cut < 0 || len(text) == len(b) {
		return CleanPoint{}, false
	}
	var version int
	n, err := fmt.Sscanf(string(text[:cut]), "%d %d %d %d %d", &version, &c.Holes, &c.Horizon, &c.Clean, &c.DeleteAt)
	ok = n == 5 && err == nil && version == 0 && c.Holes >= 0 && c.Horizon >= 0 && c.Clean >= 0 && c.DeleteAt >= -1 &&
		bytes.Equal(b, c.encode())
	return c, ok
}

// boundCleanPoint limits a clean point that could not be read to the log's range: anything below
// its end may be missing, but no gap is allowed above.
func (l *Log) boundCleanPoint() {
	if l.cleaned.Holes == math.MaxInt64 {
		l.cleaned.Holes, l.cleaned.Horizon = l.end, l.end
	}
}

// setCleanPoint makes c durable, and then uses it. The caller holds flushMu, so that no other
// goroutine changes names in the directory.
func (l *Log) setCleanPoint(c CleanPoint) error {
	was := l.CleanPoint()
	if c == was {
		return nil
	}
	if err := replaceFile(l.files.fs, l.file(cleanFile), c.encode()); err != nil {
		return err
	}
	if err := syncDir(l.files.fs, l.dir); err != nil {
		return err
	}
	l.mu.Lock()
	l.cleaned = c
	l.mu.Unlock()
	if c.Holes == was.Holes {
		return nil
	}
	err := l.addSummaries(holesSummary(c.Holes))
	if err != nil { // after a full disk the next call finds the holes unchanged
		l.summaries = staleSummaries
	}
	return err
}

// CleanPoint returns the effects of compaction on the log, and on the logs that it was filled from.
func (l *Log) CleanPoint() CleanPoint {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.cleaned
}

// AllowHoles prepares the log to take batches from a log that was compacted. Below the offset holes
// there may be gaps between them, and below the offset horizon tombstones may be missing. Both
// limits only grow. They are durable when AllowHoles returns.
func (l *Log) AllowHoles(holes, horizon int64) error {
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	if err := l.usable(); err != nil {
		return err
	}
	c := l.CleanPoint()
	if holes > c.Holes { // the end of the flushed part must be known after a power cut: see beginFlush
		err := l.files.Err()
		if err == nil {
			err = l.flush(false)
		}
		if err == nil {
			err = l.syncPoint()
		}
		if err != nil {
			return l.fail(err)
		}
	}
	c.Holes, c.Horizon = max(c.Holes, holes), max(c.Horizon, horizon)
	return l.fail(l.setCleanPoint(c))
}

// ForgetHorizon resets Horizon unless it is above cleaned, the offset below which all replicas have
// removed the deleted records.
func (l *Log) ForgetHorizon(cleaned int64) error {
	if c := l.CleanPoint(); c.Horizon == 0 || c.Horizon > cleaned {
		return nil
	}
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	if err := l.usable(); err != nil {
		return err
	}
	c := l.CleanPoint()
	c.Horizon = 0
	return l.fail(l.setCleanPoint(c))
}

// Advance moves the log's end to offset without a batch, because the log that this one follows has
// none in between. Holes must be allowed up to there. It begins a new segment, whose name tells a
// restart where the log ends.
func (l *Log) Advance(offset int64) error {
	if offset > l.EndOffset() {
		if err := l.makeWay(extent.Place{}, false); err != nil {
			return err
		}
	}
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	if err := l.usable(); err != nil {
		return err
	}
	segs, _, end, holes := l.view()
	switch {
	case offset <= end:
		return nil
	case offset > holes:
		return &SequenceError{Got: offset, Want: end}
	case len(segs) == 0:
		if _, err := l.roll(); err != nil { // the segment's name tells a restart where the log starts
			return l.fail(err)
		}
	}
	_, err := l.rollTo(offset)
	return l.fail(err)
}
