package wal

import (
	"cmp"
	"errors"
	"math"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/base/iosched"
	"github.com/chronik-go/chronik/internal/base/vfs"
)

// The log frees its files oldest first. A file is needed while a group has live records in it: its
// latest checkpoint or hard state, or entries above the checkpoint. A few such groups would keep
// all later files, too. So, near the size limit, the live records of small groups are copied to the
// end of the log, which carries them forward, and larger groups are asked for a checkpoint.
//
// A checkpoint costs a partition a write and a sync of its own, and a copy only its bytes. But copies repeat, and the
// entries of a quiet group lie far apart. So a small group is asked too, if its copies have cost as much as that write,
// or if the writer would have to wait for the disk to read its entries.

const (
	// carryMax limits the live bytes of a group that is carried forward, because the copy holds all of them in memory.
	// The limit does not apply once the log exceeds twice MaxBytes.
	carryMax = 64 << 20
	// carryOverhead is about how many bytes a carried-forward group takes besides its checkpoint's state and its entries.
	carryOverhead = 3 * recordSize
	// mostCopies limits the entries that are copied for one checkpoint of a group, in multiples of Limits.SmallCarry.
	mostCopies = 4
	// scansPerFile is how often planCarry examines the groups while one file is written.
	scansPerFile = 16
	// Near the size limit, a scan asks leastHints groups for a checkpoint, or enough to reach all within hintScans.
	// Thousands of partitions may need the oldest file, and their flushes must not come at once.
	leastHints = 16
	hintScans  = 2 * scansPerFile
)

// carried is a group that the current Step carries forward.
type carried struct {
	g        *Group
	from     uint64          // the first live index at the time of planning
	fromDisk []*raftpb.Entry // the live entries from there on that were not in memory
}

// pressure says how full the log is.
type pressure struct {
	oldest *file
	pins   int // how many groups need the oldest file
	// carryLimit is how many live bytes a group may have to be carried forward to free the oldest file. It grows with
	// the log's size, and is 0 if the file may stay.
	carryLimit int64
	// bestEffort means that the file is freed only because it has an unreadable block, or has expired. That does not
	// justify marking a group as corrupt if its entries can't be read.
	bestEffort bool
	expired    bool // see expiry.go
	overdue    bool // only its age has raised carryLimit
}

func (l *Log) pressure() pressure {
	s := &l.files
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.list) < 2 {
		return pressure{} // The active file is never freed.
	}

	size := allocatedBytes(s.list)
	maxBytes := l.opt.MaxBytes
	maxFiles := int(8 + 2*maxBytes/l.opt.FileBytes) // Many restarts leave many short files.
	largeCarry := min(carryMax, maxBytes/2)

	p := pressure{oldest: s.list[0], pins: s.list[0].pins}
	p.expired = p.oldest.seq <= l.wr.expiry.freeing
	switch {
	case size > 2*maxBytes:
		// With a limit, a stopped replica that is never replaced would prevent all later files from being freed.
		p.carryLimit = math.MaxInt64
	case size > maxBytes+maxBytes/2:
		p.carryLimit = largeCarry
	case p.oldest.seq <= l.wr.unreadable && l.hasAmpleSpace():
		p.carryLimit = largeCarry
		p.bestEffort = true
	case p.oldest.seq <= min(l.wr.expiry.freeing, l.wr.expiry.overdue):
		p.carryLimit = largeCarry
		p.bestEffort = true
		p.overdue = true
	case size > maxBytes-l.opt.FileBytes || len(s.list) > maxFiles:
		p.carryLimit = l.opt.Limits.SmallCarry
	case p.oldest.seq <= l.wr.expiry.freeing:
		p.carryLimit = l.opt.Limits.SmallCarry
		p.bestEffort = true
	}
	return p
}

// hasAmpleSpace reports whether the disk has enough space for the log to carry groups forward while it is not near
// MaxBytes. The copies can bring the log to that limit. It then copies regardless of free space, and can grow to about
// twice MaxBytes.
func (l *Log) hasAmpleSpace() bool {
	free, err := l.opt.FS.FreeSpace(l.opt.Dir)
	if err == nil && free < uint64(2*l.opt.MaxBytes) {
		return false
	}

	// The free space may be unknown, and does not show a quota.
	return l.back.spaceErr() == nil
}

