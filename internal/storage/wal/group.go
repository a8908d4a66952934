package wal

import (
	"slices"
	"sort"
	"sync"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/chronik-go/chronik/internal/base/iosched"
)

// Group is the part of the log that belongs to one Raft group. It has two views of the group under
// one lock:
//   - The readers' view (hs, cp, first, last, runs, tail) is the result of all Append calls so far.
//   - The written view (locs, locFirst, written) is the state that a replay of the files would find now.
//     Queued writes are not in it yet.
//
// Up to the index stable both views have the same entries.
//
// The methods are safe for concurrent use. A group is changed by the methods of Log.
type Group struct {
	id  uint64
	log *Log

	// Only the writer uses these.
	count *counter
	rate  rate

	// mu guards the fields below. Only the writer changes extent, extents and written, so it may read them without mu.
	mu     sync.Mutex
	hs     *raftpb.HardState // replaced, never changed: queued writes share it
	mark   mark
	cp     Checkpoint
	damage *Damage
	gone   bool // removed

	// The entries [first, last] are readable. The term of first-1 is known, too.
	//
	// Invariant: first-1 <= cp.Index <= last, unless the group is removed or corrupt.
	first uint64
	last  uint64
	runs  []run // the entries' terms, ascending by index

	// Writes are numbered, so that publish can tell whether a queued write has replaced the entries just written.
	//
	// Invariant: truncatedBy <= staged.
	staged      uint64 // number of the latest staged write
	truncatedBy uint64 // number of the latest staged write that replaced entries

	// An entry may be evicted from memory once it is at or below both of these.
	//
	// Invariant: stable <= last.
	stable  uint64 // entries up to here can be read from the files, synced or not; falls when entries are replaced
	applied uint64 // see SetApplied; never decreases

	// tail has the newest entries, [last+1-len(tail), last].
	//
	// Invariant: it has all readable entries above stable.
	tail      []*raftpb.Entry
	tailBytes int64    // the sum of entryBytes over tail
	cold      []window // older entries that Prefetch has read from the files
	prefetch  *prefetch

	writtenView
	placer  Placer
	extents []*placed // ascending by index
	extent  *placed   // the extent that is being written, which is the last of extents; nil: none
}

// writtenView is the state of a group that a replay of the files would find now.
type writtenView struct {
	locFirst uint64
	locs     []loc // of the entries [locFirst, locFirst+len(locs))
	written  written
}

// locEnd returns the index after the last entry in locs.
func (v *writtenView) locEnd() uint64 { return v.locFirst + uint64(len(v.locs)) }

// run says that the entries from an index up to the next run have the same term.
type run struct{ from, term uint64 }

// loc is where an entry's data is in the files. It is small, because there is one for each entry in
// the files.
type loc struct {
	seq, off uint32
	size     uint32 // the two highest bits are the entry's type, or locBad; the next one is locPlaced
	crc      uint32
}

// locTypeShift is the position of the entry's type in loc.size, and locTypeMask has the bits of that type.
const (
	locTypeShift = 30
	locTypeMask  = 3
)

// locBad stands in place of an entry's type if its data is corrupt.
const locBad = 3

// locPlaced says that off is an offset in an extent. seq is always the log file with the entry's
// record.
const locPlaced = 1 << 29

func (c loc) placed() bool  { return c.size&locPlaced != 0 }
func (c loc) bytes() int64  { return int64(c.size & maxEntrySize) }
func (c loc) typ() uint32   { return c.size >> locTypeShift }
func (c loc) position() pos { return mkPos(c.seq, int64(c.off)) }
func (c loc) end() int64    { return int64(c.off) + c.bytes() }
func (c loc) bad() bool     { return c.typ() == locBad }

// markBad records that the entry's data is corrupt. Its type is lost.
func (c *loc) markBad() { c.size |= locBad << locTypeShift }

// written is the part of writtenView that locates the group's checkpoint and hard state in the files.
type written struct {
	cpIndex uint64
	cpPos   pos    // of the latest record with a checkpoint
	hsPos   pos    // of the latest record with a hard state
	pin     uint32 // the oldest file that a replay of the group needs
	hinted  hint   // the last call of OnPinned for a file
	cpBytes int    // size of the checkpoint's state
	copied  int64  // bytes of entries that were carried forward since the checkpoint's index last changed
}

