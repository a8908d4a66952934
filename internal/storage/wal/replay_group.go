package wal

import (
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/base/probe"
)

// This file applies the records that a replay finds to their groups. In its functions, file is the path of the record's
// file, at is the position of its block, and where is the location of its body.

var probeHeadless = probe.New("entries that were carried forward outlived the file in which their group's state began")

// replayedGroup is a group that is being rebuilt.
type replayedGroup struct {
	*Group

	hasCheckpoint bool    // a checkpoint has been found
	cpDamage      *Damage // of the latest checkpoint; a later checkpoint makes it irrelevant

	start run // index and term at which the entries began when all of them were last replaced
	// lastKnown says that last is the group's last index. That is not known after the first checkpoint
	// that is found, since entries above it may be in files that have been reused.
	lastKnown bool

	full    *fullState // the carried-forward state whose records are being read, or nil
	removed pos        // of the removal record; 0 if the group was not removed

	// suspectRange is an unreadable range that may have held records of the group before the first one that
	// was found. It counts as corruption unless later records tell the last index and the hard state.
	suspectRange *unreadableRange
}

// fullState is the state of a group that was carried forward. It takes effect once its KindFullEnd record is found.
type fullState struct {
	// These fields come from the KindFullBegin record.
	at       pos
	cp       Checkpoint
	hs       *raftpb.HardState
	mark     uint64
	damage   *Damage // that the group had when it was carried forward
	cpDamage *Damage // of this checkpoint's record

	// These describe the entries from cp.Index+1 on.
	locs  []loc
	terms []uint64

	incomplete bool // some of its records may be missing
	// headless means that the KindFullBegin record was in a file that the log has freed. A later checkpoint covers
	// everything in that file, so only the entries in the remaining files count.
	headless bool
}

// index returns the index of the state's i-th entry.
func (s *fullState) index(i int) uint64 { return s.cp.Index + 1 + uint64(i) }

// markDamaged records corruption of the group, unless it has some already. A state that is being
// carried forward does not count then, because its last entries may be missing.
func (g *replayedGroup) markDamaged(file string, off int64, reason string) {
	g.removed = 0
	if g.full != nil {
		g.full.incomplete = true
	}
	if g.damage == nil {
		g.damage = &Damage{File: file, Offset: off, Reason: reason}
	}
}

// apply applies a record of the group. bad says that its body is corrupt.
func (g *replayedGroup) apply(file string, at pos, rec *record, where loc, body []byte, bad bool) {
	g.checkSeq(file, at, rec)
	if rec.kind != KindFullEntry && rec.kind != KindFullEnd {
		g.full = nil // A carried-forward state that another record interrupts has no effect.
	}

	switch rec.kind {
	case KindEntry, KindPlaced:
		g.applyEntry(file, rec, where)
	case KindHardState:
		g.applyHardState(file, at, rec)
	case KindCheckpoint, KindInstall, KindCreate, KindFullBegin:
		g.applyBase(file, at, rec, body, bad)
	case KindFullEntry:
		g.applyFullEntry(rec, where)
	case KindFullEnd:
		g.applyFullEnd()
	case KindRemove:
		*g.Group = Group{id: g.id, log: g.log, count: g.count}
		*g = replayedGroup{Group: g.Group, removed: at}
	default:
		g.markDamaged(file, at.off(), fmt.Sprintf("unknown %s record", rec.kind))
	}
}

// checkSeq counts a record, and marks the group as corrupt if the record's number does not follow the previous one.
func (g *replayedGroup) checkSeq(file string, at pos, rec *record) {
	// The numbers begin again if the group was created anew after its tombstone had been removed. The replay still finds
	// the removal record if that file has not been reused yet.
	if rec.kind == KindCreate && g.removed != 0 && rec.seq == 1 {
		g.count.latest = 0
	}

	if g.count.latest != 0 && rec.seq != g.count.latest+1 {
		g.markDamaged(file, at.off(), fmt.Sprintf("records of the group are missing before number %d", rec.seq))
	}
	g.count.latest = max(g.count.latest, rec.seq)
}

// applyEntry applies a KindEntry or KindPlaced record.
func (g *replayedGroup) applyEntry(file string, rec *record, where loc) {
	index := rec.index
	off := int64(where.off)

	switch {
	case g.lastKnown && index > g.last+1:
		g.markDamaged(file, off, fmt.Sprintf("entry %d follows entry %d", index, g.last))
	case g.hasCheckpoint && index <= g.written.cpIndex:
		g.markDamaged(file, off, fmt.Sprintf("entry %d lies below the checkpoint at %d", index, g.written.cpIndex))
	default:
		g.putEntry(index, rec.term, where)
	}
}

// putEntry adds an entry, and removes all later ones.
func (g *replayedGroup) putEntry(index, term uint64, where loc) {
	if !g.lastKnown && index != g.last+1 {
		g.runs = g.runs[:0] // The terms between the checkpoint and this entry are not known.
	}

	g.putLoc(index, where)
	g.forgetPlaced(index)
	g.putTerm(index, term)
	g.last = index
	g.lastKnown = true
}

