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

const (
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
	if q := g.prefetch; q != nil {
		first := q.done
		q.done = func() {
			if first != nil {
				first()
			}
			if done != nil {
				done()
			}
		}
		g.mu.Unlock()
		return
	}
	g.prefetch = p
	g.mu.Unlock()

	if class == iosched.Commit { // The step under way must not wait in the I/O scheduler.
		p.endBoost = l.files.io.Boost()
	}

	b := &l.back
	b.mu.Lock()
	b.reads = append(b.reads, p)
	b.wake.Signal()
	b.mu.Unlock()
}

// takeRead returns the oldest read that a quorum waits for, or else the oldest one, or nil.
func (b *background) takeRead() *prefetch {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.reads) == 0 {
		return nil
	}

	first := max(slices.IndexFunc(b.reads, func(p *prefetch) bool { return p.class == iosched.Commit }), 0)
	p := b.reads[first]
	b.reads = slices.Delete(b.reads, first, first+1)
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

func (p *prefetch) run(l *Log) {
	defer p.end()
	g := p.g
	g.mu.Lock()
	lo, hi := p.lo, g.tailFirst()
	have := lo < g.first || g.cachedLocked(lo) != nil
	g.mu.Unlock()
	if have || lo >= hi {
		return
	}
	es, err := g.readFile(p.class, lo, hi, p.maxBytes, true)
	if errors.Is(err, syscall.EIO) {
		// The unreadable entries are live. Once a checkpoint covers them, the next read treats them as compacted.
		l.opt.OnPinned(g.id, lo)
	}
	if err != nil || len(es) == 0 {
		return
	}
	w := window{id: l.cache.windowID()}
	g.mu.Lock()
	// Entries that were replaced during the read must not become visible again.
	for len(es) > 0 && (es[len(es)-1].Index > g.stable || g.runTerm(es[len(es)-1].Index) != es[len(es)-1].Term) {
		es = es[:len(es)-1]
	}
	if len(es) == 0 || es[0].Index < g.first || g.gone {
		g.mu.Unlock()
		return
	}
	for i := range es {
		w.bytes += entryBytes(&es[i])
	}
	w.entries = es
	if len(g.cold) == coldWindows {
		l.cache.bytes.Add(-g.cold[0].bytes)
		g.cold = slices.Delete(g.cold, 0, 1)
	}
	g.cold = append(g.cold, w)
	l.cache.bytes.Add(w.bytes)
	g.mu.Unlock()
	l.cache.missed()
	l.cache.push(ticket{g: g, index: es[len(es)-1].Index, window: w.id, bytes: w.bytes})
}

// span is a range of one file with consecutive entries.
type span struct {
	from     vfs.File
	name     string // path
	release  func() // lets the file be reused
	seq      uint32 // of a log file
	extent   *placed
	off, end int64
	locs     []loc
}

// readFile reads entries of [lo, hi) from the files. Errors are those of Entries. If mark is false, a corrupt live
// entry does not make the group corrupt.
func (g *Group) readFile(class iosched.Class, lo, hi, maxBytes uint64, mark bool) ([]raftpb.Entry, error) {
	g.mu.Lock()
	if lo < g.first || lo < g.locFirst {
		g.mu.Unlock()
		return nil, raft.ErrCompacted
	}
	hi = min(hi, g.stable+1, g.locFirst+uint64(len(g.locs)))
	if lo >= hi {
		g.mu.Unlock()
		return nil, raft.ErrUnavailable
	}
	var locs []loc
	var terms []uint64
	var size uint64
	for i := lo; i < hi; i++ {
		c := g.locs[i-g.locFirst]
		if size += uint64(c.bytes()) + 24; size > maxBytes && i > lo {
			break
		}
		locs = append(locs, c)
		terms = append(terms, g.runTerm(i))
	}
	spans := g.spans(lo, locs)
	g.mu.Unlock()
	defer func() {
		for _, s := range spans {
			s.release()
		}
	}()
	g.log.stats.coldReads.Add(1)
	out := make([]raftpb.Entry, 0, len(locs))
	for _, s := range spans {
		if class != iosched.Commit { // The replay after a restart needs the kernel's read-ahead.
			g.log.files.io.Load(class, s.from, s.off, s.end)
		}
		buf := make([]byte, s.end-s.off)
		if _, err := s.from.ReadAt(buf, s.off); err != nil && err != io.EOF {
			first := lo + uint64(len(out))
			if errors.Is(err, syscall.EIO) && g.giveUp(s.name, first, first+uint64(len(s.locs))-1) {
				return nil, raft.ErrCompacted
			}
			return nil, fmt.Errorf("wal: read %s at %d: %w", s.name, s.off, err)
		}
		for _, c := range s.locs {
			i := len(out)
			from := int64(c.off) - s.off
			data := buf[from : from+c.bytes() : from+c.bytes()]
			if c.typ() == locBad || crc32.Checksum(data, castagnoli) != c.crc {
				return nil, g.entryDamaged(s.name, int64(c.off), lo+uint64(i), mark)
			}
			if len(data) == 0 {
				data = nil
			}
			out = append(out, raftpb.Entry{Term: terms[i], Index: lo + uint64(i), Type: raftpb.EntryType(c.typ()), Data: data})
		}
	}
	if len(out) == 0 {
		return nil, raft.ErrUnavailable
	}
	return out, nil
}