// counter numbers a group's records. A removed group's tombstone keeps it, in case the group is
// created again.
type counter struct {
	id      uint64
	latest  uint64 // number of the latest record
	done    uint64 // number of the latest record in a written block
	file    uint32 // the latest file with a record of the group
	inBlock bool   // the block that is being built has a record of the group
}

// window is a range of entries that Prefetch has read.
type window struct {
	id      uint64
	entries []*raftpb.Entry
	bytes   int64
}

// entryOverhead is roughly how many bytes an entry takes in memory in addition to its data.
const entryOverhead = 128

func entryBytes(e *raftpb.Entry) int64 { return int64(len(e.Data)) + entryOverhead }

func newHardState(term, vote, commit uint64) *raftpb.HardState {
	return &raftpb.HardState{Term: &term, Vote: &vote, Commit: &commit}
}

// HardState returns a copy of term, vote and commit index as of the latest Append.
func (g *Group) HardState() *raftpb.HardState {
	g.mu.Lock()
	defer g.mu.Unlock()
	return newHardState(g.hs.GetTerm(), g.hs.GetVote(), g.hs.GetCommit())
}

// Checkpoint returns the latest checkpoint, which may not be written yet. Its ConfState and State must
// not be changed.
func (g *Group) Checkpoint() Checkpoint {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.cp
}

// FirstIndex returns the lowest index that Entries can return: Checkpoint().Index+1 or less.
func (g *Group) FirstIndex() uint64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.first
}

// LastIndex returns the index of the last entry, FirstIndex()-1 if there is none.
func (g *Group) LastIndex() uint64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.last
}

// Term returns the term of an entry in [FirstIndex-1, LastIndex]. It does not read the files. It
// returns raft.ErrCompacted for a lower index, and raft.ErrUnavailable for a higher one.
func (g *Group) Term(index uint64) (uint64, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.termLocked(index)
}

func (g *Group) termLocked(index uint64) (uint64, error) {
	if index+1 < g.first {
		return 0, raft.ErrCompacted
	}
	if index > g.last {
		return 0, raft.ErrUnavailable
	}
	return g.runTerm(index), nil
}

func (g *Group) runTerm(index uint64) uint64 {
	i := sort.Search(len(g.runs), func(i int) bool { return g.runs[i].from > index })
	if i == 0 {
		return 0
	}
	return g.runs[i-1].term
}

// Damage returns the corruption that recovery, a later read or MarkDamaged has found, nil if there
// is none. A corrupt group accepts only Remove. After that it may be created again, under a new
// replica id.
func (g *Group) Damage() *Damage {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.damage
}

// SetApplied says that entries up to index have been applied. They may be evicted from memory then.
func (g *Group) SetApplied(index uint64) {
	g.mu.Lock()
	g.applied = max(g.applied, index)
	g.mu.Unlock()
	g.log.cache.trim()
}

// Cached says whether Entries(lo, ...) would return from memory, without reading the files.
func (g *Group) Cached(lo uint64) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.cachedLocked(lo) != nil || lo > g.last
}

// tailFirst returns the index of the first entry in tail, last+1 if it is empty. mu must be held.
func (g *Group) tailFirst() uint64 { return g.last + 1 - uint64(len(g.tail)) }

// cachedLocked returns the entries in memory from lo on, nil if lo is not in memory.
func (g *Group) cachedLocked(lo uint64) []*raftpb.Entry {
	if first := g.tailFirst(); lo >= first && lo <= g.last {
		return g.tail[lo-first:]
	}

	for i := range g.cold {
		entries := g.cold[i].entries
		first := entries[0].GetIndex()
		if lo >= first && lo < first+uint64(len(entries)) {
			return entries[lo-first:]
		}
	}
	return nil
}

// limit returns the first entries that are below hi and have together at most maxBytes, but
// at least one entry. The slice is a copy, and the entries are shared.
func limit(entries []*raftpb.Entry, hi, maxBytes uint64) []*raftpb.Entry {
	count := 0
	var size uint64
	for count < len(entries) && entries[count].GetIndex() < hi {
		size += uint64(proto.Size(entries[count]))
		if size > maxBytes && count > 0 {
			break
		}
		count++
	}
	return append([]*raftpb.Entry(nil), entries[:count]...)
}

