package wal

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"log/slog"
	"slices"
	"syscall"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/base/iosched"
	"github.com/chronik-go/chronik/internal/base/vfs"
)

// This file reads entries that are no longer in memory ("cold") from the log's files and from extents.

const (
	// encodingOverhead estimates how many bytes Entry.Size counts in addition to an entry's data.
	encodingOverhead = 24

	coldGap = 4 << 10 // entries with at most this many bytes between them are read together
	// coldWindows limits the ranges of prefetched entries (windows) that one group keeps in memory. This number of
	// followers can catch up without evicting each other's entries.
	coldWindows = 4
)

// prefetch is a requested read.
type prefetch struct {
	g        *Group
	class    iosched.Class
	lo       uint64
	maxBytes uint64
	done     func()
	endBoost func() // set if class is Commit
}

// Prefetch has StepBackground read entries from lo on, up to maxBytes, into memory. done, if set,
// is called from there when the read has ended. If it has failed, Entries returns the error.
// Prefetch never blocks.
//
// A group has only one read at a time. Prefetch reads nothing during another read, and calls done
// at the end of that read. The caller may ask again then.
func (g *Group) Prefetch(class iosched.Class, lo, maxBytes uint64, done func()) {
	l := g.log
	p := &prefetch{g: g, class: class, lo: lo, maxBytes: maxBytes, done: done}

	g.mu.Lock()
	if running := g.prefetch; running != nil {
		running.addDone(done)
		g.mu.Unlock()
		return
	}
	g.prefetch = p
	g.mu.Unlock()

	// A quorum waits for such a read, so the background step before it must not wait in the I/O scheduler.
	if class == iosched.Commit {
		p.endBoost = l.files.io.Boost()
	}

	b := &l.back
	b.mu.Lock()
	b.reads = append(b.reads, p)
	b.wake.Signal()
	b.mu.Unlock()
}

// addDone has the read call done as well, after its earlier callbacks. done may be nil. Group.mu must be held.
func (p *prefetch) addDone(done func()) {
	earlier := p.done
	p.done = func() {
		if earlier != nil {
			earlier()
		}
		if done != nil {
			done()
		}
	}
}

// takeRead returns the oldest read that a quorum waits for, or else the oldest one, or nil.
func (b *background) takeRead() *prefetch {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.reads) == 0 {
		return nil
	}

	next := slices.IndexFunc(b.reads, func(p *prefetch) bool { return p.class == iosched.Commit })
	if next < 0 {
		next = 0
	}
	p := b.reads[next]
	b.reads = slices.Delete(b.reads, next, next+1)

	if p.endBoost != nil {
		p.endBoost()
	}
	return p
}

// dropReads ends all requested reads without reading.
func (l *Log) dropReads() {
	for p := l.back.takeRead(); p != nil; p = l.back.takeRead() {
		p.end()
	}
}

// end calls done, and allows the group another read.
func (p *prefetch) end() {
	p.g.mu.Lock()
	p.g.prefetch = nil
	done := p.done
	p.g.mu.Unlock()
	if done != nil {
		done()
	}
}

// run reads the requested entries, and keeps them in memory as a window of their group.
func (p *prefetch) run(l *Log) {
	defer p.end()
	g := p.g

	g.mu.Lock()
	hi := g.tailFirst()
	onDisk := p.lo >= g.first && p.lo < hi && g.cachedLocked(p.lo) == nil
	g.mu.Unlock()
	if !onDisk {
		return
	}

	entries, err := g.readFile(p.class, p.lo, hi, p.maxBytes, true)
	if errors.Is(err, syscall.EIO) {
		// The unreadable entries are live. Once a checkpoint covers them, the next read treats them as compacted.
		l.opt.OnPinned(g.id, p.lo)
	}
	if err != nil || len(entries) == 0 {
		return
	}

	t, added := g.addWindow(l.cache.windowID(), entries)
	if added {
		l.cache.missed()
		l.cache.push(t)
	}
}