// spans joins the locations of the entries from lo on that are close together, and holds their
// files, which the caller must release. It stops at a file that is not part of the log any more.
// g.mu must be held.
func (g *Group) spans(lo uint64, locs []loc) []span {
	var out []span
	for i, c := range locs {
		var x *placed
		if c.placed() {
			if x = g.extentOf(lo + uint64(i)); x == nil {
				break
			}
		}
		if n := len(out); n > 0 {
			s := &out[n-1]
			same := s.extent == x && (x != nil || s.seq == c.seq)
			if same && int64(c.off) >= s.end && int64(c.off)-s.end <= coldGap && int64(c.off)-s.off < g.log.opt.Limits.BlockBytes {
				s.end = int64(c.off) + c.bytes()
				s.locs = append(s.locs, c)
				continue
			}
		}
		s := span{seq: c.seq, extent: x, off: int64(c.off), end: int64(c.off) + c.bytes(), locs: []loc{c}}
		if x != nil {
			x.BeginRead()
			s.from, s.name, s.release = x.Unsynced(), x.Name(), x.EndRead
		} else if f := g.log.files.hold(c.seq); f != nil {
			s.from, s.name, s.release = f.f, f.name, f.release
		} else {
			break
		}
		out = append(out, s)
	}
	return out
}

// giveUp is called when the disk has failed to read the entries from first to last. It treats the entries that a
// checkpoint covers as compacted, so that a follower gets a snapshot instead. It returns false if a checkpoint covers
// none of them. Live entries stay, because the next read may succeed.
func (g *Group) giveUp(file string, first, last uint64) bool {
	g.mu.Lock()
	last = min(last, g.cp.Index, g.written.cpIndex)
	if first <= last {
		g.trimLocs(last + 1)
	}
	g.mu.Unlock()
	if first > last {
		return false
	}
	g.log.opt.Logger.Error("a write-ahead log file is corrupt", slog.Uint64("group", g.id), slog.String("file", file),
		slog.String("reason", fmt.Sprintf("the disk can't read the entries from %d on", first)))
	return true
}

// entryDamaged records that the data of an entry is corrupt, and returns the error for its reader.
// If the entry is live and mark is set, the group becomes corrupt. If it is below the checkpoint,
// it merely can't be read any more, nor can those before it.
func (g *Group) entryDamaged(file string, off int64, index uint64, mark bool) error {
	reason := fmt.Sprintf("entry %d does not have the checksum it was written with", index)
	g.log.opt.Logger.Error("a write-ahead log file is corrupt", slog.Uint64("group", g.id), slog.String("file", file),
		slog.Int64("offset", off), slog.String("reason", reason))
	g.mu.Lock()
	if index <= min(g.cp.Index, g.written.cpIndex) {
		g.trimLocs(index + 1)
		g.mu.Unlock()
		return raft.ErrCompacted
	}
	if mark && g.damage == nil {
		g.damage = &Damage{File: file, Offset: off, Reason: reason}
	}
	g.mu.Unlock()
	return &CorruptionError{File: file, Offset: off, Reason: reason, Groups: []uint64{g.id}}
}
