package wal

// This file is the written view of a group: the state that a replay of the files would find. The
// writer updates it after each group commit (publish). Recovery builds it with the same functions.

// publish adds an item that has been written to the written view.
func (g *Group) publish(it *item, locs []loc) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if it.hasHS {
		g.written.hsPos = it.hsPos
	}

	switch it.kind {
	case KindCreate, KindInstall, KindFullBegin:
		g.written.setCheckpoint(it)
		g.locs = nil
		g.locFirst = it.cp.Index + 1
	case KindCheckpoint:
		g.written.setCheckpoint(it)
		if history := g.log.opt.Limits.History; g.locFirst+history < g.written.cpIndex+1 {
			g.trimLocs(g.written.cpIndex + 1 - history)
		}
	}

	if len(locs) > 0 {
		g.putLocs(it.entries[0].GetIndex(), locs)
		if it.writeNo >= g.truncatedBy { // no later write, which is still queued, has replaced these entries
			g.stable = it.entries[len(it.entries)-1].GetIndex()
		}
	}

	if it.kind == KindFullBegin {
		for _, c := range locs {
			g.written.copied += c.bytes() + recordSize
		}
		g.raiseFirst(g.locFirst) // the entries below the checkpoint were not carried forward
	}
	g.written.pin = g.needs()
}

// setCheckpoint records the checkpoint of an item that has been written.
func (w *written) setCheckpoint(it *item) {
	if it.cp.Index != w.cpIndex {
		w.copied = 0
	}
	w.cpPos = it.cpPos
	w.cpIndex = it.cp.Index
	w.cpBytes = it.cp.size()
}

// putLocs replaces the locations of all entries from index on.
func (g *Group) putLocs(index uint64, locs []loc) {
	g.cutLocs(index)
	g.locs = append(g.locs, locs...)
}

func (g *Group) putLoc(index uint64, c loc) {
	g.cutLocs(index)
	g.locs = append(g.locs, c)
}

// cutLocs removes the locations from index on, so that the next one to be appended is that of
// index.
func (g *Group) cutLocs(index uint64) {
	switch {
	case len(g.locs) == 0 || index < g.locFirst:
		g.locs = g.locs[:0]
		g.locFirst = index
	default:
		g.locs = g.locs[:min(index-g.locFirst, uint64(len(g.locs)))]
	}
}

// trimLocs removes the locations below index. Readers can't read those entries any more.
func (g *Group) trimLocs(index uint64) {
	if index <= g.locFirst {
		return
	}
	n := min(index-g.locFirst, uint64(len(g.locs)))
	g.locFirst += n
	g.locs = g.locs[n:]
	if len(g.locs) == 0 {
		g.locs = nil
	}
	g.raiseFirst(min(index, g.cp.Index+1))
}

// trimFiles removes the locations in files before seq, which are about to be reused.
func (g *Group) trimFiles(seq uint32) {
	g.mu.Lock()
	defer g.mu.Unlock()
	n := 0
	for n < len(g.locs) && g.locs[n].seq < seq {
		n++
	}
	if n > 0 {
		g.trimLocs(g.locFirst + uint64(n))
	}
}

// firstLive returns the position in locs of the first entry above the written checkpoint.
func (g *Group) firstLive() int {
	if g.written.cpIndex < g.locFirst {
		return 0
	}
	return int(min(g.written.cpIndex+1-g.locFirst, uint64(len(g.locs))))
}

// needs returns the oldest file that a replay of the group needs.
func (g *Group) needs() uint32 {
	p := min(g.written.cpPos, g.written.hsPos)
	if i := g.firstLive(); i < len(g.locs) {
		p = min(p, g.locs[i].position())
	}
	return p.seq()
}

// liveBytes returns how many bytes it takes to carry the group forward. It stops counting above
// limit.
func (g *Group) liveBytes(limit int64) int64 {
	n := int64(g.written.cpBytes) + carryOverhead
	for _, c := range g.locs[g.firstLive():] {
		n += c.bytes() + recordSize
		if n > limit {
			break
		}
	}
	return n
}

// lastIn returns the index of the group's last live entry up to file seq. A checkpoint at that
// index makes the file unneeded.
func (g *Group) lastIn(seq uint32) uint64 {
	index := g.written.cpIndex
	for i := g.firstLive(); i < len(g.locs) && g.locs[i].seq <= seq; i++ {
		index = g.locFirst + uint64(i)
	}
	return index
}
