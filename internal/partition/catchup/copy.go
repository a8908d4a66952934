package catchup

import (
	"errors"
	"fmt"

	"github.com/chronik-go/chronik/internal/base/probe"
	"github.com/chronik-go/chronik/internal/partition/store"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment"
)

var probeLed = probe.New("a follower went on by a delta after it had led")

// flushBytes is how much a catch-up appends between two flushes. It bounds the segment index pages
// that are buffered in memory.
const flushBytes = 1 << 30

// openGeneration creates an empty generation for a full copy. It discards any generation that the attempt has begun to
// fill.
func (s *Stager) openGeneration(a *attempt) error {
	s.mu.Lock()
	if a.gen != nil && !a.finished {
		s.cfg.Store.Retire(a.gen)
		a.gen = nil
	}
	s.mu.Unlock()
	s.cfg.Store.Unstage()
	if err := s.removeRetired(); err != nil {
		return err
	}
	dir := s.cfg.Store.Path(a.target.Index)
	if err := s.cfg.Node.FS.RemoveAll(dir); err != nil {
		return s.failure("clearing", err)
	}
	g, err := s.cfg.Store.OpenLog(s.cfg.Store.Empty(a.target.Index, a.start), s.cfg.Partition.SegmentConfig())
	if err != nil {
		return s.failure("opening", err)
	}
	s.mu.Lock()
	cancelled := a.finished
	if cancelled {
		s.cfg.Store.Retire(g)
	} else {
		a.gen = g
	}
	s.mu.Unlock()
	if cancelled {
		return ErrSuperseded
	}
	return nil
}

// failure wraps an error of the new generation, on which nothing depends yet: the attempt fails,
// and the node goes on. Only a failed sync stops the node, because the disk's content is unknown
// after that (docs/internals/raft.md, rule 11).
func (s *Stager) failure(op string, err error) error {
	if err == nil {
		return nil
	}
	var failed *segment.IOError
	if errors.As(err, &failed) && failed.Op == "sync" {
		return s.cfg.Partition.StorageFailed(op+" a new generation of", err)
	}
	return fmt.Errorf("%s a new generation of %s-%d: %w: %w", op, s.cfg.Topic, s.cfg.Index, store.ErrStorage, err)
}

// inUse wraps an error from writing to the generation in use. After a full disk only the attempt
// fails, because the generation is unchanged. Other errors go to StorageFailed.
func (s *Stager) inUse(op string, err error) error {
	if segment.DiskFull(err) {
		return s.failure(op, err)
	}
	return s.cfg.Partition.StorageFailed(op, err)
}

func (s *Stager) removeRetired() error {
	return s.failure("removing the files replaced by", s.cfg.Store.RemoveRetired())
}

// takeState appends a part of the state. After the last part the attempt goes on with the records.
func (s *Stager) takeState(a *attempt, c *Chunk) (progress bool, err error) {
	t := &a.target
	switch {
	case c.Status == Deferred || c.Status == OK && c.From != a.next:
		return false, nil
	case c.Status != OK || c.End-c.From != int64(len(c.Batches)) || c.End > t.StateBytes:
		return false, fmt.Errorf("%w: no part of the state at %d from byte %d on", ErrMalformed, t.Index, a.next)
	}
	if a.state, a.next = append(a.state, c.Batches...), c.End; a.next < t.StateBytes {
		return true, nil
	}
	err = t.TakeState(a.state)
	a.state, a.begun, t.StateBytes = nil, false, 0
	return true, err
}

// takeChunk checks a chunk and appends its batches. A chunk that arrives out of order is dropped, and requested again
// later.
func (s *Stager) takeChunk(g *store.Generation, a *attempt, c *Chunk) (progress bool, err error) {
	switch {
	case a.target.StateBytes > 0:
		return s.takeState(a, c)
	case c.Status == Unavailable || c.Status == Deferred:
		return false, nil
	case c.Status == BelowStart && a.verify && c.Start <= g.State().End:
		a.next, a.verify = g.State().End, false // the source has deleted the batch that was to be compared
		return true, nil
	case c.Status == BelowStart:
		if c.Start > a.next { // else it answers an earlier request
			a.full, a.begun, a.start = true, false, c.Start // starts over with a full copy
		}
		return false, nil
	case c.From != a.next:
		return false, nil
	}
	first, err := c.Check()
	if err == nil && c.End > a.target.End {
		err = errors.New("more than was asked for")
	}
	if err != nil {
		return false, fmt.Errorf("%w: batches from %d to %d for [%d, %d): %w", ErrMalformed, first, c.End, c.From, a.target.End, err)
	}
	if limit := s.limit(); a.throttleable && limit != nil {
		limit.Spend(len(c.Batches) + chunkHeader)
	}
	switch {
	case s.lacksTombstones(a, c):
		return false, nil
	case a.full:
		return true, s.appendFull(g, a, c)
	}

	progress, err = s.appendDelta(g, a, c, first)
	if err != nil || !progress {
		return progress, err
	}
	if err := s.writeBack(g, a); err != nil {
		return false, s.inUse("staging into", err)
	}
	return true, nil
}

