// Package appender writes the record batches of committed entries to a partition's segments, and describes them for the
// state machine. It changes no applied state itself.
//
// The segments may already hold some of the batches: after a restart, and while a catch-up fetches records. Such
// batches are compared with the stored ones, and skipped.
package appender

import (
	"errors"
	"fmt"
	"log/slog"
	"syscall"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/partition/state"
	"github.com/chronik-go/chronik/internal/partition/store"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/extent"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment"
)

// Config is the environment of an Appender.
type Config struct {
	Store  *store.Store
	Logger *slog.Logger
	// Segments returns the topic's present configuration.
	Segments func() segment.Config
	// Placed returns where the write-ahead log has the data of an entry in an extent. The result is zero if it has not.
	Placed func(index uint64) extent.Location
	// FreeReserve frees the disk space that is kept in reserve, and says whether there was any.
	FreeReserve func() bool
}

// Appender appends to the segments of one replica. Only the applier uses it. Its errors are a *WriteError, a
// *store.UnusableError if an entry contradicts the segments, and multiraft.ErrStopped if the store is closed.
//
// Invariant: Append writes nothing unless all of its batches are intact and continue the applied state.
type Appender struct {
	cfg         Config
	batches     state.Batches
	lastSegment int64
	buffered    bool
}

// New returns an appender.
func New(cfg Config) *Appender { return &Appender{cfg: cfg} }

// Batches describes all batches of the last Append or Import, also the skipped ones. The next call reuses the memory.
func (a *Appender) Batches() state.Batches { return a.batches }

// LastSegment returns the offset at which the last segment began after the latest Append that wrote something.
func (a *Appender) LastSegment() int64 { return a.lastSegment }

// Buffered reports whether the last Append or Import that wrote something has left its batches in memory.
func (a *Appender) Buffered() bool { return a.buffered }

// WriteError says that the segments have refused a write.
type WriteError struct{ Err error }

// Error implements error.
func (e *WriteError) Error() string { return e.Err.Error() }

// Unwrap returns the error of the segments.
func (e *WriteError) Unwrap() error { return e.Err }

// Expected is what the applier knows about the batches that it appends.
type Expected struct {
	Offset int64 // of the first batch: the high watermark
	// PreparedHere says that this replica has checked these very bytes as the leader, so their CRCs are right.
	PreparedHere bool
	// OlderLeader says that a leader may have accepted them without comparing their headers' timestamps with the
	// records.
	OlderLeader bool
}

// Append appends the batches of an entry. It returns the bytes that the segments did not have yet.
func (a *Appender) Append(e *raftpb.Entry, x Expected) (bytes int, err error) {
	data := e.Data
	a.batches.Reset()

	g := a.cfg.Store.Acquire()
	defer a.cfg.Store.Release()
	if g == nil {
		return 0, multiraft.ErrStopped
	}
	g.Appending.Lock()
	defer g.Appending.Unlock()

	stored, err := a.scan(g, data, x)
	if err != nil {
		return 0, err
	}
	missing := data[stored:]
	if len(missing) == 0 {
		return 0, nil
	}

	location := a.cfg.Placed(e.GetIndex())
	doubtful := !x.PreparedHere && x.OlderLeader
	add := func(suffix []byte) error { // suffix is all of missing, or the part that a full disk has rejected.
		at := location
		at.Off += int64(len(data) - len(suffix))
		return g.Append(suffix, at, doubtful)
	}
	if err := a.write(g, missing, add); err != nil {
		return 0, &WriteError{err}
	}

	after := g.State()
	a.lastSegment = after.LastBase
	a.buffered = after.Buffered
	return len(missing), nil
}

// scan checks that an entry's batches are intact and continue the applied state, and fills a.batches.
// It returns how many bytes at the start of data the segments already hold. g.Appending is held.
func (a *Appender) scan(g *store.Generation, data []byte, x Expected) (stored int, err error) {
	check := store.CheckBatch
	if x.PreparedHere {
		check = store.CheckHeader
	}
	logEnd := g.State().End
	next := x.Offset

	for rest := data; len(rest) > 0; {
		h, err := check(rest)
		if err != nil {
			return 0, a.unusable(next, "a committed entry holds an invalid batch: "+err.Error())
		}
		if h.BaseOffset != next {
			return 0, a.unusable(next, fmt.Sprintf("a committed batch has base offset %d", h.BaseOffset))
		}

		if h.BaseOffset < logEnd {
			if err := Compare(g, &h, logEnd); err != nil {
				return 0, err
			}
			stored += h.Size()
		}

		if h.IsControl() {
			marker, err := record.ParseMarker(rest[:h.Size()])
			if err != nil {
				return 0, a.unusable(next, "a committed transaction marker can't be read: "+err.Error())
			}
			a.batches.Markers = append(a.batches.Markers, marker)
		}
		a.batches.Headers = append(a.batches.Headers, h)

		next = h.LastOffset() + 1
		rest = rest[h.Size():]
	}
	return stored, nil
}

func (a *Appender) unusable(offset int64, reason string) error {
	return &store.UnusableError{Dir: a.cfg.Store.Dir(), Offset: offset, Reason: reason}
}

// write appends data with add. If the disk is full it frees the space that is kept in reserve and
// tries again, since a committed entry can't be skipped.
func (a *Appender) write(g *store.Generation, data []byte, add func([]byte) error) error {
	g.SetConfig(a.cfg.Segments())
	err := add(data)
	if !errors.Is(err, syscall.ENOSPC) {
		return err
	}

	// The second attempt is made in any case, because another partition may just have freed the reserve.
	freed := a.cfg.FreeReserve()
	if freed {
		a.cfg.Logger.Error("the disk is full: writing a committed batch to the reserved space")
	}
	skip, err := store.SkipTo(data, g.State().End, g.State().Holes)
	if err != nil || skip == len(data) {
		return err
	}
	return add(data[skip:])
}

// Compare checks that a committed batch is the one that the segments hold at its offset.
func Compare(g *store.Generation, h *record.Header, logEnd int64) error {
	have, found, err := g.BatchAt(h.LastOffset())
	sameOffsets := have.BaseOffset == h.BaseOffset && have.LastOffsetDelta == h.LastOffsetDelta &&
		have.LeaderEpoch == h.LeaderEpoch

	switch {
	case h.LastOffset() >= logEnd:
		// The segments end in the middle of the committed batch, so they hold a different one.
	case err != nil:
		return nil // A later command has deleted the batch, or the read has flagged it for repair.
	case have == *h:
		return nil
	case h.LastOffset() < g.State().Holes && (!found || sameOffsets):
		return nil // Compaction has removed the batch, or some of its records.
	}

	const reason = "the segment differs from the committed log"
	return &store.UnusableError{Dir: g.Dir(), Offset: h.BaseOffset, Reason: reason}
}