// reclaim removes the oldest files from the log while it is too full and no group needs them. It
// returns true if Step should run again: to state in a durable block that the files are not needed,
// or to carry groups forward.
func (l *Log) reclaim() (more bool) {
	w := &l.wr
	s := &l.files
	freed := l.freeUnneeded()

	for {
		p := l.pressure()
		if p.carryLimit == 0 || p.pins > 0 {
			break
		}

		s.mu.Lock()
		s.list = slices.Delete(s.list, 0, 1)
		s.unneeded = append(s.unneeded, p.oldest)
		w.firstNeeded = s.list[0].seq
		s.mu.Unlock()

		l.forgetFilesBefore(w.firstNeeded)
		if w.firstNeeded <= max(w.unreadable, w.expiry.freeing) {
			w.scanned = 0 // The next file must be freed too, and its groups must not wait for more writes.
		}
		more = true
	}

	if freed {
		l.wakeBackground()
	}
	return more || l.carryDue(l.pressure())
}

// discardUnreadable begins the work that Scrubber.noteUnreadable has asked for. The files are then freed like those of
// a full log. If the active file is affected and no new file can be created, it stays in use until the scrubber's next
// pass.
func (w *writer) discardUnreadable(l *Log) {
	l.mu.Lock()
	seq := l.discardUpTo
	l.discardUpTo = 0
	l.mu.Unlock()
	if seq == 0 || l.failure() != nil {
		return
	}

	w.unreadable = max(w.unreadable, seq)
	w.scanned = 0
	w.carryCredit = l.opt.MaxBytes

	if seq == w.end.seq() {
		if err := l.switchFile(); err != nil && !errors.Is(err, errNextFile) {
			l.fail(err)
		}
	}
}

// freeUnneeded frees the files of which a durable block states that they are not needed. It says whether there were any.
func (l *Log) freeUnneeded() bool {
	s := &l.files
	s.mu.Lock()
	defer s.mu.Unlock()

	n := 0
	for n < len(s.unneeded) && s.unneeded[n].seq < l.wr.firstDurable {
		delete(s.bySeq, s.unneeded[n].seq)
		n++
	}
	s.freed = append(s.freed, s.unneeded[:n]...)
	s.unneeded = slices.Delete(s.unneeded, 0, n)
	return n > 0
}

// forgetFilesBefore removes the locations of entries in files before seq, and retires or removes the
// tombstones there.
func (l *Log) forgetFilesBefore(seq uint32) {
	l.mu.Lock()
	groups := make([]*Group, 0, len(l.groups))
	for _, g := range l.groups {
		groups = append(groups, g)
	}

	for id, tomb := range l.removed {
		stillQueued := tomb.pos == 0
		if stillQueued || tomb.pos.seq() >= seq {
			continue
		}
		if tomb.retired {
			delete(l.removed, id)
			continue
		}
		tomb.pos = l.wr.end
		tomb.retired = true
	}
	l.mu.Unlock()

	for _, g := range groups {
		g.trimFiles(seq)
	}
}

// carryDue says whether to examine the groups that need the oldest file. While the log is too full, that happens at
// the start of each file, and scansPerFile times within it.
func (l *Log) carryDue(p pressure) bool {
	w := &l.wr
	if p.carryLimit == 0 || p.pins == 0 || w.carryCredit <= 0 {
		return false
	}
	if w.scanned.seq() != w.end.seq() {
		return true
	}
	return w.end.off()-w.scanned.off() > l.opt.FileBytes/scansPerFile
}

// planCarry chooses the groups that this Step carries forward, and asks for checkpoints of those
// that are too large.
func (l *Log) planCarry() []carried {
	p := l.pressure()
	if !l.carryDue(p) || l.failure() != nil {
		return nil
	}

	limits := &l.opt.Limits
	var plan []carried
	var planBytes int64
	cold := !vfs.Resident(p.oldest.f, 0, p.oldest.end.Load())
	urgent := p.carryLimit != limits.SmallCarry
	mostHints := max(leastHints, l.groupCount()/hintScans)
	if urgent && !p.overdue {
		mostHints = math.MaxInt
	}

	for _, g := range l.groupsPinning(p.oldest.seq) {
		g.mu.Lock()
		liveBytes := g.liveBytes(p.carryLimit)
		costly := g.costlyToCarry(liveBytes, cold)
		if p.expired {
			costly = g.awaitsCheckpoint(costly)
		}
		g.mu.Unlock()
		if costly {
			if l.wr.hints < mostHints && g.hintPinned(p.oldest.seq) {
				l.wr.hints++
			}
			if liveBytes > p.carryLimit || !urgent {
				continue
			}
		}

		planFull := planBytes+liveBytes > limits.CarryBytes || len(plan) == limits.CarryCount
		if len(plan) > 0 && planFull {
			return plan // scanned stays as it is, so the next Step takes the remaining groups.
		}

		c, ok := l.readLive(g, !p.bestEffort)
		if !ok {
			g.hintPinned(p.oldest.seq) // A checkpoint frees the file without a read.
			continue
		}
		plan = append(plan, c)
		planBytes += liveBytes
	}

	l.wr.scanned = l.wr.end
	l.wr.hints = 0
	return plan
}

