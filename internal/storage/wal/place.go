package wal

import (
	"errors"
	"log/slog"
	"runtime"
	"slices"
	"syscall"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/base/probe"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/storage/extent"
)

var (
	probeCut     = probe.New("entries in an extent were cut off for a new leader")
	probeCutBack = probe.New("a new leader replaced entries in several extents")
	probeNoSpace = probe.New("a busy group's entries went into the log, because the disk was full")
)

// The data of a busy group's entries goes to extents (package extent), and the log's blocks only
// say where it is. Here the writer decides which entries go there.
//
//   - A group gets an extent when it writes much, in large pieces. The extent ends when it writes little,
//     when the state machine wants another file, or when entries are replaced. An extent has no
//     gaps: it holds all data that the state machine keeps, from its first entry to its last.
//   - Its bytes are synced together with the block that refers to them. After a power cut, a block
//     without them is an unfinished write (replay.unwritten).
//   - The log releases it when it has ended and a checkpoint covers its entries.

// Placer is implemented by a state machine that keeps the data of its entries in files.
type Placer interface {
	// Times returns the timestamps in an entry's data, for Place. Any goroutine may call it.
	Times(data []byte) extent.Times
	// Place says whether an entry's data may be appended to a file that has size bytes of earlier
	// entries; with size 0, whether it may begin a file. The log's writer calls it, in the order of
	// the entries.
	Place(data []byte, times extent.Times, size int64) Placement
}

// Placement is the answer of a Placer.
type Placement uint8

// The answers of a Placer.
const (
	NotKept     Placement = iota // the state machine does not keep this data in files
	AnotherFile                  // the data must begin a new file
	// ThisFile means that the data may be appended to the file.
	ThisFile
	ThisFileUnread // like ThisFile, but nobody will read the data soon, so it may bypass the page cache
)

// appends says whether the data may be appended to the file.
func (p Placement) appends() bool { return p != NotKept && p != AnotherFile }

const (
	rateWindow = time.Second
	// idleAfter is how long after a group's last write its extent ends. A group that writes in
	// bursts continues in the same extent, because each extent becomes a segment.
	idleAfter = time.Minute
	// The log is loaded if all groups together write loadedExtents*ExtentBytes within a second.
	loadedExtents = 2
	// A piece is what a group writes in one group commit. It is large from ExtentBytes/largePiece
	// on, by default 64 KiB. Writing that twice costs about as much as one more sync.
	largePiece = 64
	// saturatedWait is the backlog from which the log counts as loaded at any rate, and half a large piece is enough.
	saturatedWait = 100 * time.Millisecond
	// An extent ends when its group's throughput and piece size both fall below 1/slack of their thresholds.
	slack = 4
	// Direct I/O is worthwhile for pieces of at least ExtentBytes/directPiece, by default 512 KiB.
	directPiece = 8
	// leastWriters is how many extents are written at a time on a machine with fewer cores than that.
	leastWriters = 8
)

// placed is an extent and the entries in it. Group.mu guards the indexes, and only the writer
// changes them.
type placed struct {
	*extent.File
	first, last uint64 // 0 before the first entry; last < first once all entries are cut off
	obsolete    bool   // a record that is being written replaces all its entries

	// Only the writer uses these, for the group commit under way.
	staged []stagedEntry
	mode   extent.WriteMode
	wrote  int64 // bytes
	err    error // of the write
}

type stagedEntry struct {
	index uint64
	off   int64
}

// extentWriter is the part of the writer that is about extents.
type extentWriter struct {
	retryAt time.Time // no extents are begun before this time, because the last attempt has failed
	rate    rate      // of all groups that may have extents, together
	written []*placed // extents to which the present group commit writes
	ends    []*placed // extents that the present group commit ends
	cuts    []cut
	grown   []*Group // groups whose extent has grown by another FileBytes
	added   int64    // bytes written to extents since boundCopies last ran
	waiting bool     // the timer that sets idleDue is running
	// abandoned means that the present group commit replaces entries in extents, perhaps even some that it writes
	// itself.
	abandoned bool
	kept      []*extent.File // extents that could not be released, because the log has failed
}

// cut is a pending truncation of an extent to size bytes, because the entries after them have been replaced.
type cut struct {
	*placed
	size int64
}

// SetPlacer lets the group use extents. It must not be called while the group has one.
func (g *Group) SetPlacer(p Placer) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.placer = p
}

