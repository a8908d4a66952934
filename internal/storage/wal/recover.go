package wal

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math"
	"path/filepath"
	"slices"
	"sync"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/storage/extent"
)

const (
	reuseFiles   = 32 // deleted segments' files that are kept for reuse as extents total at most reuseFiles*FileBytes
	reuseLeast   = 64 // each of them must have at least FileBytes/reuseLeast
	freeForReuse = 8  // they are kept only while the disk's free space is freeForReuse times that maximum total
)

// found is a log file that Open has found.
type found struct {
	reader
	header error // the fault in the header, or nil
	blank  bool  // the file has no valid block
	frame        // of the first valid block
}

// Open opens the log in o.Dir, which it creates if it is missing, and recovers the groups.
// Group.Damage returns the corruption of a single group. Errors: ErrLocked; ErrEmpty;
// ErrNewerFormat; *CorruptionError if it is not known which groups the corruption affects, and then
// nothing was changed; or those of the file system.
func Open(o Options) (*Log, error) {
	if err := o.fill(); err != nil {
		return nil, err
	}
	if err := vfs.MkdirAllSync(o.FS, o.Dir); err != nil {
		return nil, fmt.Errorf("wal: %w", err)
	}
	lock, err := o.FS.Lock(filepath.Join(o.Dir, lockName))
	if errors.Is(err, vfs.ErrLocked) {
		return nil, fmt.Errorf("%w: %s: %w", ErrLocked, o.Dir, err)
	}
	if err != nil {
		return nil, fmt.Errorf("wal: lock: %w", err)
	}
	l := &Log{opt: o, lock: lock, groups: map[uint64]*Group{}, removed: map[uint64]*tombstone{}}
	l.wake = sync.NewCond(&l.mu)
	l.back.wake = sync.NewCond(&l.back.mu)
	l.back.due = true
	l.cache.limit = o.CacheBytes
	l.cache.maxLimit = o.MaxCacheBytes
	l.cache.clock = o.Clock
	l.cache.lim = &l.opt.Limits
	l.wr.block.limits = &l.opt.Limits
	l.wr.indexBlock.limits = &l.opt.Limits
	l.files = fileSet{fs: o.FS, io: o.IO.NewOwner(), dir: o.Dir, max: o.FileBytes, tag: o.Tag, bySeq: map[uint32]*file{}, nextSeq: 1}
	l.extents = extent.NewPool(extent.Config{
		FS: o.FS, Dir: o.Dir, Clock: o.Clock, Number: l.files.number, TidyAfter: l.tidyAfter, MostOpen: l.opt.Limits.Extents,
		LeastReuse: o.FileBytes / reuseLeast, MostReuse: reuseFiles * o.FileBytes, FreeSpace: freeForReuse * reuseFiles * o.FileBytes,
	})
	all, err := l.openFiles()
	if err == nil {
		err = l.recover(all)
	}
	if err != nil {
		for _, f := range all {
			_ = f.f.Close()
		}
		l.files.close()
		return nil, errors.Join(err, l.closeAnchor(), lock.Close())
	}
	return l, nil
}

// openFiles opens the log files in the directory, oldest first, and reads their headers and first
// blocks.
func (l *Log) openFiles() (all []*found, err error) {
	names, err := l.opt.FS.List(l.opt.Dir)
	if err != nil {
		return nil, fmt.Errorf("wal: %w", err)
	}
	for _, name := range names {
		if isSpare(name) {
			if err := l.addSpare(filepath.Join(l.opt.Dir, name)); err != nil {
				return nil, err
			}
			continue
		}
		if number, ok := extent.ParseName(name); ok {
			l.files.nextSeq = max(l.files.nextSeq, number+1)
		}
		seq, ok := parseName(name)
		if !ok {
			continue
		}
		l.files.nextSeq = max(l.files.nextSeq, seq+1)
		f, err := openFound(&l.opt.Limits, l.opt.FS.OpenReadWrite, fileName(l.opt.Dir, seq), seq)
		if f != nil {
			all = append(all, f)
		}
		if err != nil {
			return all, err
		}
		if f.header != nil {
			l.opt.Logger.Warn("a write-ahead log file has a corrupt header", slog.String("file", f.name), slog.Any("reason", f.header), slog.Bool("blocks", !f.blank))
		}
	}
	return all, nil
}

// addSpare adds a file that is to be reused. It removes a file with holes, which a copy of the
// directory may have: on a full disk a write into a hole would fail, and stop the log.
func (l *Log) addSpare(name string) error {
	info, err := l.opt.FS.Stat(name)
	if err != nil {
		return fmt.Errorf("wal: %w", err)
	}
	if info.Allocated < info.Size {
		return l.files.discard(name)
	}
	l.files.spares = append(l.files.spares, name)
	return nil
}

