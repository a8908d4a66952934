package segment

import (
	"cmp"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/iosched"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment/buffer"
	"github.com/chronik-go/chronik/internal/storage/segment/files"
	"github.com/chronik-go/chronik/internal/storage/segment/manifest"
)

// Env is what a log needs from its node and its partition. Only Buffer and IO may be nil.
type Env struct {
	Files  *files.Cache
	Buffer *buffer.Pool // the memory for batches that are not written yet (tail.go)
	IO     *iosched.Owner
	Clock  clock.Clock
	Logger *slog.Logger
	// NewParents is how many directories above the log's own may not have a durable name yet.
	NewParents int
	// NewID returns a random number. It must be safe for concurrent use.
	NewID func() uint64
	// Changed asks for a Flush and a durable checkpoint, also if no entry was applied since the last
	// one: files wait for their deletion, compaction has progressed, a segment index was rebuilt, or
	// Damage has changed. It must neither block nor call the log.
	Changed func()
}

// Log is one replica's batches. It is safe for concurrent use.
//
// Corruption is reported as a *files.DamageError, and leaves the log usable. So does a full disk.
// After any other failed write or sync the log has failed: appends and flushes keep returning that
// *files.IOError, and reads continue.
//
// Lock order: segment.rebuildMu, flushMu, appendMu, tailMu, mu. mu is never held across I/O.
type Log struct {
	env     Env
	dir     string
	cursors cursors
	opaque  struct{ next, count atomic.Int64 } // limits the warnings of noteOpaque

	flushMu      sync.Mutex // held while syncing or deleting files
	parentSynced bool       // the names of the directory and of its new parents are durable

	appendMu   sync.Mutex // held while the active segment grows or ends
	linkWarned bool       // a failure to hard-link an extent has been logged

	tailMu sync.Mutex // held while a segment's tail is written

	mu        sync.RWMutex // guards the remaining fields
	cfg       Config
	head      manifest.Manifest // without Rows; its Geometry never changes
	segs      []*segment        // copied when a segment is removed, so that readers may keep the slice
	retired   []*segment        // segments removed from the log, whose files a restart may still need
	leftovers []string          // unlisted files that Open has found and not deleted; no segment gets their names
	newNames  bool              // files were created since the directory was last synced
	flushes   int64             // number of flushes that have begun
	repairs   int               // number of repairs that were installed
	clean     int64             // see State.DurableClean
	stall     stall             // where an undecodable batch holds up compaction
	appended  manifest.Epochs   // leader epochs appended since the last RepairAll began; nil before that
	failed    error             // the write or sync error after which the log accepts no more writes
	closed    bool
}

// State describes a log at one moment.
type State struct {
	Start, End int64 // the offsets [Start, End) may be read; a batch may begin before Start
	ClosedEnd  int64 // where the active segment begins, or End
	LastBase   int64 // where the last segment begins, active or not; 0 without segments
	Buffered   bool  // the last batch is in memory only
	OldFiles   bool  // files that have left the log are still on the disk
	manifest.Cleaning
	// DurableClean is the part of Cleaning.Clean that no crash undoes. Only this offset may be reported to other
	// replicas, because they use it to decide which tombstones to remove.
	DurableClean int64
	Repairs      int   // installed since Open; a repair may add or remove abort markers
	Diverged     bool  // see MarkDiverged
	Failure      error // why the log has failed, or nil
}

// State returns the log's state. Its cost does not depend on the log's size.
func (l *Log) State() State {
	l.mu.RLock()
	defer l.mu.RUnlock()

	st := State{
		Start:        l.head.Start,
		End:          l.endLocked(),
		Cleaning:     l.head.Cleaning,
		DurableClean: l.clean,
		Repairs:      l.repairs,
		Diverged:     l.head.Diverged,
		Failure:      l.failed,
		OldFiles:     len(l.retired)+len(l.leftovers) > 0,
	}

	st.ClosedEnd = st.End
	if s := active(l.segs); s != nil {
		st.ClosedEnd = s.row.Base
	}
	if n := len(l.segs); n > 0 {
		st.LastBase = l.segs[n-1].row.Base
		st.Buffered = l.segs[n-1].buffered()
	}
	return st
}

// endLocked returns the log end offset.
func (l *Log) endLocked() int64 {
	if n := len(l.segs); n > 0 {
		return l.segs[n-1].row.End.Offset
	}
	return l.head.Start
}

// Dir returns the directory of the log.
func (l *Log) Dir() string { return l.dir }

// Size returns the bytes of all segments.
func (l *Log) Size() (bytes int64) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	for _, s := range l.segs {
		bytes += s.row.End.Pos
	}
	return bytes
}

// EpochAt is manifest.Epochs.At for this log.
func (l *Log) EpochAt(offset int64) int32 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.head.Epochs.At(offset)
}

// SetConfig changes the configuration. It takes effect with the next batch.
func (l *Log) SetConfig(cfg Config) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cfg = cfg.WithDefaults()
}

// writableLocked returns an error if the log is closed or has failed.
func (l *Log) writableLocked() error {
	if l.closed {
		return ErrClosed
	}
	return l.failed
}

// fail handles the error of a write or a sync, and returns it. Any error other than a full disk or corruption marks the
// log as permanently failed.
func (l *Log) fail(err error) error {
	if err == nil || files.DiskFull(err) || files.DamageOf(err) != nil {
		return err
	}

	l.mu.Lock()
	first := l.failed == nil
	l.failed = cmp.Or(l.failed, err)
	l.mu.Unlock()

	if first {
		l.env.Logger.Error("segment log failed", "dir", l.dir, "error", err)
	}
	return err
}

// Close closes the files without syncing them: the next start drops everything after its manifest anyway. Close returns
// the .log files that no reader is using. If the directory is about to be deleted, files.Cache.Reuse may take them.
// Closing twice is fine.
func (l *Log) Close() (free []files.OldFile) {
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	l.appendMu.Lock()
	defer l.appendMu.Unlock()

	l.mu.Lock()
	all := slices.Concat(l.segs, l.retired)
	l.closed = true
	l.mu.Unlock()

	for _, s := range all {
		free = append(free, s.forget()...)
	}
	return free
}

// maxOpaque bounds how many batches with unreadable records are logged.
const maxOpaque = 100

// noteOpaque logs that the records of a batch can't be read although it is intact. It logs only a batch with a higher
// offset than all batches logged before, because every compaction pass reads the same batches again.
func (l *Log) noteOpaque(h record.Header, err error) {
	if err == nil || h.BaseOffset < l.opaque.next.Load() {
		return
	}
	count := l.opaque.count.Add(1)
	if count > maxOpaque {
		return
	}

	l.opaque.next.Store(h.BaseOffset + 1)
	l.env.Logger.Warn("a batch holds records that can't be read, as its producer sent them; it is kept and served as it is",
		"offset", h.BaseOffset, "last", h.LastOffset(), "compression", h.Codec().String(), "reason", err)
}
