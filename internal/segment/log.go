package segment

import (
	"cmp"
	"errors"
	"log/slog"
	"math"
	"slices"
	"sort"
	"sync"
	"syscall"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/extent"
)

// Log is one partition's batches. One caller at a time may Append. One at a time may call Flush,
// RemoveBelow, Reset, Close or Discard; a second one waits. Everything else is safe for concurrent
// use beside them.
//
// After a write or a sync has failed with anything but a full disk, the log has failed: Append and
// Flush keep returning that error, and nothing is retried. Reads continue.
//
// Lock order: flushMu, appendMu, mu, Files.mu. Readers take only mu and Files.mu, and never hold
// them across I/O.
type Log struct {
	files  *Files
	clk    clock.Clock
	dir    string
	logger *slog.Logger

	flushMu  sync.Mutex // held while syncing, deleting or replacing files
	appendMu sync.Mutex // held while writing .log and index files
	abortsMu sync.Mutex // held while reading a segment's batches for their markers; taken before the others

	mu   sync.RWMutex // guards the fields below, down to closed
	cfg  Config
	segs []*segment // ascending, copied when changed; empty until the first Append to an empty directory
	logStart
	end        int64 // the offsets that may be read are [start, end)
	bytes      int64 // of all .log files
	epochs     epochs
	cleaned    CleanPoint // the effects of compaction
	abortsFrom int64      // no transaction was aborted by a marker below this offset; -1: none was aborted at all
	replaced   int        // see Replaced. A compaction stops if this changes.
	flushState
	summaries int          // entries in summaryFile, 0 or less if it must be rewritten; flushMu guards it
	damage    *DamageError // see Damage
	lost      []Lost       // see Lost
	kept      keptSummaries
	failed    error
	closed    bool

	cursors cursors
	times   batchTimes

	notLinked *extent.File // the last extent that could not get another name; appendMu guards it
}

// logStart is where a log begins.
type logStart struct {
	start   int64
	trimmed int64 // the highest offset given to SetStartOffset; start is above it if files are lost

	frontLost bool // see FrontLost
}

// Dir returns the directory of the log.
func (l *Log) Dir() string { return l.dir }

// StartOffset returns the first offset that may be read. The batch that holds it may begin earlier.
func (l *Log) StartOffset() int64 { l.mu.RLock(); defer l.mu.RUnlock(); return l.start }

// EndOffset returns the offset at which the next batch must begin.
func (l *Log) EndOffset() int64 { l.mu.RLock(); defer l.mu.RUnlock(); return l.end }

// flushedOffset returns the offset below which everything is known to be on disk.
func (l *Log) flushedOffset() int64 { l.mu.RLock(); defer l.mu.RUnlock(); return l.flushed }

// Size returns how many bytes of batches the log has.
func (l *Log) Size() int64 { l.mu.RLock(); defer l.mu.RUnlock(); return l.bytes }

// Segments returns how many segment files the log has.
func (l *Log) Segments() int { l.mu.RLock(); defer l.mu.RUnlock(); return len(l.segs) }

// Bases returns the base offsets, ascending, of the segments that begin in [from, end).
func (l *Log) Bases(from, end int64) (bases []int64) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	i, _ := slices.BinarySearchFunc(l.segs, from, func(s *segment, at int64) int { return cmp.Compare(s.base, at) })
	for ; i < len(l.segs) && l.segs[i].base < end; i++ {
		bases = append(bases, l.segs[i].base)
	}
	return bases
}

// Damage returns the first damage that Open found in flushed data, nil if there is none.
func (l *Log) Damage() *DamageError { l.mu.RLock(); defer l.mu.RUnlock(); return l.damage }

// Lost returns the ranges that Open or CutTail found damaged or missing below durable, ascending.
func (l *Log) Lost() []Lost { l.mu.RLock(); defer l.mu.RUnlock(); return l.lost }

// FrontLost reports whether Open has found that the first segments of the log are missing, although
// they reached above the log start.
func (l *Log) FrontLost() bool { return l.frontLost }

// Replaced returns how often segments were mended, or replaced by batches that the caller provided.
func (l *Log) Replaced() int { l.mu.RLock(); defer l.mu.RUnlock(); return l.replaced }

// SetConfig changes the configuration. It takes effect with the next batch.
func (l *Log) SetConfig(cfg Config) {
	if cfg = cfg.WithDefaults(); cfg == l.config() {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cfg = cfg
}

// usable returns an error if the log is closed or has failed.
func (l *Log) usable() error {
	l.mu.RLock()
	defer l.mu.RUnlock()
	switch {
	case l.closed:
		return ErrClosed
	case l.failed != nil:
		return l.failed
	}
	return nil
}

// fail returns err. If it is final, the log has failed from then on, and usable returns it. Two
// errors are not final: after a full disk the caller may retry, because nothing was acknowledged
// yet, and a damaged log must stay usable so that it can be repaired or Reset.
//
// If the log's directory is lost, fail returns that damage in place of err. It is final.
func (l *Log) fail(err error) error {
	if err == nil || errors.Is(err, syscall.ENOSPC) || damageOf(err) != nil {
		return err
	}
	err = cmp.Or(DirLost(l), err)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.failed == nil && !l.closed {
		l.failed = err
		l.logger.Error("segment log failed", "dir", l.dir, "error", err)
	}
	return err
}

// Failure returns the error with which a log has failed, nil if it has not.
func Failure(l *Log) error { l.mu.RLock(); defer l.mu.RUnlock(); return l.failed }

// PointBehind reports whether the recovery point lacks batches or segments of a log.
func PointBehind(l *Log) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	s := l.activeLocked()
	return s != nil && (l.flushed < l.end || l.pointBase < s.base)
}

