package wal

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"math"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/chronik-go/chronik/internal/base/probe"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/storage/extent"
)

var (
	probeCopied    = probe.New("a restart copied entries from extents into the log")
	probeUnwritten = probe.New("a restart dropped a group commit of which an extent lacked data")
)

// At a restart the log copies the live entries from the extents into its own files, and removes the extents' hard links
// from its directory. From then on only the state machines use those files.

// applyPlaced applies a KindPlaced record. recordLoc is the location of the record itself.
func (g *replayedGroup) applyPlaced(file string, at pos, rec *record, recordLoc loc) {
	number, where, ok := decodePlace(rec.inline, recordLoc)
	g.apply(file, at, rec, where, nil, !ok)
	if !ok {
		g.markDamaged(file, at.off(), "placed record is too short")
		return
	}

	if n := len(g.extents); n > 0 && g.extents[n-1].Number() == number {
		g.extents[n-1].last = rec.index
		return
	}
	left := extent.Left(g.log.opt.FS, g.log.opt.Dir, number)
	g.extents = append(g.extents, &placed{File: left, first: rec.index, last: rec.index})
}

// forgetPlaced forgets that extents hold the entries from index on, which are replaced.
func (g *Group) forgetPlaced(index uint64) {
	for n := len(g.extents); n > 0; n-- {
		x := g.extents[n-1]
		if x.last < index {
			return
		}
		if x.first < index {
			x.last = index - 1
			return
		}
		g.extents = slices.Delete(g.extents, n-1, n)
	}
}

// hasPlaced says whether live entries of the group are in extents.
func (g *Group) hasPlaced() bool { return slices.ContainsFunc(g.locs[g.firstLive():], loc.placed) }

// unwritten says whether an extent lacks data to which the block refers. Then the block was not
// durable, and is an unfinished write. Two kinds of missing data do not count:
//   - The block itself replaces the entry. Release e197422 may have cut off the data of such an entry.
//   - The extent is gone, because a durable record says that nothing in it is needed.
func (r *replay) unwritten(b *block) (bool, error) {
	// The records are examined from last to first, so these maps describe a group's later records in the block.
	replacedFrom := map[uint64]uint64{} // the first entry that they replace
	hasFullEnd := map[uint64]bool{}     // one is a KindFullEnd, without which a KindFullBegin has no effect

	for i := range slices.Backward(b.recs) {
		rec := &b.recs[i]
		switch rec.kind {
		case KindEntry, KindPlaced:
			from, replaces := replacedFrom[rec.group]
			if replaces && rec.index >= from {
				continue
			}
			if rec.kind == KindPlaced {
				missing, err := r.dataMissing(rec)
				if missing || err != nil {
					return missing, err
				}
			}
			replacedFrom[rec.group] = rec.index
		case KindFullEnd:
			hasFullEnd[rec.group] = true
		case KindFullBegin:
			if hasFullEnd[rec.group] {
				replacedFrom[rec.group] = 0
			}
		case KindInstall, KindCreate, KindRemove:
			replacedFrom[rec.group] = 0
		}
	}
	return false, nil
}

// dataMissing says whether the extent of a KindPlaced record exists, and lacks the record's data. It adds data that is
// there to r.unsynced.
func (r *replay) dataMissing(rec *record) (bool, error) {
	number, where, ok := decodePlace(rec.inline, loc{})
	if !ok {
		return false, nil // applyPlaced marks the group as corrupt.
	}

	name := extent.Path(r.log.opt.Dir, number)
	f, err := r.log.opt.FS.Open(name)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("wal: %w", err)
	}
	intact, err := where.intact(f, name)
	_ = f.Close() // It was only read.

	if err != nil || !intact {
		probeUnwritten.Reached()
		r.incompleteExtent = name
		return !intact, err
	}
	r.unsynced = append(r.unsynced, unsyncedData{name: name, where: where})
	return false, nil
}

// unsyncedData is data in an extent that may be in the page cache only.
type unsyncedData struct {
	name  string // path of the extent
	where loc
}

