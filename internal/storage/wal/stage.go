package wal

import (
	"bytes"
	"fmt"
)

// This file adds writes to the readers' view of a group, before they are queued for the writer.

// stage adds a write to the readers' view and numbers it. After an error nothing has changed.
func (g *Group) stage(it *item) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if err := g.checkWrite(it); err != nil {
		return err
	}

	g.staged++
	it.writeNo = g.staged

	if it.hasHS {
		g.hs = it.hs
	}
	if it.cp != nil {
		g.resetTo(*it.cp)
		g.truncatedBy = it.writeNo
	}
	if len(it.entries) > 0 {
		g.stageEntries(it)
	}
	g.mark.stage(g, it)
	return nil
}

// checkWrite returns why the group can't accept a write, or nil. mu must be held.
func (g *Group) checkWrite(it *item) error {
	if g.damage != nil {
		return g.damagedError()
	}

	// The entries must begin in (floor, last+1]. A snapshot in the same write replaces the log first.
	last := g.last
	floor := g.cp.Index
	if it.cp != nil {
		if it.cp.Index < g.cp.Index {
			return fmt.Errorf("%w: group %d: snapshot at %d below the checkpoint at %d", ErrOutOfOrder, g.id, it.cp.Index, g.cp.Index)
		}
		last = it.cp.Index
		floor = it.cp.Index
	}

	for i := range it.entries {
		e := it.entries[i]
		consecutive := e.GetIndex() == it.entries[0].GetIndex()+uint64(i)
		joinsLog := e.GetIndex() > floor && e.GetIndex() <= last+uint64(i)+1
		if !consecutive || !joinsLog || len(e.Data) > maxEntrySize {
			return fmt.Errorf("%w: group %d: entry %d of %d bytes after %d, checkpoint %d",
				ErrOutOfOrder, g.id, e.GetIndex(), len(e.Data), last, floor)
		}
	}
	return nil
}

// damagedError returns the error for writes to a corrupt group. mu must be held.
func (g *Group) damagedError() error {
	return fmt.Errorf("%w: group %d: %s", ErrDamaged, g.id, g.damage.Reason)
}

// stageCheckpoint makes the item's checkpoint the group's latest one, and numbers the write. If
// there is nothing to write, it.group becomes nil: the checkpoint can't be accepted, or adds nothing
// to the latest one.
func (g *Group) stageCheckpoint(it *item) {
	g.mu.Lock()
	defer g.mu.Unlock()

	older := it.cp.Index < g.cp.Index
	repeated := it.cp.Index == g.cp.Index && bytes.Equal(it.cp.Local, g.cp.Local)
	switch {
	case g.damage != nil:
		it.refuse(g.damagedError())
	case it.cp.Index > g.last:
		it.refuse(fmt.Errorf("%w: group %d: checkpoint at %d above the last entry %d", ErrOutOfOrder, g.id, it.cp.Index, g.last))
	case older && len(it.cp.Local) > 0: // the latest checkpoint may need files that it.cp omits
		it.refuse(fmt.Errorf("%w: group %d: checkpoint at %d below the one at %d", ErrOutOfOrder, g.id, it.cp.Index, g.cp.Index))
	case older || repeated:
		it.group = nil
	default:
		g.staged++
		it.writeNo = g.staged
		g.cp = *it.cp
		g.applied = max(g.applied, g.cp.Index)
		it.addHardState(g)
	}
}

// stageDamage marks the group as corrupt and fills in the item that records this. Only the group's term and vote can
// still be trusted. If a read has found corruption before, that Damage is kept instead of d. It becomes durable only
// with this item.
func (g *Group) stageDamage(it *item, d Damage) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.damage == nil {
		g.damage = &d
	}

	cp := g.cp
	g.resetTo(cp)
	it.cp = &cp
	it.damage = g.damage
	it.addHardState(g)

	g.staged++
	it.writeNo = g.staged
	g.truncatedBy = it.writeNo
}

// stageRemoval marks the group as removed, and frees its entries in memory.
func (g *Group) stageRemoval() {
	g.mu.Lock()
	defer g.mu.Unlock()

	g.gone = true
	g.placer = nil // Queued items still refer to the group, and would keep the partition in memory through its placer.
	g.dropMemory()
	g.first = g.last + 1
}

// resetTo replaces the readers' view by a checkpoint without entries.
func (g *Group) resetTo(cp Checkpoint) {
	g.dropMemory()
	g.cp = cp
	g.first = cp.Index + 1
	g.last = cp.Index
	g.stable = cp.Index
	g.applied = max(g.applied, cp.Index)
	g.runs = append(g.runs[:0], run{from: cp.Index, term: cp.Term})
}

// stageEntries replaces the entries of the readers' view from the item's first index on.
func (g *Group) stageEntries(it *item) {
	from := it.entries[0].GetIndex()
	replaces := from <= g.last
	if replaces {
		g.truncatedBy = it.writeNo
		g.stable = min(g.stable, from-1)
		g.truncateTail(from)
		g.dropCold(from)
	}

	for i := range it.entries {
		e := it.entries[i]
		g.putTerm(e.GetIndex(), e.GetTerm())
		g.account(entryBytes(e))
	}
	g.tail = append(g.tail, it.entries...)
	g.last = it.entries[len(it.entries)-1].GetIndex()
}

// truncateTail removes the entries at or above from. The caller must then set last, on which tailFirst depends.
func (g *Group) truncateTail(from uint64) {
	first := g.tailFirst()
	if from < first {
		g.dropTail(len(g.tail))
		return
	}

	keep := from - first
	g.releaseEntries(g.tail[keep:])
	g.tail = g.tail[:keep]
}

// putTerm records the term of index, and forgets the terms of all higher indexes.
func (g *Group) putTerm(index, term uint64) {
	for n := len(g.runs); n > 0 && g.runs[n-1].from >= index; n-- {
		g.runs = g.runs[:n-1]
	}
	if n := len(g.runs); n == 0 || g.runs[n-1].term != term {
		g.runs = append(g.runs, run{from: index, term: term})
	}
}