// Placed returns where the data of an entry is, the zero value if it is in no extent.
func (g *Group) Placed(index uint64) extent.Location {
	g.mu.Lock()
	defer g.mu.Unlock()
	if index < g.locFirst || index >= g.locEnd() {
		return extent.Location{}
	}

	c := g.locs[index-g.locFirst]
	x := g.extentOf(index)
	if !c.placed() || x == nil {
		return extent.Location{}
	}
	return extent.Location{File: x.File, Off: int64(c.off)}
}

// extentOf returns the extent that holds an entry, nil if none does. mu must be held.
func (g *Group) extentOf(index uint64) *placed {
	for _, x := range slices.Backward(g.extents) {
		if index >= x.first && index <= x.last {
			return x
		}
	}
	return nil
}

// placeEntries writes the data of busy groups' entries to their extents. syncActive makes it
// durable, with the blocks that refer to it.
func (l *Log) placeEntries(items []*item) error {
	w := &l.wr
	for _, it := range items {
		if it.err == nil && it.group != nil {
			l.place(it)
		}
	}

	w.extents.write()
	w.pace.extents = len(w.extents.written)

	for _, x := range w.extents.written {
		if errors.Is(x.err, syscall.ENOSPC) {
			l.leaveInLog(x, items)
			continue
		}
		if x.err != nil {
			return x.err
		}

		l.stats.placed.Add(uint64(x.wrote))
		if f := x.Unsynced(); !slices.Contains(w.unsynced, f) { // cached writes may have added it
			w.unsynced = append(w.unsynced, f)
		}
	}
	return nil
}

// write writes what is staged in the extents.
func (w *extentWriter) write() {
	if len(w.written) == 0 {
		return
	}

	files := make([]vfs.File, len(w.written))
	several := len(files) > 1
	for i, x := range w.written {
		files[i] = x.Unsynced()
		if several && x.mode == extent.Buffered {
			x.mode = extent.Early // the disk gets the data of all extents before the syncs write metadata
		}
	}

	vfs.Together(files, max(leastWriters, runtime.GOMAXPROCS(0)), func(i int) {
		x := w.written[i]
		x.wrote, x.err = x.Write(x.mode)
	})
}

// place chooses which entries of an item go into an extent.
func (l *Log) place(it *item) {
	g := it.group
	switch {
	case it.kind == KindCheckpoint:
		return
	case it.kind != KindEntry: // it replaces or removes the group's whole log
		l.replaceExtents(g)
		return
	case len(it.entries) == 0:
		return
	}

	g.mu.Lock()
	placer := g.placer
	g.mu.Unlock()
	if placer == nil {
		return
	}

	busy := l.measure(g, it)
	direct := it.sync && g.rate.piece() >= l.opt.ExtentBytes/directPiece // a cached write must not wait for the disk
	l.cutExtents(g, it.entries[0].GetIndex())

	for i := range it.entries {
		e := it.entries[i]
		if e.GetType() != raftpb.EntryNormal || len(e.Data) == 0 {
			continue
		}
		if g.extent == nil && !busy {
			return
		}

		placement := l.prepareExtent(g, placer, e.Data, it.times(i, placer), busy)
		if !placement.appends() {
			continue
		}

		if it.places == nil {
			it.places = make([]extent.Location, len(it.entries))
		}
		it.places[i] = l.put(g, e)

		g.extent.mode = extent.Buffered
		if placement == ThisFileUnread && direct {
			g.extent.mode = extent.Direct
		}
	}
}

// prepareExtent ends and begins the group's extent as an entry's data requires. If the result appends, the data goes
// into g.extent, and otherwise into the log. Only a busy group gets a new extent.
func (l *Log) prepareExtent(g *Group, placer Placer, data []byte, times extent.Times, busy bool) Placement {
	if g.extent != nil {
		placement := placer.Place(data, times, g.extent.Size())
		if placement != AnotherFile {
			return placement
		}
		l.endExtent(g)
	}

	if !busy {
		return AnotherFile
	}
	placement := placer.Place(data, times, 0)
	if !placement.appends() {
		return placement
	}

	begun := l.beginExtent(g)
	if !begun {
		return AnotherFile
	}
	return placement
}