// makePlacedDurable is makeDurable for extents. It says whether all data still matches its
// checksum.
func (l *Log) makePlacedDurable(unsynced []unsyncedData) (bool, error) {
	allIntact := true
	for _, data := range unsynced {
		f, err := l.opt.FS.OpenReadWrite(data.name)
		if err != nil {
			return false, fmt.Errorf("wal: %w", err)
		}

		r := reader{limits: &l.opt.Limits, f: f, name: data.name}
		err = r.rewrite(int64(data.where.off), data.where.end())
		if err == nil {
			err = f.SyncData()
		}
		if err == nil && allIntact {
			allIntact, err = data.where.intact(f, data.name)
		}

		err = errors.Join(err, f.Close())
		if err != nil {
			return false, fmt.Errorf("wal: fdatasync %s: %w", data.name, err)
		}
	}
	return allIntact, nil
}

// intact reports whether the data at c, in the extent f, matches its checksum.
func (c loc) intact(f vfs.File, name string) (bool, error) {
	r := reader{limits: &defaultLimits, f: f, name: name, size: c.end()}
	crc, err := r.checksum(int64(c.off), c.bytes(), nil)
	return crc == c.crc, err
}

// checkPlaced verifies the live entries that are in extents.
func (r *replay) checkPlaced() error {
	for _, id := range slices.Sorted(maps.Keys(r.groups)) {
		g := r.groups[id].Group
		if !g.hasPlaced() {
			continue
		}

		if err := g.openExtents(); err != nil {
			return err
		}
		err := g.checkPlaced()
		g.closeExtents()
		if err != nil {
			return err
		}
	}
	return nil
}

// openExtents opens the group's extents to read them. It skips extents that are missing.
func (g *Group) openExtents() error {
	for _, x := range g.extents {
		if err := x.Open(); err != nil && !errors.Is(err, fs.ErrNotExist) {
			g.closeExtents()
			return fmt.Errorf("wal: %w", err)
		}
	}
	return nil
}

func (g *Group) closeExtents() {
	for _, x := range g.extents {
		x.Close()
	}
}

// checkPlaced marks the live entries whose extent is missing, or whose data in it does not match its checksum. The
// extents must be open.
func (g *Group) checkPlaced() error {
	for i := g.firstLive(); i < len(g.locs); i++ {
		where := &g.locs[i]
		if !where.placed() || where.bad() {
			continue
		}

		x := g.extentOf(g.locFirst + uint64(i))
		if x == nil || x.Unsynced() == nil {
			where.markBad()
			continue
		}

		intact, err := where.intact(x.Unsynced(), x.Name())
		if err != nil {
			return err
		}
		if !intact {
			where.markBad()
		}
	}
	return nil
}

// leftExtents returns the paths of the extents in the log's directory: those with live entries, and
// the others. It is called after build.
func (r *replay) leftExtents() (live []string, unneeded []leftover, err error) {
	l := r.log
	names, err := l.opt.FS.List(l.opt.Dir)
	if err != nil {
		return nil, nil, fmt.Errorf("wal: %w", err)
	}

	needed := map[uint32]bool{}
	for _, g := range l.groups {
		for _, x := range g.extents {
			if x.last > g.written.cpIndex {
				needed[x.Number()] = true
			}
		}
	}

	for _, name := range names {
		number, ok := extent.ParseName(name)
		if !ok {
			continue
		}

		path := filepath.Join(l.opt.Dir, name)
		if needed[number] {
			live = append(live, path)
		} else {
			unneeded = append(unneeded, leftover{path: path, early: path != r.incompleteExtent})
		}
	}
	return live, unneeded, nil
}

// leftover is a file of an earlier process that the log does not need.
type leftover struct {
	path string
	// early means that the file may be removed at once, because a replay has the same result without it. Other files
	// must stay until the new log file is durable.
	early bool
}

// beginBytes is the space that startup needs for the new log file and its first zeros.
const beginBytes = 2 * zeroChunk

