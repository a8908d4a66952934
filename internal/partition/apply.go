package partition

import (
	"errors"
	"fmt"
	"syscall"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/partition/share"
	"github.com/chronik-go/chronik/internal/partition/store"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment"
)

// Apply implements multiraft.StateMachine: it carries out the leader's decisions. If it can't, the
// replica is fenced.
func (p *Partition) Apply(entries []*raftpb.Entry) error {
	if fault := p.fault.Load(); fault != nil {
		return *fault
	}
	before := p.visibleOffsets()
	termBefore := p.leading.Load()

	var bytes, records int
	for rest := entries; len(rest) > 0; {
		run := rest[:p.runLength(rest)]
		rest = rest[len(run):]

		appended, err := p.applyRun(run)
		if err != nil {
			p.applyFailed(err)
			return fmt.Errorf("entry %d of term %d: %w", run[0].GetIndex(), run[0].GetTerm(), err)
		}
		bytes += appended
		if appended > 0 {
			records += countRecords(p.entryHeaders)
		}
	}

	if bytes > 0 && p.leading.Load() != notLeading {
		p.noteProduced(bytes, records)
	}
	if len(entries) > 0 {
		p.manager.markDirty(p, bytes)
		p.unstageUpTo(entries[len(entries)-1].GetIndex())
	}

	after := p.visibleOffsets()
	if after != before || p.leading.Load() != termBefore {
		p.wakeReadable(changeBetween(before, after, bytes))
	}
	return nil
}

// applyFailed fences the replica, unless the error only says that it was closed.
func (p *Partition) applyFailed(err error) {
	if errors.Is(err, multiraft.ErrStopped) {
		return
	}
	p.fault.CompareAndSwap(nil, new(err))
	p.leading.Store(notLeading)
	p.wakeAll()
}

// applyEntry applies one entry, and returns the bytes that it has appended to the segments.
func (p *Partition) applyEntry(e *raftpb.Entry) (bytes int, err error) {
	if e.GetType() != raftpb.EntryNormal || len(e.Data) == 0 { // Raft's own entries only advance the applied index.
		p.commitState(e, nil, nil)
		return 0, nil
	}
	if isCommand(e.Data) {
		return p.applyCommand(e)
	}

	bytes, err = p.appendBatches(e)
	if err != nil {
		return 0, err
	}
	p.commitState(e, p.entryHeaders, nil)
	return bytes, nil
}

// applyCommand is applyEntry for a command.
func (p *Partition) applyCommand(e *raftpb.Entry) (bytes int, err error) {
	c, err := decodeCommand(e.Data)
	if err != nil {
		return 0, err
	}

	switch c.kind {
	case commandList:
		return 0, p.tier.applyList(e)
	case commandImport:
		return p.tier.applyImport(e)
	case commandMirror:
		return 0, p.mirror.apply(e)
	case commandAdopt:
		return 0, p.adoptFetched(e, c.arg)
	case commandShare:
		p.shares.entryOps, err = share.DecodeOps(commandBody(e.Data))
		if err != nil {
			return 0, err
		}
	}

	p.commitState(e, nil, &c)
	if c.kind == commandLogStart {
		return 0, p.moveLogStart()
	}
	return 0, nil
}

// appendBatches appends an entry's batches to the segments. A batch that the segments already hold is compared with the
// stored one instead. The headers of all batches are left in entryHeaders, and the markers in entryMarkers.
func (p *Partition) appendBatches(e *raftpb.Entry) (bytes int, err error) {
	preparedHere := p.prepared(e)
	p.entryHeaders = p.entryHeaders[:0]
	p.entryMarkers = p.entryMarkers[:0]

	g := p.store.Acquire()
	defer p.store.Release()
	if g == nil {
		return 0, multiraft.ErrStopped
	}
	g.Appending.Lock()
	defer g.Appending.Unlock()

	stored, err := p.scanBatches(g, e.Data, preparedHere)
	if err != nil {
		return 0, err
	}
	missing := e.Data[stored:]
	if len(missing) == 0 {
		return 0, nil
	}

	location := p.placed(e.GetIndex(), stored)
	doubtful := !preparedHere && p.upkeep.olderEntries.possible()
	add := func(suffix []byte) error { // suffix is all of missing, or the part that a full disk has rejected.
		at := location
		at.Off += int64(len(missing) - len(suffix))
		return g.Append(suffix, at, doubtful)
	}
	if err := p.append(g, missing, add); err != nil {
		return 0, p.storageFailed("appending to", err)
	}

	p.lastSegment = g.State().LastBase
	return len(missing), nil
}

// scanBatches checks that an entry's batches are intact and continue the applied state, and fills entryHeaders and
// entryMarkers. It returns how many bytes at the start of data the segments already hold. g.Appending is held.
func (p *Partition) scanBatches(g *store.Generation, data []byte, preparedHere bool) (stored int, err error) {
	check := store.CheckBatch
	if preparedHere {
		check = store.CheckHeader
	}
	logEnd := g.State().End
	next := p.applied.end

	for rest := data; len(rest) > 0; {
		h, err := check(rest)
		if err != nil {
			return 0, p.unusable(next, "a committed entry holds an invalid batch: "+err.Error())
		}
		if h.BaseOffset != next {
			return 0, p.unusable(next, fmt.Sprintf("a committed batch has base offset %d", h.BaseOffset))
		}

		if h.BaseOffset < logEnd {
			if err := compare(g, &h, logEnd); err != nil {
				return 0, err
			}
			stored += h.Size()
		}

		if h.IsControl() {
			marker, err := record.ParseMarker(rest[:h.Size()])
			if err != nil {
				return 0, p.unusable(next, "a committed transaction marker can't be read: "+err.Error())
			}
			p.entryMarkers = append(p.entryMarkers, marker)
		}
		p.entryHeaders = append(p.entryHeaders, h)

		next = h.LastOffset() + 1
		rest = rest[h.Size():]
	}
	return stored, nil
}