// measure adds an item to the group's write rate, and says whether the group writes enough for an
// extent. It ends the extent of a group that writes little.
//
// An extent saves writing bytes twice, and costs an extra sync in each group commit. The size of a
// group's pieces shows whether throughput or IOPS is the bottleneck, however fast the disk is: if
// it lacks throughput, writes queue up and the pieces grow. Large pieces count only under load and
// after sustained writes, because each extent becomes a segment.
func (l *Log) measure(g *Group, it *item) (busy bool) {
	now := l.opt.Clock.Now()
	commit := l.stats.commits.Load()
	var bytes int64
	for i := range it.entries {
		bytes += int64(len(it.entries[i].Data))
	}

	all := &l.wr.extents.rate
	all.add(now, commit, bytes)
	newWindow := g.rate.add(now, commit, bytes)

	minRate := l.opt.ExtentBytes // in a rateWindow
	minPiece := l.opt.ExtentBytes / largePiece
	if newWindow && g.extent != nil {
		writesLittle := g.rate.last.bytes < minRate/slack && g.rate.piece() < minPiece/slack
		if writesLittle {
			l.endExtent(g)
		}
	}

	loaded := max(all.now.bytes, all.last.bytes) >= loadedExtents*minRate
	if wait, _ := l.wr.pace.backlog(now); wait >= saturatedWait {
		loaded = true
		minPiece /= 2
	}

	sustainedUnderLoad := loaded && g.rate.run >= minRate/slack
	writesMuch := g.rate.now.bytes >= minRate || sustainedUnderLoad
	return writesMuch && g.rate.piece() >= minPiece
}

// put stages an entry's data in the group's extent.
func (l *Log) put(g *Group, e *raftpb.Entry) extent.Location {
	w := &l.wr.extents
	x := g.extent
	if len(x.staged) == 0 {
		w.written = append(w.written, x)
	}

	off := x.Stage(e.Data)
	grown := x.Size()/l.opt.FileBytes != off/l.opt.FileBytes
	if grown {
		w.grown = append(w.grown, g)
	}
	w.added += int64(len(e.Data))
	x.staged = append(x.staged, stagedEntry{index: e.GetIndex(), off: off})

	g.mu.Lock()
	defer g.mu.Unlock()
	if x.first == 0 {
		x.first = e.GetIndex()
	}
	x.last = e.GetIndex()
	return extent.Location{File: x.File, Off: off}
}