// startupSpace returns how many bytes startup needs, and how many the disk and the spare files
// have.
func (l *Log) startupSpace() (need, free int64) {
	var copies int64
	for _, g := range l.groups {
		if g.hasPlaced() {
			copies += g.liveBytes(math.MaxInt64)
		}
	}
	overhead := copies / 8 // an allowance for the log's own bytes
	need = copies + overhead + beginBytes

	space, err := l.opt.FS.FreeSpace(l.opt.Dir)
	if err != nil {
		return need, need // If space is short, the writes will fail.
	}
	free = int64(space)
	for _, spare := range l.files.spares {
		if info, err := l.opt.FS.Stat(spare); err == nil {
			free += min(info.Allocated, l.opt.FileBytes)
		}
	}
	return need, free
}

// freeForStartup is for a disk with less free space than startup needs. It removes early
// leftovers until the new log file has space. emptyExtents removes the others before it copies
// entries.
//
// freeForStartup returns an error if the copies would still not fit. Without this check
// startup would fail while it copies, and each attempt would use up more of the space that is
// left.
func (s *fileSet) freeForStartup(leftovers []leftover, need, free int64) error {
	var freedLater int64 // by emptyExtents
	for _, left := range leftovers {
		info, err := s.fs.Stat(left.path)
		if err != nil || info.Links != 1 {
			continue // Removing one of several hard links frees no space.
		}

		if left.early && free < beginBytes {
			if err := s.discard(left.path); err == nil {
				free += info.Allocated
				continue
			}
		}
		freedLater += info.Allocated
	}

	// emptyExtents runs only once the new log file exists.
	if free >= beginBytes {
		free += freedLater
	}
	nothingToCopy := need == beginBytes // Then Log.begin may try, because it may need less space.
	if free >= need || nothingToCopy {
		return nil
	}
	return fmt.Errorf("wal: %d MiB of records that were being written when the node stopped must be copied, "+
		"and the disk of %s has %d MiB free; free up space on it: %w",
		need>>20+1, s.dir, free>>20, syscall.ENOSPC)
}

// emptyExtents removes the leftovers, copies the live entries that are in extents into the log, and
// removes the log's names for those extents. The new log file must be durable by then: otherwise a
// block whose extent is gone would not count as an unfinished write.
func (l *Log) emptyExtents(live []string, leftovers []leftover) error {
	l.stepMu.Lock()
	defer l.stepMu.Unlock()

	for _, left := range leftovers {
		l.noteUnremoved(l.files.discard(left.path))
	}

	for _, id := range l.Groups() {
		g := l.groups[id]
		if g.hasPlaced() {
			if err := l.copyPlaced(g); err != nil {
				return fmt.Errorf("wal: copying the entries of group %d into the log: %w", id, err)
			}
		}
		g.extents = nil
	}
	if err := l.syncActive(); err != nil {
		return fmt.Errorf("wal: %w", err)
	}

	for _, path := range live {
		l.noteUnremoved(l.files.discard(path))
	}
	return nil
}

// copyPlaced writes the group's state to the log again, with its live entries. It does not sync.
func (l *Log) copyPlaced(g *Group) error {
	probeCopied.Reached()
	err := g.openExtents()
	defer g.closeExtents()
	if err != nil {
		return err
	}

	live, ok := l.readLive(g, true)
	if !ok {
		return errors.New("they can't be read")
	}
	l.mu.Lock()
	it := live.capture(l)
	l.mu.Unlock()
	if it == nil {
		return errors.New("they have changed meanwhile")
	}
	it.sync = false

	// The commit would end the extents, so they are hidden from it. They are put back for closeExtents.
	extents := g.extents
	g.extents = nil
	defer func() { g.extents = extents }()

	items := []*item{it}
	if err := l.commit(items); err != nil {
		return err
	}
	l.publish(items)
	return nil
}

// noteUnremoved logs the error of a removal, unless it is nil.
func (l *Log) noteUnremoved(err error) {
	if err == nil {
		return
	}

	var file string
	var pathErr *fs.PathError
	if errors.As(err, &pathErr) {
		file = pathErr.Path
	}
	l.opt.Logger.Warn("cannot remove an extent file; it will be removed at the next startup",
		slog.String("dir", l.opt.Dir), slog.String("file", file), slog.Any("error", err))
}
