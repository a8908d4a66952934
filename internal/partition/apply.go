package partition

import (
	"errors"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/partition/appender"
	"github.com/chronik-go/chronik/internal/partition/state"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/segment"
)

// Apply implements multiraft.StateMachine: it carries out the leader's decisions. If it can't, the
// replica is fenced.
func (p *Partition) Apply(entries []*raftpb.Entry) error {
	if fault := p.role.Fault(); fault != nil {
		return fault
	}
	before := visibleOffsetsOf(p.offsets, p.appender.LastSegment())
	termBefore := p.machine.Leading()

	var total applied
	var bytes, records int
	for _, e := range entries {
		appended, err := p.applyEntry(e)
		if err != nil {
			err = p.applyFailed(err)
			return fmt.Errorf("entry %d of term %d: %w", e.GetIndex(), e.GetTerm(), err)
		}

		total.entryBytes += int64(len(e.Data))
		if appended > 0 {
			bytes += appended
			records += p.appender.Batches().Records()
			total.toFile = total.toFile || !p.appender.Buffered()
		}
	}
	total.recordBytes = int64(bytes)

	if bytes > 0 && p.machine.Leading() != notLeading {
		p.meter.noteProduced(bytes, records)
	}
	if len(entries) > 0 {
		p.manager.noteApplied(p, total)
		p.unstageUpTo(entries[len(entries)-1].GetIndex())
	}

	after := visibleOffsetsOf(p.offsets, p.appender.LastSegment())
	if after != before || p.machine.Leading() != termBefore {
		p.wakeReadable(changeBetween(before, after, bytes))
	}
	return nil
}

// applyFailed fences the replica, unless the error only says that it was closed. It returns the error to report.
func (p *Partition) applyFailed(err error) error {
	if write, ok := errors.AsType[*appender.WriteError](err); ok {
		err = p.storageFailed("appending to", write.Err)
	}
	if errors.Is(err, multiraft.ErrStopped) {
		return err
	}

	p.role.Fail(err)
	p.machine.StopServing()
	p.wakeAll()
	return err
}

// applyEntry applies one entry. It returns the bytes that it has appended to the segments.
func (p *Partition) applyEntry(e *raftpb.Entry) (bytes int, err error) {
	if e.GetType() != raftpb.EntryNormal || len(e.Data) == 0 {
		p.machine.Apply(e, state.Batches{}) // Raft's own entries only advance the applied index.
		return 0, nil
	}
	if state.IsCommand(e.Data) {
		return p.applyCommand(e)
	}

	bytes, err = p.appender.Append(e, appender.Expected{
		Offset:       p.offsets.HighWatermark(),
		PreparedHere: p.machine.PreparedHere(e),
		OlderLeader:  p.upkeep.olderEntries.possible(),
	})
	if err != nil {
		return 0, err
	}

	p.machine.Apply(e, p.appender.Batches())
	return bytes, nil
}

// applyCommand is applyEntry for a command.
func (p *Partition) applyCommand(e *raftpb.Entry) (bytes int, err error) {
	c, err := state.DecodeCommand(e.Data)
	if err != nil {
		return 0, err
	}

	switch c.Kind {
	case state.CommandLogStart:
		start := p.machine.ApplyLogStart(e, c.Arg)
		err = p.moveLogStart(start)
	case state.CommandExpireProducers:
		p.machine.ApplyExpiry(e, uint64(c.Arg))
		p.manager.enqueue(p, taskSweep)
	case state.CommandShare:
		err = p.machine.ApplyShares(e, p.shares.opApplied)
	case state.CommandAdopt:
		var fetched state.Batches
		fetched, err = p.appender.Stored(p.offsets.HighWatermark(), c.Arg)
		if err == nil {
			p.machine.ApplyAdopt(e, fetched, c.Arg)
		}
	case state.CommandList:
		err = p.tier.applyList(e)
	case state.CommandImport:
		bytes, err = p.applyImport(e)
	case state.CommandMirror:
		err = p.machine.ApplyMirror(e)
	}
	return bytes, err
}

// applyImport carries out a state.CommandImport, and returns the bytes that it has appended. After the last step of a
// restore, the partition serves clients.
func (p *Partition) applyImport(e *raftpb.Entry) (bytes int, err error) {
	step, groups, err := decodeImport(e)
	if err != nil {
		return 0, err
	}
	if !p.machine.AwaitsImport(step.From) {
		p.machine.Apply(e, state.Batches{})
		return 0, nil
	}
	if err := p.appender.Import(step.Batches, step.SkipTo, step.Holes); err != nil {
		return 0, err
	}

	bytes = len(step.Batches)
	effect := state.ImportStep{SkipTo: step.SkipTo, Last: step.Last, Start: step.Start, Shares: groups}
	start := p.machine.ApplyImport(e, p.appender.Batches(), effect)
	if !step.Last {
		return bytes, nil
	}

	if err := p.moveLogStart(start); err != nil {
		return bytes, err
	}
	p.machine.EndImport(p.LeaderReady)
	if b := p.manager.cfg.Bucket; b != nil {
		b.Restored()
	}
	return bytes, nil
}

// moveLogStart passes the applied log start offset on to the segments. The files are removed later (removeOld).
func (p *Partition) moveLogStart(start int64) error {
	err := p.store.With(func(l *segment.Log) error {
		l.SetStart(start)
		return nil
	})
	if err == nil && start > p.offsets.LogStart() {
		p.offsets.SetLogStart(start)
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