// beginExtent takes an extent for the group. Without one the group's entries go into the log.
func (l *Log) beginExtent(g *Group) bool {
	now := l.opt.Clock.Now()
	if now.Before(l.wr.extents.retryAt) {
		return false
	}

	f, err := l.extents.Take()
	if errors.Is(err, extent.ErrAllTaken) {
		return false
	}
	if err != nil {
		l.opt.Logger.Warn("a busy Raft group's entries are written twice, because its extent file can't be created",
			slog.Uint64("group", g.id), slog.Any("error", err))
		l.wr.extents.retryAt = now.Add(retryInterval)
		return false
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	g.extent = &placed{File: f}
	g.extents = append(g.extents, g.extent)
	l.awaitIdle()
	return true
}

// awaitIdle starts the timer after which Step looks for idle extents, unless the timer is running.
func (l *Log) awaitIdle() {
	if l.wr.extents.waiting {
		return
	}
	l.wr.extents.waiting = true

	if l.idleTimer != nil {
		l.idleTimer.Reset(idleAfter)
		return
	}
	l.idleTimer = l.opt.Clock.AfterFunc(idleAfter, func() {
		l.mu.Lock()
		l.idleDue = true
		l.wake.Signal()
		l.mu.Unlock()
	})
}

// endIdleExtents ends the extents of groups that have written nothing since idleAfter.
func (l *Log) endIdleExtents() error {
	l.wr.extents.waiting = false
	now := l.opt.Clock.Now()
	for _, id := range l.Groups() {
		g := l.Group(id)
		if g == nil || g.extent == nil {
			continue
		}
		if now.Sub(g.rate.since) < idleAfter {
			l.awaitIdle()
			continue
		}
		l.endExtent(g)
	}

	if err := l.finishExtents(); err != nil {
		return err
	}
	l.releaseCovered()
	return nil
}

// endExtent stops writes to the group's extent. finishExtents ends the extent once the group commit
// is written.
func (l *Log) endExtent(g *Group) {
	l.wr.extents.ends = append(l.wr.extents.ends, g.extent)
	g.rate.run = 0

	g.mu.Lock()
	defer g.mu.Unlock()
	g.extent = nil
}

// cutExtents notes that the group's entries from index on are replaced, so that finishExtents cuts
// them off their extents. If the extent that is being written has some of them, it ends.
func (l *Log) cutExtents(g *Group, index uint64) {
	w := &l.wr.extents
	cutsBefore := len(w.cuts)
	for _, x := range slices.Backward(g.extents) {
		if x.last < index {
			return
		}
		if x == g.extent {
			l.endExtent(g)
		}

		g.mu.Lock()
		size := g.placedFrom(x, index)
		x.last = index - 1
		g.mu.Unlock()
		if size >= x.Size() {
			continue // the replaced entries have no data in the extent
		}

		if len(w.cuts) > cutsBefore {
			probeCutBack.Reached()
		}
		w.cuts = append(w.cuts, cut{placed: x, size: size})
		w.abandoned = true
	}
}

// placedFrom returns where the entries from index on begin in an extent. mu must be held.
func (g *Group) placedFrom(x *placed, index uint64) int64 {
	published := x.last + 1 // entries below have their location in locs, if they have one
	if len(x.staged) > 0 {
		published = x.staged[0].index
	}

	from := max(index, x.first, g.locFirst)
	end := min(published, g.locEnd())
	for i := from; i < end; i++ {
		if c := g.locs[i-g.locFirst]; c.placed() {
			return int64(c.off)
		}
	}

	for _, e := range x.staged {
		if e.index >= index {
			return e.off
		}
	}
	return x.Size()
}

// replaceExtents ends the group's extent, and marks all of its extents as obsolete: the item that
// is being written replaces their entries.
func (l *Log) replaceExtents(g *Group) {
	if g.extent != nil {
		l.endExtent(g)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, x := range g.extents {
		x.obsolete = true
		l.wr.extents.abandoned = true
	}
}

// leaveInLog puts the entries that the present group commit adds to an extent into the log instead,
// because the disk is full. The log has space: its files are made ahead.
func (l *Log) leaveInLog(x *placed, items []*item) {
	probeNoSpace.Reached()

	var g *Group // the extent's owner
	for _, it := range items {
		for i := range it.places {
			if it.places[i].File == x.File {
				it.places[i] = extent.Location{}
				g = it.group
			}
		}
	}

	if g.extent == x {
		l.endExtent(g)
	}
	g.mu.Lock()
	x.last = min(x.last, x.staged[0].index-1)
	g.mu.Unlock()
	x.staged = x.staged[:0]
	l.wr.extents.retryAt = l.opt.Clock.Now().Add(retryInterval)
}

// finishExtents ends and cuts extents as the present group commit requires. It runs after the
// commit was written, and before any Done is called. If entries are replaced, a durable block first
// states that the group commit is durable (extent's rule 3).
func (l *Log) finishExtents() error {
	w := &l.wr.extents
	if w.abandoned {
		if err := l.stateDurable(); err != nil {
			return err
		}
	}

	for _, x := range w.ends {
		if err := x.End(); err != nil {
			return err
		}
	}
	for _, c := range w.cuts {
		probeCut.Reached()
		if err := c.Cut(min(c.size, c.Size())); err != nil {
			return err
		}
	}

	for _, x := range w.written {
		x.staged = x.staged[:0]
	}
	w.written = emptied(w.written)
	w.ends = emptied(w.ends)
	w.cuts = emptied(w.cuts)
	w.abandoned = false
	return nil
}

// stateDurable makes everything durable that was written, and then a block which states that.
func (l *Log) stateDurable() error {
	if err := l.syncActive(); err != nil {
		return err
	}
	if err := l.writeEmpty(); err != nil {
		return err
	}
	return l.syncActive()
}

// endExtents ends the extents of all groups, because the log is being closed.
func (l *Log) endExtents() error {
	for _, id := range l.Groups() {
		if g := l.groups[id]; g.extent != nil {
			l.endExtent(g)
		}
	}
	return l.finishExtents()
}

// encodePlace returns the inline part of a KindPlaced record. sum is the data's checksum.
func encodePlace(at extent.Location, data []byte, sum uint32) []byte {
	b := make([]byte, placeInline)
	le.PutUint32(b[0:], at.File.Number())
	le.PutUint32(b[4:], uint32(len(data)))
	le.PutUint32(b[8:], sum)
	le.PutUint64(b[16:], uint64(at.Off))
	return b
}

// placeInline is the size of the inline part of a KindPlaced record: number of the extent (4
// bytes), size (4), checksum (4), zero (4), offset (8).
const placeInline = 24

// decodePlace returns the extent of a KindPlaced record, and the location of its data. c is the
// location of the record.
func decodePlace(b []byte, c loc) (number uint32, _ loc, ok bool) {
	if len(b) < placeInline {
		return 0, c, false
	}

	c.size = le.Uint32(b[4:])&maxEntrySize | locPlaced
	c.crc = le.Uint32(b[8:])
	c.off = uint32(le.Uint64(b[16:]))
	return le.Uint32(b), c, true
}
