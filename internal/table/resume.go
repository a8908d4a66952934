package table

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/table/columns"
	"github.com/chronik-go/chronik/internal/table/iceberg"
	"github.com/chronik-go/chronik/internal/table/source"
)

// resume loads or creates the table, and sets the reader to its position.
func (w *writer) resume(ctx context.Context) error {
	w.pending = nil
	v, err := w.load(ctx)
	missing := errors.Is(err, iceberg.ErrNoTable) && w.progress.Location == "" // A table that we have seen is not created again.
	if err != nil && !missing {
		return err
	}
	if w.claim != nil {
		if err := w.claim(v.checkpoint.Topic); err != nil {
			return err
		}
	}

	// The topic comes first, so that a misspelled name leaves no table behind.
	at := v.checkpoint.position()
	state, err := w.Topic.Inspect(ctx, at)
	if err != nil {
		return ClusterError(w.Topic.Name, err)
	}
	if missing {
		v, err = w.create(ctx)
		if err != nil {
			return err
		}
	}
	if err := v.CheckFiles(ctx); err != nil {
		return catalogError(err)
	}
	w.adopt(v)
	if !v.checkpoint.exists() {
		at = state.Start()
		if slices.ContainsFunc(at.Cursors, func(c source.Cursor) bool { return c.Offset > 0 }) {
			w.Observer.Note(fmt.Sprintf("the first records of %s have been deleted, so the table begins with the oldest that remain", w.Topic.Name))
		}
	}
	if at, err = w.crossGaps(ctx, state, at); err != nil {
		return err
	}
	if err := w.setProperties(ctx); err != nil {
		return err
	}
	w.warn()

	until, err := w.ends(ctx, state)
	if err != nil {
		return err
	}

	reader := source.NewReader(w.Topic, at, state, until)
	if w.reader != nil {
		reader.KeepOrder(w.reader)
	}
	w.reader = reader
	return nil
}

// load returns the table's current version, if the writer can append to it.
func (w *writer) load(ctx context.Context) (version, error) {
	t, err := w.Catalog.Load(ctx, w.Table)
	if errors.Is(err, iceberg.ErrNoTable) {
		return version{}, fmt.Errorf("the table %s was dropped or renamed: %w", w.Table, err)
	}
	if err != nil {
		return version{}, catalogError(err)
	}
	if err := t.Writable(); err != nil {
		return version{}, err
	}
	return versionOf(ctx, t)
}

// adopt makes v the version that the next rows continue.
func (w *writer) adopt(v version) {
	w.base = v
	w.progress.Location = v.Location
	w.progress.TableRows = count(v.Current(), "total-records")
}

// check returns the gaps between the table and the topic, and an error if there are any.
func (v version) check(topic string, state *source.State) ([]source.Gap, error) {
	if !v.checkpoint.exists() {
		return nil, nil
	}
	at := v.checkpoint.position()
	gaps := state.Gaps(at)
	if v.checkpoint.doubtful {
		for i := range state.Partitions {
			if !slices.ContainsFunc(gaps, func(g source.Gap) bool { return g.Partition == i }) {
				gaps = append(gaps, source.Gap{Partition: i, Cause: source.Uncertain, From: at.Cursor(i).Offset, To: at.Cursor(i).Offset})
			}
		}
		return gaps, v.doubt()
	}
	if len(gaps) == 0 {
		return nil, nil
	}
	var err error = &source.GapError{Topic: topic, Gaps: gaps}
	if v.checkpoint.Topic != topic {
		err = fmt.Errorf("table %s was written from the topic %s, and %w", v.Name, v.checkpoint.Topic, err)
	}
	return gaps, err
}

// crossGaps returns the position from which to read. If ContinueAt changes it, that is committed as a snapshot of its own.
func (w *writer) crossGaps(ctx context.Context, state *source.State, at source.Position) (source.Position, error) {
	gaps, err := w.base.check(w.Topic.Name, state)
	if !w.ContinueAt.Given() {
		return at, err
	}
	if w.ContinueAt.AtTable() && at.TopicID != state.TopicID {
		if err := w.followMirror(ctx, state, gaps); err != nil {
			return at, err
		}
	}
	if at, gaps, err = w.ContinueAt.Apply(state, at, gaps); err != nil {
		return at, err
	}
	note := "--continue-at has no effect, because there is no gap: remove it, so that a later gap stops the command"
	if len(gaps) > 0 {
		layout, err := w.base.layout()
		if err != nil {
			return at, err
		}
		if err := w.commit(ctx, columns.Batch{Layout: layout}, at, gaps); err != nil {
			return at, err
		}
		note = fmt.Sprintf("continuing after a gap, which chronik table status %s lists", w.Table)
	}
	w.Observer.Note(note)
	if slices.ContainsFunc(gaps, func(g source.Gap) bool { return g.To < g.From && g.Cause != source.Uncertain }) {
		w.Observer.Note("an offset can now occur twice in the table: to find each key's latest row, order rows by _time instead of _offset")
	}
	w.ContinueAt = source.ContinueAt{}
	return at, nil
}

// followMirror sets the ends of the gaps if the topic is a standby's copy of the table's topic.
func (w *writer) followMirror(ctx context.Context, state *source.State, gaps []source.Gap) error {
	mirror, err := w.Topic.Cluster.Mirror(ctx, w.Topic.Name)
	switch {
	case errors.Is(err, client.ErrNoLinks):
		return fmt.Errorf("--continue-at table must know whether %s was a mirror topic, but %w (chronik acl allow USER describe --cluster)", w.Topic.Name, err)
	case err != nil:
		return ClusterError(w.Topic.Name, err)
	case mirror == nil || mirror.Topic != w.base.checkpoint.TopicID:
		return nil
	}
	return state.FollowMirror(mirror, gaps)
}

// hiddenWait is how long UntilEnd waits for an open transaction that hides committed records.
const hiddenWait = 15 * time.Second

// ends returns the offsets that the writer must reach, or nil if it follows the topic.
func (w *writer) ends(ctx context.Context, state *source.State) (ends []int64, err error) {
	if !w.UntilEnd && !w.takesTurns {
		return nil, nil
	}
	if w.UntilEnd && w.until == nil {
		if w.until, err = w.awaitTransactions(ctx, state); err != nil {
			return nil, err
		}
	}
	for _, p := range cmp.Or(w.until, state).Partitions {
		ends = append(ends, p.Stable)
	}
	return ends, nil
}

// awaitTransactions returns the topic's state once no open transaction hides records that were committed at the start.
// If one remains, it sets w.hidden.
func (w *writer) awaitTransactions(ctx context.Context, start *source.State) (*source.State, error) {
	open := map[int32]client.Extent{}
	for i, p := range start.Partitions {
		if p.Stable < p.End {
			open[int32(i)] = client.Extent{Start: p.Stable, End: p.End}
		}
	}
	if len(open) == 0 {
		return start, nil
	}

	w.hidden = nil
	_, err := w.Topic.Cluster.StableEnds(ctx, w.Topic.Name, open, hiddenWait)
	if errors.Is(err, client.ErrHidden) {
		w.hidden = err
	} else if err != nil {
		return nil, ClusterError(w.Topic.Name, err)
	}

	now, err := w.Topic.Inspect(ctx, source.Position{})
	if err != nil {
		return nil, ClusterError(w.Topic.Name, err)
	}
	return now, nil
}
