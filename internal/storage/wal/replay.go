package wal

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sort"
)

// This file reads the log's files in order, and decides where the log ends and what is corrupt. replay_group.go applies
// the records to their groups, and replay_build.go turns the result into the state of a Log.

// recoveryAdvice ends the messages of corruption errors. It must not suggest restoring the log from a copy. The markers
// by which a node detects an old copy of its data directory are stored outside the log, so the node would rejoin its
// Raft groups although it has lost votes and entries.
const recoveryAdvice = "never restore the log alone from a copy, which loses acknowledged records. " +
	"If other replicas are alive, wipe the node and let it rejoin under a new identity; otherwise see docs/data-corruption.md"

// reasonInvalidBlock is the Damage.Reason for a durable block without a valid frame and directory.
const reasonInvalidBlock = "a block is damaged that had been made durable"

// replay rebuilds the groups from the files. For each invalid block it decides whether the block is
// corrupt, or an unfinished write at the end of the log (rule 8 of docs/internals/raft.md). Each
// block states up to which position the log was durable when it was written:
//   - An invalid block below the largest of these positions was durable, and may have been
//     acknowledged. It is corrupt.
//   - An invalid block at or above it is an unfinished write. The log ends before it.
type replay struct {
	log    *Log
	anchor pos // everything below was durable, even if no block states it

	groups      map[uint64]*replayedGroup
	firstNeeded uint32 // the oldest file needed: the largest that a block states
	// earlierSeqs has the number of a group's latest record in the files that are not needed any more,
	// if an index tells it.
	earlierSeqs map[uint64]uint64

	// These fields describe the corruption that has been found.
	hasDamage    bool // a block is corrupt, or a part of a file is missing
	unreadable   []unreadableRange
	missingFiles []uint32 // later files refer to them

	// These fields describe the end of the log, which is not known to be durable.
	//
	// unsyncedFrom is where the blocks of the last file begin that were accepted although they may
	// be in the page cache only. It is 0 if there are none.
	unsyncedFrom     int64
	unsynced         []unsyncedData // the data in extents to which those blocks refer
	incompleteExtent string         // path of the extent that shows the last block to be an unfinished write
}

// unreadableRange is a range of a file without a valid directory. Until the replay reaches an index block, it does not
// know which groups had records there.
type unreadableRange struct {
	file     *foundFile
	off, end int64
	reason   string
}

func newReplay(l *Log, anchor pos) *replay {
	return &replay{log: l, anchor: anchor, groups: map[uint64]*replayedGroup{}, earlierSeqs: map[uint64]uint64{}}
}

// replayFiles replays all files. It returns where the log ends, and in keep the files that are part of the log.
//
// If it finds corruption, it starts over with only the files that are needed. Corruption in older files, which may be
// partly overwritten, affects no group.
func (l *Log) replayFiles(all []*foundFile, anchor pos) (r *replay, end pos, keep []*foundFile, err error) {
	r = newReplay(l, anchor)
	end, keep, err = r.run(all)
	readFailed := err != nil && !errors.Is(err, ErrCorrupt)
	if readFailed || !r.foundDamage(err) {
		return r, end, keep, err
	}

	firstNeeded := r.firstNeeded
	unneeded := sort.Search(len(all), func(i int) bool { return all[i].seq >= firstNeeded })
	if unneeded == 0 {
		return r, end, keep, err
	}

	r = newReplay(l, anchor)
	r.firstNeeded = firstNeeded
	end, keep, err = r.run(all[unneeded:])
	return r, end, keep, err
}

// foundDamage says whether a run, which returned err, has found any corruption.
func (r *replay) foundDamage(err error) bool {
	if err != nil || r.hasDamage || len(r.missingFiles) > 0 {
		return true
	}
	for _, g := range r.groups {
		if g.damage != nil {
			return true
		}
	}
	return false
}

// run replays the files. It returns where the log ends, and the files that are part of it.
func (r *replay) run(all []*foundFile) (end pos, keep []*foundFile, err error) {
	files, err := r.chain(all)
	if err != nil {
		return 0, nil, err
	}

	for i, f := range files {
		// The blocks of each file state where the log ended in the file before.
		isLast := i == len(files)-1
		limit := f.size
		if !isLast {
			limit = files[i+1].prev.off()
		}

		stop, err := r.replayFile(f, min(limit, f.size), isLast)
		f.dropBuffers()
		if err != nil {
			return 0, nil, err
		}

		if !isLast && stop < limit {
			r.unreadable = append(r.unreadable, unreadableRange{f, stop, limit, "the file was cut short"})
			r.hasDamage = true
		}
		if stop == headerSize {
			end = f.prev // The file has no blocks, so the log ends in the file before.
			continue
		}
		end = mkPos(f.seq, stop)
		keep = append(keep, f)
	}

	for len(keep) > 0 && keep[0].seq < r.firstNeeded {
		keep = keep[1:]
	}

	// The end is checked first, because unused space in the preceding file looks corrupt if the last file is missing.
	if err := r.checkEnd(end); err != nil {
		return 0, nil, err
	}
	if err := r.checkNeeded(keep); err != nil {
		return 0, nil, err
	}
	if err := r.checkLive(files); err != nil {
		return 0, nil, err
	}
	return end, keep, r.checkPlaced()
}