// append appends data with add. If the disk is full it frees the space that is kept in reserve and
// tries again, since a committed entry can't be skipped.
func (p *Partition) append(g *store.Generation, data []byte, add func([]byte) error) error {
	g.SetConfig(p.manager.topicConfig(p.topic).Segment)
	err := add(data)
	if !errors.Is(err, syscall.ENOSPC) {
		return err
	}

	// The second attempt is made in any case, because another partition may just have freed the reserve.
	freed := p.freeReserve()
	if freed {
		p.logger.Error("the disk is full: writing a committed batch to the reserved space")
	}
	skip, err := store.SkipTo(data, g.State().End, g.State().Holes)
	if err != nil || skip == len(data) {
		return err
	}
	return add(data[skip:])
}

// freeReserve frees the disk space that is kept in reserve, and says whether there was any.
func (p *Partition) freeReserve() bool {
	if p.manager.cfg.FreeReserve == nil {
		return false
	}
	return p.manager.cfg.FreeReserve()
}

// compare checks that a committed batch is the one that the segments hold at its offset.
func compare(g *store.Generation, h *record.Header, logEnd int64) error {
	have, found, err := g.BatchAt(h.LastOffset())
	sameOffsets := have.BaseOffset == h.BaseOffset && have.LastOffsetDelta == h.LastOffsetDelta && have.LeaderEpoch == h.LeaderEpoch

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
	return &store.UnusableError{Dir: g.Dir(), Offset: h.BaseOffset, Reason: "the segment differs from the committed log"}
}

// commitState updates the applied state with an entry's batches and its command, which may be nil.
func (p *Partition) commitState(e *raftpb.Entry, batches []record.Header, c *command) {
	p.mu.Lock()
	defer p.mu.Unlock()

	st := &p.applied
	if e.GetTerm() != st.term {
		p.shares.priorTerm = st.term
	}
	st.index = e.GetIndex()
	st.term = e.GetTerm()

	for i := range batches {
		p.commitBatch(&batches[i], e.GetIndex())
	}
	if c != nil {
		p.commitCommand(c)
	}

	p.aging.count()
	if p.overlay.term == e.GetTerm() {
		p.overlay.release(st.end)
	}
	p.publish()
	p.tier.cutIfDue()
	p.checker.NoteApplied(st.point())
}

// commitBatch updates the applied state with a batch of the entry at index. A control batch consumes the first of
// entryMarkers. mu is held.
func (p *Partition) commitBatch(h *record.Header, index uint64) {
	st := &p.applied
	switch {
	case h.IsControl():
		st.producers.ObserveMarker(&p.entryMarkers[0], h, index)
		p.entryMarkers = p.entryMarkers[1:]
	case h.ProducerID >= 0:
		st.producers.Observe(h, index)
	}

	st.mirror.observe(h, st.producers)
	st.end = h.LastOffset() + 1
	st.checksum += record.Sum(*h)
}

// commitCommand updates the applied state with a command. mu is held.
func (p *Partition) commitCommand(c *command) {
	st := &p.applied
	switch c.kind {
	case commandLogStart:
		st.start = max(st.start, min(c.arg, st.end))
		st.shares.Trim(min(c.arg, st.end))
	case commandAdopt:
		st.end = max(st.end, c.arg) // Compaction may have left a gap.
	case commandShare:
		p.shares.apply()
	case commandExpireProducers:
		st.producers.Expire(uint64(c.arg))
		p.manager.enqueue(p, taskSweep)
	}

	if c.change != nil {
		c.change(st)
	}
}

// publish copies the applied state's high watermark, last stable offset and related offsets to the fields that readers
// load without a lock. The order of the stores matters: see Partition. mu is held.
func (p *Partition) publish() {
	st := &p.applied
	p.lastAbort.Store(st.producers.LastAbort())
	p.mirror.filled.Store(st.mirror.Filled)
	p.highWatermark.Store(st.end)

	stable := st.producers.LastStable(st.end, noProducer)
	start := min(st.start, st.end)
	p.lastStable.Store(max(stable, start))
}

// moveLogStart passes the applied log start offset on to the segments. The files are removed later (removeOld).
func (p *Partition) moveLogStart() error {
	start := p.applied.start
	err := p.store.With(func(l *segment.Log) error {
		l.SetStart(start)
		return nil
	})
	if err == nil && start > p.logStart.Load() {
		p.logStart.Store(start)
	}
	if p.health.Ineligible() { // the corruption may lie below the new start
		p.manager.enqueue(p, taskRepair)
	}
	return err
}

// unstageUpTo discards a staged generation for a snapshot at or below index. Entries have been
// applied that far, so raft will not install it.
func (p *Partition) unstageUpTo(index uint64) {
	if staged, _, ok := p.store.Staged(); ok && index >= staged {
		p.store.Unstage()
		p.manager.enqueue(p, taskRetire)
	}
}