// lacksTombstones restarts the attempt with a full copy if the source deleted a tombstone that this
// replica never saw: a record that the tombstone deleted may be here, and nothing that the source
// sends would delete it.
func (s *Stager) lacksTombstones(a *attempt, c *Chunk) bool {
	from := c.From
	if a.verify {
		from++ // the offset at which this replica's log ends
	}
	switch {
	case c.Horizon <= from:
		return false
	case a.full && !a.copying:
		a.copying, a.horizon = true, c.Horizon // nothing is here yet
		return false
	case a.full && c.Horizon <= a.horizon:
		return false
	}
	s.cfg.Logger.Warn("tombstones that this replica has not seen are gone from the leader's log: fetching a full copy", "next", c.From, "removed_below", c.Horizon)
	a.full, a.begun = true, false
	return true
}

// appendDelta appends to the generation in use.
func (s *Stager) appendDelta(g *store.Generation, a *attempt, c *Chunk, first int64) (progress bool, err error) {
	g.Appending.Lock()
	defer g.Appending.Unlock()
	skip, err := store.SkipTo(c.Batches, g.State().End, c.Holes)
	if err != nil || a.verify && !sameLast(g, c) {
		// This replica's log ends inside one of the leader's batches, or its last batch differs
		// from the leader's: the logs have diverged.
		s.cfg.Logger.Error("own log differs from the leader's: fetching a full copy", "end", g.State().End, "batch", first)
		a.full, a.begun = true, false
		return false, nil
	}
	a.verify = false
	if c.Holes > c.From {
		g.AllowHoles(min(c.Holes, a.target.End), 0)
	}
	if skip < len(c.Batches) && a.target.HasLed {
		probeLed.Reached()
	}
	if err := s.append(g, a, c.Batches[skip:], c.End); err != nil {
		return false, s.inUse("staging into", err)
	}
	return true, nil
}

// append appends the source's batches below the offset end.
func (s *Stager) append(g *store.Generation, a *attempt, batches []byte, end int64) error {
	if err := g.AppendFetched(batches, end); err != nil {
		return err
	}

	a.next = g.State().End
	a.unflushed += int64(len(batches))
	return nil
}

// writeBack waits until the disk has the appended batches, so the disk paces the catch-up. The caller must not hold
// Generation.Appending, for which the applier may wait.
func (s *Stager) writeBack(g *store.Generation, a *attempt) error {
	g.Writeback(ioClass(a.throttleable), false)
	if a.unflushed < flushBytes {
		return nil
	}

	a.unflushed = 0
	_, err := s.cfg.Store.Flush(g)
	return err
}

// sameLast reports whether a chunk begins with the last batch of this replica's log. Either side
// may have compacted this batch.
func sameLast(g *store.Generation, c *Chunk) bool {
	h, err := record.ParseHeader(c.Batches)
	if err != nil || h.BaseOffset >= g.State().End {
		return true // the source has compacted it away
	}
	own, ok, err := g.BatchAt(h.LastOffset())
	switch compacted := h.LastOffset() < max(c.Holes, g.State().Holes); {
	case err != nil: // the local batch is corrupt or trimmed; within a leader epoch, an offset identifies a batch
		return compacted || g.EpochAt(h.LastOffset()) == h.LeaderEpoch
	case compacted:
		return !ok || own.LeaderEpoch == h.LeaderEpoch && own.BaseOffset == h.BaseOffset && own.LastOffsetDelta == h.LastOffsetDelta
	}
	return ok && own == h
}

// appendFull appends to the new generation. It begins with the batch that holds the log start or,
// if compaction has removed that, the first one after it.
func (s *Stager) appendFull(g *store.Generation, a *attempt, c *Chunk) error {
	a.copying = true
	own, horizon := g.State(), min(c.Horizon, a.target.End)
	if horizon > a.start {
		horizon = max(horizon, own.Horizon+1)
	} else if own.Horizon > a.start {
		horizon = own.Horizon // after a decrease, a replica that fetches from here could miss a later increase
	}
	a.gen.AllowHoles(min(c.Holes, a.target.End), horizon)
	if err := s.append(a.gen, a, c.Batches, c.End); err != nil {
		return s.failure("filling", err)
	}
	return s.failure("filling", s.writeBack(a.gen, a))
}

// complete makes everything that was fetched durable, and finishes the attempt. The checkpoint
// that installs the snapshot gets the manifest of this flush, or of a later one.
func (s *Stager) complete(g *store.Generation, a *attempt) error {
	l := g
	if a.full {
		l = a.gen
	}
	if end := l.State().End; end < a.target.End || a.full && end != a.target.End {
		return fmt.Errorf("%w: staged up to %d of %d", ErrMalformed, end, a.target.End)
	}
	switch _, err := s.cfg.Store.Flush(l); {
	case err != nil && a.full:
		return s.failure("flushing", err)
	case err != nil:
		return s.inUse("flushing", err)
	}
	s.cfg.Store.Unstage()
	if err := s.removeRetired(); err != nil {
		return err
	}
	s.cfg.Logger.Info("snapshot staged", "index", a.target.Index, "whole", a.full, "end", a.target.End)
	s.end(a, nil)
	return nil
}
