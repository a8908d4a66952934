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

	var bytes, records int
	for rest := entries; len(rest) > 0; {
		run := rest[:1]
		if p.machine.Leading() == notLeading {
			run = rest[:p.appender.RunLength(rest)]
		}
		rest = rest[len(run):]

		appended, err := p.applyRun(run)
		if err != nil {
			err = p.applyFailed(err)
			return fmt.Errorf("entry %d of term %d: %w", run[0].GetIndex(), run[0].GetTerm(), err)
		}
		bytes += appended
		if appended > 0 {
			records += p.appender.Batches().Records()
		}
	}

	if bytes > 0 && p.machine.Leading() != notLeading {
		p.meter.noteProduced(bytes, records)
	}
	if len(entries) > 0 {
		p.manager.markDirty(p, bytes)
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

// applyRun applies one entry, or several with batches. It returns the bytes that it has appended to the segments. The
// state advances entry by entry, as on a replica that applies them singly.
func (p *Partition) applyRun(run []*raftpb.Entry) (bytes int, err error) {
	first := run[0]
	if first.GetType() != raftpb.EntryNormal || len(first.Data) == 0 {
		p.machine.Apply(first, state.Batches{}) // Raft's own entries only advance the applied index.
		return 0, nil
	}
	if state.IsCommand(first.Data) {
		return p.applyCommand(first)
	}

	bytes, err = p.appender.Append(run, appender.Expected{
		Offset:       p.offsets.HighWatermark(),
		PreparedHere: len(run) == 1 && p.machine.PreparedHere(first),
		OlderLeader:  p.upkeep.olderEntries.possible(),
	})
	if err != nil {
		return 0, err
	}

	rest := p.appender.Batches()
	last := len(run) - 1
	for _, e := range run[:last] {
		var batches state.Batches
		batches, rest = rest.Split(len(e.Data))
		p.machine.Apply(e, batches)
	}
	p.machine.Apply(run[last], rest)
	return bytes, nil
}

// applyCommand is applyRun for a command.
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