// DirLost returns a *DamageError if the directory of a log does not exist any more, else nil.
func DirLost(l *Log) error {
	if _, err := l.files.fs.Stat(l.dir); errors.Is(err, errNotExist) {
		return &DamageError{File: l.dir, Reason: "directory is missing"}
	}
	return nil
}

// segmentAt returns the index of the segment that offset belongs to: the last one whose base is not
// above it.
func segmentAt(segs []*segment, offset int64) int {
	return max(0, sort.Search(len(segs), func(i int) bool { return segs[i].base > offset })-1)
}

// activeLocked returns the segment that is appended to, nil if the log has none.
func (l *Log) activeLocked() *segment {
	if len(l.segs) == 0 {
		return nil
	}
	return l.segs[len(l.segs)-1]
}

// Reset empties the log and lets it begin at start, for a replica that will get a full copy. It
// deletes the newest files first, so that a crash leaves a shorter log and not one with a gap. The
// empty log is durable when Reset returns.
func (l *Log) Reset(start int64) error {
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	if err := l.usable(); err != nil {
		return err
	}
	c := l.CleanPoint()
	c.Clean, c.passed = 0, 0 // the next batches have not been cleaned
	if err := l.setCleanPoint(c); err != nil {
		return l.fail(err)
	}
	l.mu.Lock()
	segs := l.segs
	l.segs, l.epochs, l.damage, l.lost = nil, nil, nil, nil
	l.start, l.end, l.flushed, l.bytes = start, start, start, 0
	l.trimmed = 0
	l.kept.drop(start, math.MaxInt64)
	kept := summaries{list: l.kept, holes: c.Holes}
	if l.abortsFrom >= start { // a lost file below start may be restored, with its markers
		l.abortsFrom = -1
	}
	l.epochsDirty, l.newNames, l.pointCurrent = true, true, false
	pointExists := l.pointExists
	l.pointExists, l.pointData = false, nil
	l.pointBase, l.pointSynced = -1, -1
	l.replaced++
	l.times.uncheckedBelow.Store(0)
	l.mu.Unlock()
	for _, s := range segs {
		defer s.forget() // after an error, Close would miss them
	}
	l.cursors.clear()
	if err := kept.writeOrRemove(l); err != nil {
		return l.fail(err)
	}
	if pointExists || l.summaries > 0 {
		l.summaries = 0
		l.point.Forget()
		if err := l.removeFile(pointFile); err != nil {
			return l.fail(err)
		}
		l.point = l.files.Slot(&l.dir, -1, pointFile)
		if err := syncDir(l.files.fs, l.dir); err != nil {
			return l.fail(err)
		}
	}
	for i := len(segs) - 1; i >= 0; i-- {
		if err := l.deleteSegment(segs[i]); err != nil {
			return l.fail(err)
		}
	}
	if _, err := l.create(start); err != nil {
		return l.fail(err)
	}
	if c.Holes > 0 {
		if err := l.addSummaries(); err != nil { // this writes c.Holes to the file, because the next batches may have gaps, too
			return l.fail(err)
		}
	}
	return l.fail(l.flush(true))
}

// Close flushes and closes the log. Closing twice is fine.
func (l *Log) Close() error {
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	err := l.usable()
	if errors.Is(err, ErrClosed) {
		return nil
	}
	if err == nil {
		err = l.flushAll()
	}
	l.shut(func(s *segment) { s.closeIdle() })
	l.point.CloseIdle()
	return err
}

// Settle flushes the same data as Close, so that Close finds nothing to write. The log stays open.
func (l *Log) Settle() error {
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	if err := l.usable(); err != nil {
		return err
	}
	return l.flushAll()
}

// Discard closes a log without flushing it, because its recovery has failed or its directory is
// about to be deleted. It returns the .log files without readers. Before the directory is deleted,
// Files.Reuse may take them.
func (l *Log) Discard() (free []OldFile) {
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	l.shut(func(s *segment) {
		if s.forget() {
			free = append(free, s.log.Old())
		}
	})
	l.point.Forget()
	return free
}

// shut marks the log as closed, and calls each for every segment.
func (l *Log) shut(each func(*segment)) {
	l.mu.Lock()
	l.closed = true
	segs := l.segs
	l.mu.Unlock()
	l.cursors.clear()
	for _, s := range l.held {
		s.Release()
	}
	l.held = nil
	for _, s := range segs {
		each(s)
	}
}

func (l *Log) config() Config {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.cfg
}

func (l *Log) interval() int32 { return l.config().IndexIntervalBytes }

func (l *Log) segments() []*segment {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.segs
}

// view returns a consistent snapshot of the state that a lookup needs.
func (l *Log) view() (segs []*segment, start, end, holes int64) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.segs, l.start, l.end, l.cleaned.Holes
}