// chain returns the files that are part of the log, oldest first. Each of them states in which file,
// and where, the log ended before. The bytes between that end and the start of the file are not
// part of the log.
func (r *replay) chain(all []*foundFile) ([]*foundFile, error) {
	last := -1 // the newest file with a valid block
	for i, f := range all {
		if !f.blank {
			last = i
			r.firstNeeded = max(r.firstNeeded, f.first)
		}
	}
	if last < 0 {
		if err := r.checkEnd(0); err != nil {
			return nil, err
		}
		return nil, r.checkBlank(all)
	}

	// Follow the references backwards, down to the oldest file that is needed.
	var files []*foundFile
	for i := last; ; {
		f := all[i]
		files = append(files, f)
		prevSeq := f.prev.seq()
		if f.prev == 0 || prevSeq < r.firstNeeded {
			break
		}

		i--
		for i >= 0 && all[i].seq > prevSeq {
			i--
		}
		if i < 0 || all[i].seq != prevSeq || all[i].blank {
			r.missingFiles = append(r.missingFiles, prevSeq)
			break
		}
	}

	slices.Reverse(files)
	return files, nil
}

// replayFile replays one file up to limit. It returns where the log ends in it: after the last block, or
// where bytes are missing. isLast says that it is the newest file, the only one that can have an unfinished write.
//
// It does not read the entries of blocks that the anchor or a later file proves to have been durable. checkLive checks
// those that are live.
func (r *replay) replayFile(f *foundFile, limit int64, isLast bool) (int64, error) {
	durable := r.anchor // everything below was durable
	if isLast {
		stated, err := f.maxDurable()
		if err != nil {
			return 0, err
		}
		durable = max(durable, stated)
	}

	off := int64(headerSize)
	for off < limit {
		at := mkPos(f.seq, off)
		skipEntries := !isLast || at < r.anchor
		b, validFrame, err := f.blockAt(off, limit, skipEntries)
		if err != nil {
			return 0, err
		}
		intact := validFrame && !b.anyBad

		// A block that is not known to have been durable counts only if all of it is there, including its data in extents.
		mayBeUnfinished := isLast && durable <= at
		if mayBeUnfinished {
			if intact {
				unwritten, err := r.unwritten(b)
				if err != nil {
					return 0, err
				}
				intact = !unwritten
			}
			if !intact {
				r.logEnd(f, off, validFrame)
				return off, nil
			}
			if r.unsyncedFrom == 0 {
				r.unsyncedFrom = off
			}
		}

		// Any other block was durable, so a fault in it is corruption.
		if !intact {
			r.hasDamage = true
		}
		if validFrame { // The directory tells which records are corrupt, if any.
			r.applyBlock(f, b)
			off = b.end()
			continue
		}

		next, err := f.skipInvalid(off, limit)
		if err != nil {
			return 0, err
		}
		r.unreadable = append(r.unreadable, unreadableRange{f, off, next, reasonInvalidBlock})
		off = next
	}
	return off, nil
}

// logEnd logs that the log ends at off. torn says that an incomplete block begins there: a crash has interrupted a write
// that was never acknowledged.
func (r *replay) logEnd(f *foundFile, off int64, torn bool) {
	logger := r.log.opt.Logger.With(slog.String("file", f.name), slog.Int64("offset", off), slog.Bool("torn", torn))
	if torn {
		logger.Info("the log ends")
	} else {
		logger.Debug("the log ends")
	}
}

// applyBlock replays a block's records.
func (r *replay) applyBlock(f *foundFile, b *block) {
	r.firstNeeded = max(r.firstNeeded, b.first)
	at := mkPos(f.seq, b.off)

	bodyOff := b.bodiesOff()
	for i := range b.recs {
		rec := &b.recs[i]
		where := loc{
			seq:  f.seq,
			off:  uint32(bodyOff),
			size: rec.bodyLen&maxEntrySize | uint32(rec.flag&locTypeMask)<<locTypeShift,
			crc:  rec.bodyCRC,
		}
		bodyOff += int64(rec.bodyLen)

		if rec.kind == KindIndex {
			r.applyIndex(f, rec, b.body[i], b.bad[i])
			continue
		}
		if b.bad[i] {
			where.markBad()
		}

		g := r.group(rec.group)
		firstFound := g.count.latest == 0
		if firstFound && len(r.unreadable) > 0 && rec.seq != r.earlierSeqs[rec.group]+1 {
			g.suspectRange = new(r.unreadable[0])
		}

		if rec.kind == KindPlaced {
			g.applyPlaced(f.name, at, rec, where)
		} else {
			g.apply(f.name, at, rec, where, b.body[i], b.bad[i])
		}
	}
}

