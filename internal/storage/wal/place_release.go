package wal

import (
	"github.com/chronik-go/chronik/internal/storage/extent"
)

// This file releases the extents that the log no longer needs, and asks for the checkpoints that allow it.

// unneededExtents removes from the group the extents that it no longer needs, and returns them. history is
// Limits.ExtentHistory. mu must be held.
func (g *Group) unneededExtents(history int64) (free []*extent.File) {
	var later int64 // bytes in the extents after x
	for _, x := range g.extents {
		later += x.Size()
	}

	keep := g.extents[:0]
	for _, x := range g.extents {
		later -= x.Size()
		// The entries of an ended extent are readable until the group has written enough after
		// it, for followers that are a little behind. But the records of a deleted segment must go.
		old := g.extent == nil || later >= history || x.Orphaned()
		switch {
		case x == g.extent:
			// It is being written, so it stays.
		case x.obsolete || x.last < g.locFirst || x.last < x.first:
			free = append(free, x.File)
			continue
		case x.last <= g.written.cpIndex && old:
			g.trimLocs(x.last + 1)
			free = append(free, x.File)
			continue
		}
		keep = append(keep, x)
	}

	clear(g.extents[len(keep):])
	g.extents = keep
	return free
}

// releaseCovered releases the extents of all groups that are not needed any more.
func (l *Log) releaseCovered() {
	var free []*extent.File
	for _, id := range l.Groups() {
		if g := l.Group(id); g != nil && len(g.extents) > 0 {
			g.mu.Lock()
			free = append(free, g.unneededExtents(l.opt.Limits.ExtentHistory)...)
			g.mu.Unlock()
		}
	}
	l.release(free)
}

// freeExtents releases the extents that the items' groups do not need any more.
func (l *Log) freeExtents(items []*item) {
	var free []*extent.File
	for _, it := range items {
		if it.group != nil && it.kind != KindEntry {
			it.group.mu.Lock()
			free = append(free, it.group.unneededExtents(l.opt.Limits.ExtentHistory)...)
			it.group.mu.Unlock()
		}
	}
	l.release(free)
}

// release gives extents back to the pool, which removes them. The records that say that they are
// not needed are synced first. If that fails, a restart may need the extents, so they stay until
// then.
//
// It is possible that no block records that sync yet. If a segment truncated the extent now, a block of cached writes
// could look unfinished after a power cut. That can't happen to an extent that a checkpoint covers: the segment holds
// all its entries, and truncates an extent only if it lacks some. Before releasing an extent for any other reason, the
// caller must call stateDurable.
func (l *Log) release(free []*extent.File) {
	if len(free) == 0 {
		return
	}
	if err := l.syncActive(); err != nil {
		l.wr.extents.kept = append(l.wr.extents.kept, free...)
		l.fail(err)
		return
	}
	l.extents.Release(free)
}

// askForCheckpoints asks groups for a checkpoint if they have written much to extents since their
// last one, because a restart copies these entries.
func (l *Log) askForCheckpoints() {
	for _, g := range l.wr.extents.grown {
		g.mu.Lock()
		live := g.liveBytes(l.opt.MaxBytes / 2)
		last := g.locEnd() - 1
		g.mu.Unlock()
		if live > l.opt.MaxBytes/2 {
			l.opt.OnPinned(g.id, last)
		}
	}
	l.wr.extents.grown = emptied(l.wr.extents.grown)

	if l.wr.extents.added >= l.opt.MaxBytes/4 {
		l.wr.extents.added = 0
		l.boundCopies()
	}
}

// usedExtents returns the extents of all groups, and those that could not be released.
func (l *Log) usedExtents() (used []*extent.File) {
	used = append(used, l.wr.extents.kept...)
	for _, id := range l.Groups() {
		for _, x := range l.groups[id].extents {
			used = append(used, x.File)
		}
	}
	return used
}

// boundCopies keeps the bytes that a restart would copy near twice MaxBytes, however many groups
// have extents. Above that, it requests a checkpoint from each group whose live bytes are at least
// the average. The writer calls it.
func (l *Log) boundCopies() {
	type share struct {
		group     uint64
		lastIndex uint64
		liveBytes int64
	}

	var shares []share
	var total int64
	for _, id := range l.Groups() {
		g := l.Group(id)
		if g == nil || len(g.extents) == 0 {
			continue
		}

		g.mu.Lock()
		s := share{group: id, lastIndex: g.locEnd() - 1, liveBytes: g.liveBytes(l.opt.MaxBytes / 2)}
		g.mu.Unlock()
		shares = append(shares, s)
		total += s.liveBytes
	}
	if total <= 2*l.opt.MaxBytes {
		return
	}

	average := total / int64(len(shares))
	for _, s := range shares {
		if s.liveBytes >= average {
			l.opt.OnPinned(s.group, s.lastIndex)
		}
	}
}
