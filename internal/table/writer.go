package table

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/records"
	"github.com/chronik-go/chronik/internal/table/columns"
	"github.com/chronik-go/chronik/internal/table/iceberg"
	"github.com/chronik-go/chronik/internal/table/source"
)

const (
	// firstCommitAfter replaces a longer Config.Every while the table is empty, so that a first try shows rows soon.
	firstCommitAfter = 2 * time.Second
	// maxIdlePause is the longest pause between fetches that find no records.
	maxIdlePause = 500 * time.Millisecond
)

// Config says what a writer does.
type Config struct {
	Topic   source.Topic
	Catalog iceberg.Catalog
	Table   iceberg.Name
	Setup   Setup
	// Schemas is a columns.Lookup that must know all schemas that were registered before the record's fetch. It returns an
	// *Outage if the writer should wait. With recheck, the subjects must be from after the fetch too.
	Schemas func(ctx context.Context, id records.SchemaID, fetch source.Fetch, recheck bool) (columns.Registered, error)
	// SchemaWait is how long a record on a standby waits for the link to copy its schema.
	SchemaWait time.Duration
	// Every is the time between commits.
	Every time.Duration
	// MaxRows bounds the rows of a commit. With 0, only the size of the files does.
	MaxRows int64
	// UntilEnd ends the writer once the table has the records that were committed at its start.
	UntilEnd bool
	// ContinueAt applies only to the gaps that exist at the start.
	ContinueAt source.ContinueAt
	Observer   Observer
}

// Observer is told what a writer does, on the writer's goroutine.
type Observer interface {
	Note(text string)
	// Reading is called after each round of fetches.
	Reading(Progress)
	// Committed is called after each commit, with the number of its rows.
	Committed(rows int64, p Progress)
}

// Progress describes the work of one call of Write.
type Progress struct {
	Location  string `json:"location"`
	Rows      int64  `json:"rows"`           // committed by this writer
	Undecoded int64  `json:"undecoded_rows"` // those of Rows that have an _error
	Commits   int64  `json:"commits"`
	TableRows int64  `json:"table_rows"`
	Lag       int64  `json:"lag"` // in offsets that are not read yet
	Pending   int64  `json:"-"`   // rows that are read and not committed
}

// ErrStopped is returned if a writer with UntilEnd is stopped before the end.
var ErrStopped = errors.New("stopped before the end of the topic: run the command again to go on")

var (
	// errStale means that the rows in memory do not continue the table, so the writer begins again with loading it.
	errStale = errors.New("the table has changed")
	// errFull interrupts reading for a commit.
	errFull = errors.New("the files are full")
	// errBroken means that the pending rows must not be committed.
	errBroken = errors.New("writing a Parquet file")
)

type writer struct {
	Config
	base     version // the version of the table that the pending rows continue
	reader   *source.Reader
	pending  *columns.Builder
	settings columns.Settings // of the pending rows
	until    *source.State    // the topic at the start, with UntilEnd
	hidden   error            // why until lacks committed records
	progress Progress
	// groupFailed says that the user has been told of a failing offset commit.
	groupFailed bool
	warned      []string

	// These describe the record that is being added.
	fetch      source.Fetch
	partition  int32
	offset     int64
	schemaWait schemaWait

	// These are set by newTurnWriter.
	takesTurns bool
	claim      func(owner string) error
}

// Write keeps the table up to date, and creates it if necessary. When reading ends, it commits the records that it has read,
// and returns. When committing ends too, it returns at once, which is as safe as a crash. It waits through outages.
//
// If the topic does not continue at the table's position, the error is a *source.GapError.
func Write(reading, committing context.Context, cfg Config) (Progress, error) {
	w := &writer{Config: cfg}
	for reading.Err() == nil {
		err := w.run(reading, committing)
		if !errors.Is(err, errStale) {
			return w.progress, err
		}
	}
	if w.UntilEnd {
		return w.progress, ErrStopped
	}
	return w.progress, nil
}

// run loads the table, and writes from its position. It returns errStale if the caller should begin again, provided
// that reading has not ended.
func (w *writer) run(reading, committing context.Context) error {
	err := w.retry(reading, func() error { return w.resume(reading) })
	if reading.Err() != nil {
		return errStale
	}
	if err == nil {
		err = w.follow(reading, committing)
	}

	if _, gap := errors.AsType[*source.GapError](err); gap {
		// Another writer may have committed the missing records since the table was loaded.
		confirmed := w.retry(reading, func() error { return w.confirm(reading) })
		if errors.Is(confirmed, errStale) {
			return errStale
		}
	}
	return err
}