func openFound(lim *Limits, open func(string) (vfs.File, error), name string, seq uint32) (*found, error) {
	f, err := open(name)
	if err != nil {
		return nil, fmt.Errorf("wal: %w", err)
	}
	fo := &found{reader: reader{lim: lim, f: f, name: name, seq: seq}}
	if fo.size, err = f.Size(); err != nil {
		return fo, fmt.Errorf("wal: size of %s: %w", name, err)
	}
	if fo.size > math.MaxUint32 {
		return fo, &CorruptionError{File: name, Offset: fo.size, Reason: "the file is longer than a log file can be; " + advice}
	}
	if fo.header, err = fo.readHeader(); err != nil {
		return fo, err
	}
	if errors.Is(fo.header, ErrNewerFormat) {
		return fo, fmt.Errorf("%s: %w", name, fo.header)
	}
	fr, at, ok, err := fo.nextFrame(headerSize, fo.size)
	fo.frame, fo.blank = fr, !ok
	if at != headerSize {
		// The replay may discard this block, and may rely on a checkpoint in a lost block before it. So its statement
		// about the oldest needed file counts only once the replay accepts the block.
		fo.first = 0
	}
	return fo, err
}

// recover replays the files, and continues the log in a new one.
func (l *Log) recover(all []*found) error {
	anchored, _, err := readAnchor(l.opt.FS, l.opt.Dir)
	if err != nil {
		return err
	}
	r, end, keep, err := l.replayDurably(all, anchored)
	if err != nil {
		return err
	}
	if l.opt.Used && len(keep) == 0 {
		return ErrEmpty
	}
	var drop []*file
	blank := map[*file]bool{}
	for _, fo := range all {
		f := &file{seq: fo.seq, tag: fo.frame.tag, name: fo.name, f: fo.f}
		f.ready.Store(max(fo.size, headerSize))
		if i := slices.Index(keep, fo); i >= 0 {
			f.end.Store(end.off())
			if i+1 < len(keep) {
				f.end.Store(keep[i+1].prev.off())
			}
			l.files.activate(f)
		} else {
			drop, blank[f] = append(drop, f), fo.blank
		}
	}
	first := l.files.nextSeq
	if len(keep) > 0 {
		first = keep[0].seq
	}
	counts := r.build(first)
	live, unneeded, err := r.leftExtents()
	if err != nil {
		return err
	}
	if need, free := l.startupSpace(); free < need {
		for _, f := range drop { // they are removed instead of recycled
			_ = f.close() // nothing in it is needed
			unneeded = append(unneeded, leftover{f.name, blank[f]})
		}
		drop = nil
		if err := l.files.freeForStartup(unneeded, need, free); err != nil {
			return err
		}
	}
	if err := l.openAnchor(); err != nil {
		return err
	}
	if err := l.begin(end, first, counts); err != nil {
		return err
	}
	l.files.freed = append(l.files.freed, drop...) // a durable block of the new file states now that they are not part of the log
	if err := l.emptyExtents(live, unneeded); err != nil {
		return err
	}
	l.dropSpares()
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, g := range l.groups {
		if g.mark.term != 0 {
			l.marked.add(l, g)
		}
	}
	return nil
}

// begin continues the log in a new file, even after a clean stop. The new file states where the log
// ended in the old one. So the bytes that an unfinished write has left after that are never read
// again.
func (l *Log) begin(end pos, first uint32, counts []*counter) error {
	next, err := l.nextFile()
	if err != nil {
		return fmt.Errorf("wal: new log file: %w", err)
	}
	l.files.activate(next)
	if next.ready.Load() < l.files.max {
		if _, err := l.files.zeroAhead(next); err != nil {
			return fmt.Errorf("wal: %w", err)
		}
	}
	w := &l.wr
	w.prev, w.durable = end, end
	w.firstNeeded, w.firstStated, w.firstDurable = first, first, 0
	w.carryCredit = l.opt.FileBytes // so that restarts without any write can free the files that they leave
	w.end = mkPos(next.seq, headerSize)
	if err := l.writeIndex(counts, flagAll); err != nil {
		return fmt.Errorf("wal: %w", err)
	}
	w.indexEnd = w.end.off()
	if err := l.syncActive(); err != nil {
		return fmt.Errorf("wal: %w", err)
	}
	return nil
}

// dropSpares deletes all spare files except one.
func (l *Log) dropSpares() {
	s := &l.files
	for len(s.spares) > 1 {
		last := s.spares[len(s.spares)-1]
		s.spares = s.spares[:len(s.spares)-1]
		if err := s.fs.Remove(last); err != nil && !errors.Is(err, fs.ErrNotExist) {
			l.opt.Logger.Warn("cannot delete a spare log file", slog.String("file", last), slog.Any("error", err))
		}
	}
}