// addWindow keeps entries that were read from the files in memory, and returns the ticket for their eviction. added is
// false if the entries have been replaced or compacted during the read.
func (g *Group) addWindow(id uint64, entries []*raftpb.Entry) (t ticket, added bool) {
	g.mu.Lock()
	defer g.mu.Unlock()

	// Entries that were replaced during the read must not become visible again.
	for len(entries) > 0 {
		last := entries[len(entries)-1]
		if last.GetIndex() <= g.stable && g.runTerm(last.GetIndex()) == last.GetTerm() {
			break
		}
		entries = entries[:len(entries)-1]
	}
	if len(entries) == 0 || entries[0].GetIndex() < g.first || g.gone {
		return ticket{}, false
	}

	w := window{id: id, entries: entries}
	for i := range entries {
		w.bytes += entryBytes(entries[i])
	}
	if len(g.cold) == coldWindows {
		g.log.cache.bytes.Add(-g.cold[0].bytes)
		g.cold = slices.Delete(g.cold, 0, 1)
	}
	g.cold = append(g.cold, w)
	g.log.cache.bytes.Add(w.bytes)
	return ticket{g: g, index: entries[len(entries)-1].GetIndex(), window: w.id, bytes: w.bytes}, true
}

// span is a range of one file with consecutive entries, which one read fetches.
type span struct {
	file    vfs.File
	name    string // path
	release func() // lets the file be reused

	// extent is the span's file. If it is nil, that is the log file seq.
	extent *placed
	seq    uint32

	off, end int64
	locs     []loc
}

// continuesWith says whether the entry at where may be added to the span. x is the entry's extent, or nil. The entry
// must begin within maxBytes of the span's start.
func (s *span) continuesWith(where loc, x *placed, maxBytes int64) bool {
	sameFile := s.extent == x && (x != nil || s.seq == where.seq)
	off := int64(where.off)
	gap := off - s.end
	return sameFile && gap >= 0 && gap <= coldGap && off-s.off < maxBytes
}

// readFile reads entries of [lo, hi) from the files. Errors are those of Entries. If markCorrupt is false, a corrupt live
// entry does not make the group corrupt.
func (g *Group) readFile(class iosched.Class, lo, hi, maxBytes uint64, markCorrupt bool) ([]*raftpb.Entry, error) {
	spans, terms, err := g.planRead(lo, hi, maxBytes)
	if err != nil {
		return nil, err
	}
	defer func() {
		for _, s := range spans {
			s.release()
		}
	}()
	g.log.stats.coldReads.Add(1)

	entries := make([]*raftpb.Entry, 0, len(terms))
	for _, s := range spans {
		buf, err := g.readSpan(class, &s, lo+uint64(len(entries)))
		if err != nil {
			return nil, err
		}

		for _, where := range s.locs {
			index := lo + uint64(len(entries))
			from := int64(where.off) - s.off
			to := from + where.bytes()
			data := buf[from:to:to]
			if where.bad() || crc32.Checksum(data, castagnoli) != where.crc {
				return nil, g.entryDamaged(s.name, int64(where.off), index, markCorrupt)
			}

			entry := &raftpb.Entry{Term: new(terms[index-lo]), Index: new(index), Type: new(raftpb.EntryType(where.typ()))}
			if len(data) > 0 {
				entry.Data = data
			}
			entries = append(entries, entry)
		}
	}

	if len(entries) == 0 {
		return nil, raft.ErrUnavailable
	}
	return entries, nil
}

// planRead chooses the entries that readFile reads, and returns their spans and their terms. The caller must release
// the spans.
func (g *Group) planRead(lo, hi, maxBytes uint64) (spans []span, terms []uint64, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if lo < g.first || lo < g.locFirst {
		return nil, nil, raft.ErrCompacted
	}
	hi = min(hi, g.stable+1, g.locEnd())
	if lo >= hi {
		return nil, nil, raft.ErrUnavailable
	}

	var locs []loc
	var size uint64
	for index := lo; index < hi; index++ {
		where := g.locs[index-g.locFirst]
		size += uint64(where.bytes()) + encodingOverhead
		if size > maxBytes && index > lo {
			break
		}
		locs = append(locs, where)
		terms = append(terms, g.runTerm(index))
	}
	return g.spans(lo, locs), terms, nil
}