// costlyToCarry reports whether a checkpoint is the cheaper way for the group to leave the oldest file. cold says that
// this file is not in the page cache. mu must be held.
func (g *Group) costlyToCarry(liveBytes int64, cold bool) bool {
	if g.damage != nil {
		return false
	}

	small := g.log.opt.Limits.SmallCarry
	needsDisk := cold && g.cp.Index+1 < g.tailFirst()
	return liveBytes > small || g.written.copied > mostCopies*small || needsDisk
}

// hint is a request for a checkpoint. It has the file that is to be freed, and the one that was active.
type hint struct{ pinned, active uint32 }

// hintPinned asks for a checkpoint that makes file seq unneeded, and returns true if it has asked. It asks once for each
// file that the log grows by, because the replica may not have been open, or not have applied the entries yet.
func (g *Group) hintPinned(seq uint32) bool {
	h := hint{pinned: seq, active: g.log.wr.end.seq()}

	g.mu.Lock()
	index := g.lastIn(seq)
	alreadyHinted := g.written.hinted == h
	g.written.hinted = h
	g.mu.Unlock()

	if !alreadyHinted {
		g.log.opt.OnPinned(g.id, index)
	}
	return !alreadyHinted
}

func (l *Log) groupCount() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.groups)
}

// groupsPinning returns the groups for which seq is the oldest file needed, in the order of their ids.
func (l *Log) groupsPinning(seq uint32) []*Group {
	l.mu.Lock()
	var groups []*Group
	for _, g := range l.groups {
		if g.written.pin == seq { // Only Step writes it, so the group's lock is not needed.
			groups = append(groups, g)
		}
	}
	l.mu.Unlock()

	slices.SortFunc(groups, func(a, b *Group) int { return cmp.Compare(a.id, b.id) })
	return groups
}

// readLive reads a group's live entries that are not in memory. ok is false if the group can't be carried forward now.
// If markCorrupt is true, a corrupt entry makes the group corrupt, and it is carried forward as such.
func (l *Log) readLive(g *Group, markCorrupt bool) (c carried, ok bool) {
	g.mu.Lock()
	c = carried{g: g, from: g.cp.Index + 1}
	tailFirst := g.tailFirst()
	damaged := g.damage != nil
	g.mu.Unlock()
	if damaged {
		return c, true
	}

	for next := c.from; next < tailFirst; {
		entries, err := g.readFile(iosched.Commit, next, tailFirst, carryMax, markCorrupt)
		if err != nil || len(entries) == 0 {
			return c, g.Damage() != nil
		}
		c.fromDisk = append(c.fromDisk, entries...)
		next += uint64(len(entries))
	}
	return c, true
}

// capture returns an item with the group's state after all writes that were queued. It returns nil
// if the group has been removed, or has changed too much since planCarry. Log.mu must be held.
func (c *carried) capture(l *Log) *item {
	g := c.g
	if l.groups[g.id] != g {
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()

	cp := g.cp
	it := &item{kind: KindFullBegin, groupID: g.id, group: g, cp: &cp, damage: g.damage, sync: true}
	it.addHardState(g)
	if g.damage == nil {
		entries, ok := c.liveEntries()
		if !ok {
			return nil
		}
		it.entries = entries
	}
	g.staged++
	it.writeNo = g.staged

	l.stats.carried.Add(1)
	size := int64(cp.size()) + carryOverhead
	for i := range it.entries {
		size += int64(len(it.entries[i].Data)) + recordSize
	}
	l.stats.carriedBytes.Add(uint64(size))
	return it
}

// liveEntries returns the group's live entries: those that planCarry has read, followed by those in memory. ok is false
// if the two parts do not fit together any more. Group.mu must be held.
func (c *carried) liveEntries() (entries []*raftpb.Entry, ok bool) {
	g := c.g
	first := g.cp.Index + 1
	tailFirst := g.tailFirst()
	if first >= tailFirst {
		return append(entries, g.tail[first-tailFirst:]...), true
	}

	// The entries [first, tailFirst) are not in memory. All of them must have been read, and none replaced since.
	allRead := first >= c.from && tailFirst <= c.from+uint64(len(c.fromDisk))
	if !allRead || tailFirst > g.stable+1 {
		return nil, false
	}
	fromDisk := c.fromDisk[first-c.from : tailFirst-c.from]
	for i := range fromDisk {
		if fromDisk[i].GetTerm() != g.runTerm(fromDisk[i].GetIndex()) {
			return nil, false
		}
	}
	return slices.Concat(fromDisk, g.tail), true
}