// beginBatch prepares for the rows that continue the table.
func (w *writer) beginBatch() error {
	layout, err := w.base.layout()
	if err != nil {
		return err
	}

	w.settings = layout.Settings
	w.pending, err = columns.New(layout, w.lookup)
	if err == nil && w.takesTurns {
		w.pending.Limit = turnBytes
	}
	return err
}

// follow alternates between reading and committing.
func (w *writer) follow(reading, committing context.Context) error {
	outages := w.newBackoff()
	for {
		if err := w.beginBatch(); err != nil {
			return err
		}
		failure := w.fill(reading, outages)
		_, gap := errors.AsType[*source.GapError](failure)
		switch isNew := !w.base.checkpoint.exists(); {
		case isNew && gap:
			return errStale // A new table begins wherever the topic begins by now.
		case isNew && failure != nil && w.pending.Rows() == 0, errors.Is(failure, errBroken):
			return failure
		}
		// Rows are committed even after a failure, because the topic may not have their records any more.
		if err := w.flush(committing); err != nil {
			return err
		}
		if failure != nil {
			return failure
		}
		// During an outage the topic may have been replaced, and the group must not get the old one's offsets.
		if outages.since.IsZero() {
			w.commitToGroup(committing)
		}
		switch {
		case w.finished():
			return w.hidden
		case w.takesTurns:
			return nil
		case reading.Err() != nil && w.UntilEnd:
			return ErrStopped
		case reading.Err() != nil:
			return nil
		}
	}
}

func (w *writer) finished() bool { return (w.UntilEnd || w.takesTurns) && w.reader.Lag() == 0 }

// fill reads records until a commit is due or ctx ends.
func (w *writer) fill(ctx context.Context, outages *backoff) error {
	opened := time.Now()
	for {
		began := time.Now()
		advanced, err := w.read(ctx)
		w.progress.Lag = w.reader.Lag()
		w.progress.Pending = w.pending.Rows()
		w.Observer.Reading(w.progress)
		pause := min(w.Every, maxIdlePause)
		switch outage, passes := errors.AsType[*Outage](err); {
		case errors.Is(err, errBroken):
			return err
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, errFull):
			outages.succeed()
			return nil
		case passes:
			pause = outages.fail(began, outage)
			if !advanced && outages.exhausted() {
				return err
			}
		case err != nil:
			return err
		default:
			outages.succeed()
		}
		if w.finished() || w.due(time.Since(opened)) {
			return nil
		}
		if !advanced && clock.Sleep(ctx, clock.System{}, pause) != nil {
			return nil
		}
	}
}

// due reports whether it is time for a commit. A new table gets its position and its first rows early.
func (w *writer) due(age time.Duration) bool {
	first := !w.base.checkpoint.exists() || w.progress.TableRows == 0 && w.progress.Pending > 0
	if first && !w.takesTurns && (w.progress.Lag == 0 || age >= firstCommitAfter) {
		return true
	}
	return age >= w.Every
}

// read adds the records of one round of fetches to the pending rows.
func (w *writer) read(ctx context.Context) (advanced bool, err error) {
	var refused error
	advanced, err = w.reader.Read(ctx, func(r *kgo.Record) error {
		switch {
		case ctx.Err() != nil:
			refused = ctx.Err()
		case !w.pending.HasRoom(r), w.MaxRows > 0 && w.pending.Rows() >= w.MaxRows:
			refused = errFull
		default:
			refused = w.add(ctx, r)
		}
		return refused
	})
	if refused != nil {
		return advanced, refused
	}
	if errors.Is(err, source.ErrSuspect) {
		at := w.reader.Position()
		state, err := w.Topic.Inspect(ctx, at)
		if err != nil {
			return advanced, ClusterError(w.Topic.Name, err)
		}
		if gaps := state.Gaps(at); len(gaps) > 0 {
			return advanced, &source.GapError{Topic: w.Topic.Name, Gaps: gaps}
		}
		w.reader.Update(state)
	}
	return advanced, ClusterError(w.Topic.Name, err)
}

// add adds a record to the pending rows.
func (w *writer) add(ctx context.Context, r *kgo.Record) error {
	if fetch := w.reader.LastFetch(); fetch != w.fetch {
		w.fetch = fetch
		w.pending.Recheck()
	}
	w.partition = r.Partition
	w.offset = r.Offset

	err := w.pending.Add(ctx, r)
	if err == nil || errors.Is(err, records.ErrUnavailable) || errors.Is(err, columns.ErrNoSubject) {
		return err
	}
	return fmt.Errorf("%w: %s-%d at offset %d: %w", errBroken, r.Topic, r.Partition, r.Offset, err)
}
