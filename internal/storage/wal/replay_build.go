package wal

import (
	"fmt"
	"log/slog"
	"maps"
	"slices"
)

// This file turns the result of a replay into the groups and tombstones of a Log. In its functions, firstFile is the
// oldest file of the log.

// build adds the replayed groups to the log, and a tombstone for each removed one. It returns the counters that the
// index of the new file must list.
func (r *replay) build(firstFile uint32) []*counter {
	l := r.log
	nextFile := mkPos(l.files.nextSeq, 0)

	// A group that only an index lists was removed in a file that is not needed any more.
	for id, latest := range r.earlierSeqs {
		if r.groups[id] == nil {
			count := &counter{id: id, latest: latest, done: latest}
			l.removed[id] = &tombstone{count: count, pos: nextFile, retired: true}
		}
	}

	counts := make([]*counter, 0, len(r.groups))
	for _, id := range slices.Sorted(maps.Keys(r.groups)) {
		g := r.groups[id]
		g.count.done = g.count.latest

		switch {
		case g.removed == 0:
			r.addGroup(g, firstFile)
			counts = append(counts, g.count)
		case g.removed.seq() >= firstFile:
			l.removed[id] = &tombstone{count: g.count, pos: g.removed}
			counts = append(counts, g.count)
		default: // The file with the removal record is not needed any more.
			l.removed[id] = &tombstone{count: g.count, pos: nextFile, retired: true}
		}
	}
	return counts
}

// addGroup completes a group that was not removed, and adds it to the log.
func (r *replay) addGroup(g *replayedGroup, firstFile uint32) {
	l := r.log
	g.finish(firstFile)
	if d := g.damage; d != nil {
		l.opt.Logger.Error("a Raft group's log is corrupt: its replica is quarantined until it is replaced",
			slog.Uint64("group", g.id), slog.String("file", d.File), slog.Int64("offset", d.Offset), slog.String("reason", d.Reason))
	}

	l.groups[g.id] = g.Group
	l.files.pin(g.written.pin)
}

// finish completes a group after all files have been read: it finds the remaining kinds of
// corruption, and makes the readers' view.
func (g *replayedGroup) finish(firstFile uint32) {
	g.checkState(firstFile)
	firstReadable := g.checkEntries()

	if g.damage != nil {
		// Only the group's term and vote can still be trusted. It is made to need the oldest file, so
		// that it is soon carried forward as corrupt. Otherwise its records could disappear, and the
		// group would look as if it had never existed.
		g.reset(g.cp)
		g.written.cpPos = mkPos(firstFile, 0)
		g.written.hsPos = mkPos(firstFile, 0)
		g.written.cpIndex = g.cp.Index
	}

	g.finishLocs(firstReadable, firstFile)
	g.finishTerms()
	g.mark.recover(g.Group)
	commit := max(min(g.hs.GetCommit(), g.last), g.cp.Index)
	g.hs = newHardState(g.hs.GetTerm(), g.hs.GetVote(), commit)
	g.stable = g.last
	g.applied = g.cp.Index
	g.written.pin = g.needs()
}

// checkState marks the group as corrupt if its last index, its hard state or its checkpoint may be lost.
func (g *replayedGroup) checkState(firstFile uint32) {
	stateKnown := g.lastKnown && g.written.hsPos != 0
	if u := g.suspectRange; u != nil && !stateKnown {
		g.markDamaged(u.file.name, u.off, u.reason)
	}

	if !g.hasCheckpoint {
		g.markDamaged(fileName(g.log.opt.Dir, firstFile), headerSize, "no checkpoint of the group was found")
	}
	if d := g.cpDamage; d != nil {
		g.markDamaged(d.File, d.Offset, d.Reason)
	}
}

// checkEntries marks the group as corrupt if a live entry is corrupt or missing. It returns the index from which all
// entries are readable.
func (g *replayedGroup) checkEntries() (firstReadable uint64) {
	firstReadable = g.locFirst
	firstLive := g.written.cpIndex + 1

	for i, where := range g.locs {
		index := g.locFirst + uint64(i)
		live := index > g.written.cpIndex
		if where.bad() && live {
			reason := fmt.Sprintf("entry %d does not have the checksum it was written with", index)
			g.markDamaged(g.pathOf(index, where), int64(where.off), reason)
		}

		// Open removes the extents, and copies only the live entries out of them.
		lostWithExtent := where.placed() && !live
		if where.bad() || lostWithExtent {
			firstReadable = index + 1
		}
	}

	if len(g.locs) > 0 && g.locFirst > firstLive {
		reason := fmt.Sprintf("entries %d to %d are missing", firstLive, g.locFirst-1)
		g.markDamaged(fileName(g.log.opt.Dir, g.locs[0].seq), int64(g.locs[0].off), reason)
	}
	return firstReadable
}

// pathOf returns the path of the extent or log file that has an entry's data.
func (g *replayedGroup) pathOf(index uint64, where loc) string {
	if x := g.extentOf(index); x != nil && where.placed() {
		return x.Name()
	}
	return fileName(g.log.opt.Dir, where.seq)
}

// finishLocs removes the locations below firstReadable, and those of entries up to the checkpoint that are in files
// before firstFile.
func (g *replayedGroup) finishLocs(firstReadable uint64, firstFile uint32) {
	if len(g.locs) == 0 {
		g.locFirst = g.cp.Index + 1
		return
	}

	if unreadable := int(firstReadable - g.locFirst); unreadable > 0 {
		g.locs = g.locs[unreadable:]
		g.locFirst = firstReadable
	}
	for len(g.locs) > 0 && g.locs[0].seq < firstFile && g.locFirst <= g.written.cpIndex {
		g.locs = g.locs[1:]
		g.locFirst++
	}
}

// finishTerms keeps the terms of the entries that were found, and of the index before them. If the
// term of that index is not known, the first entry takes its place, and is not readable itself.
func (g *replayedGroup) finishTerms() {
	var runs []run
	g.first = g.locFirst
	switch {
	case g.cp.Index+1 == g.locFirst:
		runs = append(runs, run{from: g.cp.Index, term: g.cp.Term})
	case g.start.from+1 == g.locFirst && g.start.from > 0:
		runs = append(runs, g.start)
	default:
		g.first++
	}

	if len(g.locs) > 0 {
		runs = append(runs, run{from: g.locFirst, term: g.runTerm(g.locFirst)})
	}
	for _, r := range g.runs {
		if r.from > g.locFirst {
			runs = append(runs, r)
		}
	}
	g.runs = runs
}