// spans joins the locations of the entries from lo on that are close together, and holds their
// files, which the caller must release. It stops at a file that is not part of the log any more.
// g.mu must be held.
func (g *Group) spans(lo uint64, locs []loc) []span {
	var spans []span
	for i, where := range locs {
		var x *placed
		if where.placed() {
			x = g.extentOf(lo + uint64(i))
			if x == nil {
				break
			}
		}

		if len(spans) > 0 {
			last := &spans[len(spans)-1]
			if last.continuesWith(where, x, g.log.opt.Limits.BlockBytes) {
				last.end = where.end()
				last.locs = append(last.locs, where)
				continue
			}
		}

		s, ok := g.beginSpan(where, x)
		if !ok {
			break
		}
		spans = append(spans, s)
	}
	return spans
}

// beginSpan returns a span with the entry at where, and holds its file. x is the entry's extent, or nil. ok is false if
// the file is not part of the log any more.
func (g *Group) beginSpan(where loc, x *placed) (s span, ok bool) {
	s = span{seq: where.seq, extent: x, off: int64(where.off), end: where.end(), locs: []loc{where}}
	if x != nil {
		x.BeginRead()
		s.file = x.Unsynced()
		s.name = x.Name()
		s.release = x.EndRead
		return s, true
	}

	f := g.log.files.hold(where.seq)
	if f == nil {
		return span{}, false
	}
	s.file = f.f
	s.name = f.name
	s.release = f.release
	return s, true
}

// readSpan reads the bytes of a span whose first entry has the index first.
func (g *Group) readSpan(class iosched.Class, s *span, first uint64) ([]byte, error) {
	if class != iosched.Commit { // The replay after a restart needs the kernel's read-ahead.
		g.log.files.io.Load(class, s.file, s.off, s.end)
	}

	buf := make([]byte, s.end-s.off)
	_, err := s.file.ReadAt(buf, s.off)
	if err == nil || err == io.EOF { // The checksums reveal a file that is too short.
		return buf, nil
	}

	if errors.Is(err, syscall.EIO) {
		last := first + uint64(len(s.locs)) - 1
		compacted := g.compactUnreadable(s.name, first, last)
		if compacted {
			return nil, raft.ErrCompacted
		}
	}
	return nil, fmt.Errorf("wal: read %s at %d: %w", s.name, s.off, err)
}

// compactUnreadable is called when the disk has failed to read the entries from first to last. It treats the entries that
// a checkpoint covers as compacted, so that a follower gets a snapshot instead. It returns false if a checkpoint covers
// none of them. Live entries stay, because the next read may succeed.
func (g *Group) compactUnreadable(file string, first, last uint64) bool {
	g.mu.Lock()
	lastCovered := min(last, g.cp.Index, g.written.cpIndex)
	if lastCovered < first {
		g.mu.Unlock()
		return false
	}
	g.trimLocs(lastCovered + 1)
	g.mu.Unlock()

	g.log.opt.Logger.Error("a write-ahead log file is corrupt", slog.Uint64("group", g.id), slog.String("file", file),
		slog.String("reason", fmt.Sprintf("the disk can't read the entries from %d on", first)))
	return true
}

// entryDamaged records that the data of an entry is corrupt, and returns the error for its reader.
// If the entry is live and markCorrupt is set, the group becomes corrupt. If it is below the checkpoint,
// it merely can't be read any more, nor can those before it.
func (g *Group) entryDamaged(file string, off int64, index uint64, markCorrupt bool) error {
	reason := fmt.Sprintf("entry %d does not have the checksum it was written with", index)
	g.log.opt.Logger.Error("a write-ahead log file is corrupt", slog.Uint64("group", g.id), slog.String("file", file),
		slog.Int64("offset", off), slog.String("reason", reason))

	g.mu.Lock()
	defer g.mu.Unlock()
	if index <= min(g.cp.Index, g.written.cpIndex) {
		g.trimLocs(index + 1)
		return raft.ErrCompacted
	}

	if markCorrupt && g.damage == nil {
		g.damage = &Damage{File: file, Offset: off, Reason: reason}
	}
	return &CorruptionError{File: file, Offset: off, Reason: reason, Groups: []uint64{g.id}}
}