// applyHardState applies a KindHardState record.
func (g *replayedGroup) applyHardState(file string, at pos, rec *record) {
	hs, ok := decodeHardState(rec.inline)
	if !ok {
		g.markDamaged(file, at.off(), "hard state record is too short")
		return
	}
	g.setHardState(hs, decodeMark(rec.inline), at)
}

func (g *replayedGroup) setHardState(hs *raftpb.HardState, mark uint64, at pos) {
	g.hs = hs
	g.mark.term = mark
	g.written.hsPos = at
}

// applyBase applies a record whose body has a checkpoint (see encodeBase).
func (g *replayedGroup) applyBase(file string, at pos, rec *record, body []byte, bad bool) {
	cp, damage, err := decodeBase(body, rec.index, rec.term)
	var cpDamage *Damage
	if bad || err != nil {
		reason := fmt.Sprintf("the %s record at index %d is damaged", rec.kind, rec.index)
		cpDamage = &Damage{File: file, Offset: at.off(), Reason: reason}
	}

	hs, ok := decodeHardState(rec.inline)
	if !ok && rec.kind != KindInstall { // Only the record of a snapshot has no hard state.
		g.markDamaged(file, at.off(), fmt.Sprintf("%s record is too short", rec.kind))
		return
	}

	switch rec.kind {
	case KindFullBegin:
		if rec.flag&flagDamaged != 0 && damage == nil {
			damage = &Damage{File: file, Offset: at.off(), Reason: "the group was damaged before"}
		}
		g.full = &fullState{cp: cp, hs: hs, mark: decodeMark(rec.inline), at: at, damage: damage, cpDamage: cpDamage}
		return // Nothing takes effect before KindFullEnd.

	case KindCreate:
		// A group is only created again after it was removed, so earlier records do not count.
		g.removed = 0
		g.damage = nil
		g.setHardState(hs, 0, at)
		g.lastKnown = true
		g.reset(cp)

	case KindInstall:
		g.lastKnown = true
		g.reset(cp)

	case KindCheckpoint:
		g.setHardState(hs, decodeMark(rec.inline), at)
		g.advanceCheckpoint(file, at, cp)
	}

	g.hasCheckpoint = true
	g.cpDamage = cpDamage
	g.written.cpPos = at
	g.written.cpIndex = cp.Index
	g.written.cpBytes = cp.size()
}

// reset makes cp the group's checkpoint, and removes all entries.
func (g *replayedGroup) reset(cp Checkpoint) {
	g.cp = cp
	g.last = cp.Index
	g.start = run{from: cp.Index, term: cp.Term}
	g.runs = append(g.runs[:0], g.start)

	g.locs = nil
	g.locFirst = cp.Index + 1
	g.extents = nil
}

// advanceCheckpoint applies the checkpoint of a KindCheckpoint record. The entries stay.
func (g *replayedGroup) advanceCheckpoint(file string, at pos, cp Checkpoint) {
	if !g.lastKnown {
		g.reset(cp)
		return
	}
	if g.last < cp.Index {
		g.markDamaged(file, at.off(), fmt.Sprintf("checkpoint at %d above the last entry %d", cp.Index, g.last))
		g.reset(cp)
		return
	}

	g.cp = cp
	termUnknown := len(g.runs) == 0 || g.runs[0].from > cp.Index
	if termUnknown {
		g.runs = append([]run{{from: cp.Index, term: cp.Term}}, g.runs...)
	}
}

// applyFullEntry adds the entry of a KindFullEntry record to the state that is being read.
func (g *replayedGroup) applyFullEntry(rec *record, where loc) {
	if g.full == nil {
		g.full = &fullState{cp: Checkpoint{Index: rec.index - 1}, headless: true}
	}

	full := g.full
	if rec.index != full.index(len(full.locs)) {
		full.incomplete = true
	}
	full.locs = append(full.locs, where)
	full.terms = append(full.terms, rec.term)
}

// applyFullEnd replaces everything known of the group, including its corruption, by the state that was
// carried forward.
func (g *replayedGroup) applyFullEnd() {
	full := g.full
	g.full = nil
	if full == nil || full.incomplete {
		return // Some records of the state were unreadable, which the sequence numbers have already revealed.
	}

	if full.headless {
		probeHeadless.Reached()
		for i, where := range full.locs {
			g.putEntry(full.index(i), full.terms[i], where)
		}
		return
	}

	g.reset(full.cp)
	g.removed = 0
	g.hasCheckpoint = true
	g.damage = full.damage
	g.cpDamage = full.cpDamage
	g.written = written{cpIndex: full.cp.Index, cpPos: full.at, cpBytes: full.cp.size()}
	g.setHardState(full.hs, full.mark, full.at)

	for i, term := range full.terms {
		g.putTerm(full.index(i), term)
	}
	g.locs = full.locs
	g.last = full.cp.Index + uint64(len(full.locs))
	g.lastKnown = true
}