// applyIndex applies an index record, which lists the number of the latest record of each group in the
// previous file, or of all groups (flagAll). A group of which fewer records were found has lost
// some, in an unreadable range if there is one. That tells which groups such a range affects, so the range
// is removed from r.unreadable.
func (r *replay) applyIndex(f *foundFile, rec *record, body []byte, bad bool) {
	if bad || len(body)%indexEntrySize != 0 {
		return
	}

	anyUnreadable := len(r.unreadable) > 0
	loss := Damage{File: f.name, Offset: headerSize, Reason: "records of the group are missing"}
	if anyUnreadable {
		u := r.unreadable[0]
		loss = Damage{File: u.file.name, Offset: u.off, Reason: u.reason}
	}

	for ; len(body) > 0; body = body[indexEntrySize:] {
		id, latest := decodeIndexEntry(body)
		if r.groups[id] == nil && !anyUnreadable {
			r.earlierSeqs[id] = latest
			continue
		}

		g := r.group(id)
		if g.count.latest < latest {
			g.markDamaged(loss.File, loss.Offset, loss.Reason)
			g.count.latest = latest
		}
	}

	listsAll := rec.flag&flagAll != 0
	r.unreadable = slices.DeleteFunc(r.unreadable, func(u unreadableRange) bool {
		return listsAll || u.file.seq == f.prev.seq()
	})
}

// group returns the group with an id. It adds the group if the replay has not met it yet.
func (r *replay) group(id uint64) *replayedGroup {
	g := r.groups[id]
	if g == nil {
		g = &replayedGroup{Group: &Group{id: id, log: r.log, count: &counter{id: id}}}
		r.groups[id] = g
	}
	return g
}

// checkEnd returns an error if the log ends before the anchor's position. Then its end was
// truncated, overwritten or deleted.
func (r *replay) checkEnd(end pos) error {
	if end >= r.anchor {
		return nil
	}

	err := &CorruptionError{
		File:   fileName(r.log.opt.Dir, r.anchor.seq()),
		Offset: headerSize,
		Reason: fmt.Sprintf("the log was durable up to offset %d of this file, which is missing or no longer holds it; %s",
			r.anchor.off(), recoveryAdvice),
	}
	if end.seq() == r.anchor.seq() {
		err.Offset = end.off()
	}
	return err
}

// checkBlank returns an error if files without a valid block have other data. Then their blocks
// were destroyed. A log that was never used has at most an unfinished first block: until Open has
// returned for the first time, nothing is written after that.
func (r *replay) checkBlank(all []*foundFile) error {
	for _, f := range all {
		for off := int64(headerSize + blockAlign); off < f.size; {
			data, err := f.bytesAt(off, f.limits.ReadMost)
			if err != nil {
				return err
			}
			if len(data) == 0 {
				break // The file has shrunk since its size was read. That can happen to Verify, which takes no lock.
			}

			if i := slices.IndexFunc(data, func(b byte) bool { return b != 0 }); i >= 0 {
				return &CorruptionError{
					File:   f.name,
					Offset: off + int64(i),
					Reason: "the log holds data but no readable block; " + recoveryAdvice,
				}
			}
			off += int64(len(data))
		}
	}
	return nil
}

// checkNeeded returns an error if a needed file is missing, or has corruption that can't be attributed to
// particular groups. keep has the needed files that were found.
func (r *replay) checkNeeded(keep []*foundFile) error {
	for _, u := range r.unreadable {
		if u.file.seq >= r.firstNeeded {
			return &CorruptionError{
				File:   u.file.name,
				Offset: u.off,
				Reason: u.reason + ", and no index tells which groups it hit; " + recoveryAdvice,
			}
		}
	}

	for _, seq := range r.missingFiles {
		if seq >= r.firstNeeded {
			return &CorruptionError{
				File:   fileName(r.log.opt.Dir, seq),
				Reason: "the file is missing, or no block of it is readable; " + recoveryAdvice,
			}
		}
	}

	if r.firstNeeded > 0 && len(keep) > 0 && keep[0].seq != r.firstNeeded {
		return &CorruptionError{
			File:   fileName(r.log.opt.Dir, r.firstNeeded),
			Reason: "the oldest file of the log is missing; " + recoveryAdvice,
		}
	}
	return nil
}

// checkLive verifies the checksums of the live entries that replayFile has skipped, and marks those that do not match.
// It reads them in the order in which they were written.
func (r *replay) checkLive(files []*foundFile) error {
	if len(files) == 0 {
		return nil
	}
	skippedBelow := max(r.anchor, mkPos(files[len(files)-1].seq, 0))

	var skipped []*loc
	for _, g := range r.groups {
		for i := g.firstLive(); i < len(g.locs); i++ {
			where := &g.locs[i]
			if !where.bad() && !where.placed() && where.position() < skippedBelow {
				skipped = append(skipped, where)
			}
		}
	}
	sort.Slice(skipped, func(i, j int) bool { return skipped[i].position() < skipped[j].position() })

	for _, where := range skipped {
		n := sort.Search(len(files), func(i int) bool { return files[i].seq >= where.seq })
		if n == len(files) || files[n].seq != where.seq {
			continue // The file is missing, which chain has recorded.
		}

		crc, err := files[n].checksum(int64(where.off), where.bytes(), nil)
		if err != nil {
			return err
		}
		if crc != where.crc {
			where.markBad()
		}
	}
	return nil
}