// Entries returns entries of [lo, hi): at least one, and together at most maxBytes unless the first
// one is larger. It may return fewer than maxBytes allows, since one call returns entries either
// from memory or from the files. Reading files blocks the caller: see Cached and Prefetch. The
// entries are shared and must not be changed.
//
// Errors: raft.ErrCompacted; raft.ErrUnavailable; *CorruptionError if the file has changed since it
// was written, which makes the group corrupt; or those of the file system. Entries below the
// checkpoint that are corrupt, or that the disk can't read, count as compacted.
func (g *Group) Entries(lo, hi, maxBytes uint64) ([]*raftpb.Entry, error) {
	entries, onDisk, err := g.readMemory(lo, hi, maxBytes)
	if onDisk {
		return g.readFile(iosched.Commit, lo, hi, maxBytes, true)
	}
	return entries, err
}

// readMemory is Entries without the files. onDisk says that the range is valid, but lo is not in memory.
func (g *Group) readMemory(lo, hi, maxBytes uint64) (entries []*raftpb.Entry, onDisk bool, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case lo < g.first:
		return nil, false, raft.ErrCompacted
	case hi > g.last+1 || lo > hi:
		return nil, false, raft.ErrUnavailable
	case lo == hi:
		return nil, false, nil
	}

	cached := g.cachedLocked(lo)
	if cached == nil {
		return nil, true, nil
	}
	return limit(cached, hi, maxBytes), false, nil
}

// account adds n to the size of the entries in memory.
func (g *Group) account(n int64) {
	g.tailBytes += n
	g.log.cache.bytes.Add(n)
}

// dropTail removes the first n entries of tail.
func (g *Group) dropTail(n int) {
	g.releaseEntries(g.tail[:n])
	g.tail = g.tail[n:]
	if len(g.tail) == 0 {
		g.tail = nil
	}
}

// dropTailBelow removes the entries below index from tail.
func (g *Group) dropTailBelow(index uint64) {
	if first := g.tailFirst(); first < index {
		g.dropTail(int(min(index-first, uint64(len(g.tail)))))
	}
}

// releaseEntries frees the memory of a part of tail, which the caller then cuts off.
func (g *Group) releaseEntries(entries []*raftpb.Entry) {
	for i := range entries {
		g.account(-entryBytes(entries[i]))
		entries[i] = nil // the array stays in use, and would keep the data alive
	}
}

// dropCold removes the windows with entries at or above from.
func (g *Group) dropCold(from uint64) {
	keep := g.cold[:0]
	for _, w := range g.cold {
		if w.entries[len(w.entries)-1].GetIndex() >= from {
			g.log.cache.bytes.Add(-w.bytes)
			continue
		}
		keep = append(keep, w)
	}
	clear(g.cold[len(keep):])
	g.cold = keep
}

func (g *Group) dropMemory() {
	g.dropTail(len(g.tail))
	g.dropCold(0)
}

// raiseFirst makes index the lowest readable one, and removes lower entries from memory.
func (g *Group) raiseFirst(index uint64) {
	if index <= g.first {
		return
	}
	g.first = index

	g.dropTailBelow(index)
	g.cold = slices.DeleteFunc(g.cold, func(w window) bool {
		if w.entries[0].GetIndex() >= index {
			return false
		}
		g.log.cache.bytes.Add(-w.bytes)
		return true
	})

	// The last run that begins below index stays, because it has the term of first-1.
	below := sort.Search(len(g.runs), func(i int) bool { return g.runs[i].from >= index })
	if below > 1 {
		g.runs = append(g.runs[:0], g.runs[below-1:]...)
	}
}

// evict removes those entries up to index from memory that are applied and written. It returns true
// if others up to index remain.
func (g *Group) evict(index uint64) (remain bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	to := min(index, g.applied, g.stable)
	g.dropTailBelow(to + 1)
	return len(g.tail) > 0 && g.tailFirst() <= index
}

func (g *Group) evictWindow(id uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for i, w := range g.cold {
		if w.id == id {
			g.log.cache.bytes.Add(-w.bytes)
			g.cold = slices.Delete(g.cold, i, i+1)
			return
		}
	}
}
