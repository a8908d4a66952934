package catchup

import (
	"errors"
	"fmt"

	"github.com/chronik-go/chronik/internal/partition/store"
	"github.com/chronik-go/chronik/internal/probe"
	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/segment"
)

var probeLed = probe.New("a follower went on by a delta after it had led")

// openGeneration makes the empty directory of a new generation.
func (s *Stager) openGeneration(a *attempt) error {
	s.cfg.Store.Unstage()
	if err := s.removeRetired(); err != nil {
		return err
	}
	// The directory in use is made durable first: a restart that found only the new one could not
	// tell why the old one is missing.
	if err := s.cfg.Store.SyncNames(); err != nil {
		return s.cfg.Partition.StorageFailed("syncing the directories of", err)
	}
	dir := s.cfg.Store.Path(a.target.Index)
	if err := s.cfg.Node.FS.RemoveAll(dir); err != nil {
		return s.failure("clearing", err)
	}
	if err := s.cfg.Node.FS.MkdirAll(dir); err != nil {
		return s.failure("making", err)
	}
	g, err := s.cfg.Store.OpenLog(a.target.Index, s.cfg.Partition.SegmentConfig(), a.start, 0)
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
	// Reset makes the first file durable, although it is empty. If there is nothing to fetch, only
	// the name of this file tells a restart where the log starts.
	return s.failure("starting", g.Reset(a.start))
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

// takeChunk checks a chunk and appends its batches. A chunk that is not the next one is dropped: it
// comes again.
func (s *Stager) takeChunk(g *store.Generation, a *attempt, c *Chunk) (progress bool, err error) {
	switch {
	case a.target.StateBytes > 0:
		return s.takeState(a, c)
	case c.Status == Unavailable || c.Status == Deferred:
		return false, nil
	case c.Status == BelowStart && a.verify && c.Start <= g.EndOffset():
		a.next, a.verify = g.EndOffset(), false // the source has deleted the batch that was to be compared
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
	if a.throttleable && s.receivesThrottled() {
		s.cfg.Node.Throttle.Follower.Spend(len(c.Batches) + chunkHeader)
	}
	switch {
	case s.lacksTombstones(a, c):
		return false, nil
	case a.full:
		return true, s.appendFull(g, a, c, first)
	}
	return s.appendDelta(g, a, c, first)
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
	if c.Holes > c.From {
		if err := g.AllowHoles(min(c.Holes, a.target.End), 0); err != nil {
			return false, s.inUse("staging into", err)
		}
	}
	g.Appending.Lock()
	defer g.Appending.Unlock()
	skip, err := store.SkipTo(c.Batches, g.EndOffset(), c.Holes)
	if err != nil || a.verify && !sameLast(g, c) {
		// This replica's log ends inside one of the leader's batches, or its last batch differs
		// from the leader's: the logs have diverged.
		s.cfg.Logger.Error("own log differs from the leader's: fetching a full copy", "end", g.EndOffset(), "batch", first)
		a.full, a.begun = true, false
		return false, nil
	}
	a.verify = false
	if !a.rolled && min(c.Holes, c.End) > g.EndOffset() {
		// The source's gaps must not go into the active file. If an offset there has risen on the
		// disk, its batch could fit into such a gap, and readers would get it at the wrong offset.
		if err := segment.Roll(g.Log); err != nil {
			return false, s.inUse("staging into", err)
		}
		a.rolled = true
	}
	if skip < len(c.Batches) {
		if a.target.HasLed {
			probeLed.Reached()
		}
		if err := g.AppendDoubtful(c.Batches[skip:]); err != nil {
			return false, s.inUse("staging into", err)
		}
	}
	if err := g.Advance(c.End); err != nil {
		return false, s.inUse("staging into", err)
	}
	g.Writeback(false) // else Flush would find all of it, and hold up the log's writes
	a.next = g.EndOffset()
	return true, nil
}

// sameLast reports whether a chunk begins with the last batch of this replica's log. Either side
// may have compacted this batch.
func sameLast(g *store.Generation, c *Chunk) bool {
	h, err := record.ParseHeader(c.Batches)
	if err != nil || h.BaseOffset >= g.EndOffset() {
		return true // the source has compacted it away
	}
	own, crc, ok := g.BatchAt(h.BaseOffset)
	if h.LastOffset() < max(c.Holes, g.CleanPoint().Holes) {
		return !ok || own.LeaderEpoch == h.LeaderEpoch && own.LastOffsetDelta == h.LastOffsetDelta
	}
	return ok && own.LeaderEpoch == h.LeaderEpoch && own.Length == h.Length && crc == h.CRC
}

// appendFull appends to the new generation. It begins with the batch that holds the log start or,
// if compaction has removed that, the first one after it.
func (s *Stager) appendFull(g *store.Generation, a *attempt, c *Chunk, first int64) error {
	a.copying = true
	own, horizon := g.CleanPoint(), min(c.Horizon, a.target.End)
	if horizon > a.start {
		horizon = own.HorizonAfter(horizon)
	} else if own.Horizon > a.start {
		horizon = own.Horizon // a lower one could rise unnoticed by a replica that is fetching from here
	}
	if err := a.gen.AllowHoles(min(c.Holes, a.target.End), horizon); err != nil {
		return s.failure("filling", err)
	}
	if end := a.gen.EndOffset(); first >= 0 && first < end {
		if a.next != a.start || end != a.start {
			return fmt.Errorf("%w: batch at %d, the log ends at %d", ErrMalformed, first, end)
		}
		if err := a.gen.Reset(first); err != nil {
			return s.failure("starting", err)
		}
	}
	err := a.gen.AppendDoubtful(c.Batches)
	if err == nil {
		err = a.gen.Advance(c.End)
	}
	if err != nil {
		return s.failure("filling", err)
	}
	a.gen.SetStartOffset(a.start)
	a.gen.Writeback(false)
	a.next = a.gen.EndOffset()
	return nil
}

// complete makes everything that was fetched durable, and finishes the attempt. It removes all
// generations but the one in use and the new one, so that a restart can tell which of them holds
// the snapshot's records (partition.chooseGeneration).
func (s *Stager) complete(g *store.Generation, a *attempt) error {
	l, keep := g, []uint64{g.Number}
	if a.full {
		l, keep = a.gen, append(keep, a.target.Index)
	}
	if end := l.EndOffset(); end < a.target.End || a.full && end != a.target.End {
		return fmt.Errorf("%w: staged up to %d of %d", ErrMalformed, end, a.target.End)
	}
	end, err := l.Flush()
	switch {
	case err != nil && a.full:
		return s.failure("flushing", err)
	case err != nil:
		return s.inUse("flushing", err)
	case end < a.target.End:
		return fmt.Errorf("%w: flushed up to %d of %d", ErrMalformed, end, a.target.End)
	}
	s.cfg.Store.Unstage()
	if err := s.removeRetired(); err != nil {
		return err
	}
	if err := s.cfg.Store.RemoveExcept(keep...); err != nil {
		return s.failure("making room for", err)
	}
	if err := s.cfg.Store.SyncNames(); err != nil {
		return s.cfg.Partition.StorageFailed("syncing the directories of", err)
	}
	s.cfg.Logger.Info("snapshot staged", "index", a.target.Index, "whole", a.full, "end", a.target.End)
	s.end(a, nil)
	return nil
}
