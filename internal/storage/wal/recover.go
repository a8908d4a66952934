package wal

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"math"
	"path/filepath"
	"slices"
	"sync"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/storage/extent"
)

// These limit the files of deleted segments that are kept for reuse as extents.
const (
	reuseFiles   = 32 // together they have at most reuseFiles*FileBytes
	reuseLeast   = 64 // each of them must have at least FileBytes/reuseLeast
	freeForReuse = 8  // they are kept only while the disk's free space is freeForReuse times that maximum total
)

// foundFile is a log file that Open has found.
type foundFile struct {
	reader
	frame             // of the first valid block
	headerFault error // nil if the header is intact
	blank       bool  // the file has no valid block
}

// Open opens the log in o.Dir, which it creates if it is missing, and recovers the groups.
// Group.Damage returns the corruption of a single group.
//
// Besides the errors of the file system, Open may return ErrLocked, ErrEmpty or ErrNewerFormat. It returns a
// *CorruptionError, and changes nothing, if it can't tell which groups the corruption affects.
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

	l := newLog(o, lock)
	all, err := l.openFiles()
	if err == nil {
		err = l.recover(all)
	}
	if err != nil {
		for _, found := range all {
			_ = found.f.Close()
		}
		l.files.close()
		return nil, errors.Join(err, l.closeAnchor(), lock.Close())
	}
	return l, nil
}

// newLog returns a log that has neither files nor groups yet.
func newLog(o Options, lock io.Closer) *Log {
	l := &Log{opt: o, lock: lock, groups: map[uint64]*Group{}, removed: map[uint64]*tombstone{}}
	l.wake = sync.NewCond(&l.mu)
	l.back.wake = sync.NewCond(&l.back.mu)
	l.back.due = true

	limits := &l.opt.Limits
	l.cache = cache{lim: limits, clock: o.Clock, limit: o.CacheBytes, maxLimit: o.MaxCacheBytes}
	l.wr.block.limits = limits
	l.wr.indexBlock.limits = limits

	l.files = fileSet{
		fs:        o.FS,
		io:        o.IO.NewOwner(),
		dir:       o.Dir,
		fileBytes: o.FileBytes,
		tag:       o.Tag,
		wiper:     wiper{staleSpare: map[string]stale{}},
		bySeq:     map[uint32]*file{},
		nextSeq:   1,
	}
	l.extents = extent.NewPool(extent.Config{
		FS:          o.FS,
		Dir:         o.Dir,
		Clock:       o.Clock,
		Number:      l.files.takeNumber,
		TidyAfter:   l.tidyAfter,
		MostOpen:    limits.Extents,
		LeastReuse:  o.FileBytes / reuseLeast,
		MostReuse:   reuseFiles * o.FileBytes,
		FreeSpace:   freeForReuse * reuseFiles * o.FileBytes,
		ExpireAfter: o.ExpireAfter,
	})
	return l
}

// openFiles opens the log files in the directory, oldest first, and reads their headers and first
// blocks. It also collects the spare files, and finds the next unused file number.
func (l *Log) openFiles() (all []*foundFile, err error) {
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

		found, err := openFound(&l.opt.Limits, l.opt.FS.OpenReadWrite, fileName(l.opt.Dir, seq), seq)
		if found != nil {
			all = append(all, found)
		}
		if err != nil {
			return all, err
		}
		if found.headerFault != nil {
			l.opt.Logger.Warn("a write-ahead log file has a corrupt header",
				slog.String("file", found.name), slog.Any("reason", found.headerFault), slog.Bool("blocks", !found.blank))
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

// openFound opens a log file, and reads its header and its first valid frame. Once the file is open, openFound returns
// it even with an error, and the caller must close it.
func openFound(limits *Limits, open func(string) (vfs.File, error), name string, seq uint32) (*foundFile, error) {
	f, err := open(name)
	if err != nil {
		return nil, fmt.Errorf("wal: %w", err)
	}
	found := &foundFile{reader: reader{limits: limits, f: f, name: name, seq: seq}}

	found.size, err = f.Size()
	if err != nil {
		return found, fmt.Errorf("wal: size of %s: %w", name, err)
	}
	if found.size > math.MaxUint32 {
		reason := "the file is longer than a log file can be; " + recoveryAdvice
		return found, &CorruptionError{File: name, Offset: found.size, Reason: reason}
	}

	found.headerFault, err = found.readHeader()
	if err != nil {
		return found, err
	}
	if errors.Is(found.headerFault, ErrNewerFormat) {
		return found, fmt.Errorf("%s: %w", name, found.headerFault)
	}

	firstFrame, at, ok, err := found.nextFrame(headerSize, found.size)
	found.frame = firstFrame
	found.blank = !ok
	if at != headerSize {
		// The replay may discard this block, and may rely on a checkpoint in a lost block before it. So its statement
		// about the oldest needed file counts only once the replay accepts the block.
		found.first = 0
	}
	return found, err
}

// recover replays the files, and continues the log in a new one.
func (l *Log) recover(all []*foundFile) error {
	// 1. Replay the files.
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

	// 2. Take over the files and the groups.
	dropped := l.adoptFiles(all, keep, end)
	firstFile := l.files.nextSeq
	if len(keep) > 0 {
		firstFile = keep[0].seq
	}
	counts := r.build(firstFile)

	// 3. If the disk is short of space, remove the files that are not part of the log instead of recycling them.
	liveExtents, leftovers, err := r.leftExtents()
	if err != nil {
		return err
	}
	if need, free := l.startupSpace(); free < need {
		for _, f := range dropped {
			_ = f.close() // Nothing in it is needed.
			leftovers = append(leftovers, leftover{path: f.name, early: f.blank})
		}
		dropped = nil

		if err := l.files.freeForStartup(leftovers, need, free); err != nil {
			return err
		}
	}

	// 4. Begin a new file. A durable block in it states that the dropped files are not part of the log.
	if err := l.openAnchor(); err != nil {
		return err
	}
	if err := l.begin(end, firstFile, counts); err != nil {
		return err
	}
	for _, f := range dropped {
		l.files.freed = append(l.files.freed, f.file)
	}

	// 5. Clean up after the earlier process.
	if err := l.emptyExtents(liveExtents, leftovers); err != nil {
		return err
	}
	l.dropSpares()
	l.registerMarks()
	l.expireFound()
	return nil
}

// droppedFile is a log file that Open has found, and that is not part of the log.
type droppedFile struct {
	*file
	blank bool // it has no valid block
}

// adoptFiles adds the files in keep to the log, which ends at end. It returns the other files.
func (l *Log) adoptFiles(all, keep []*foundFile, end pos) (dropped []droppedFile) {
	for _, found := range all {
		f := &file{seq: found.seq, tag: found.frame.tag, name: found.name, f: found.f}
		f.allocated.Store(max(found.size, headerSize))
		f.stale = unknownStale

		i := slices.Index(keep, found)
		if i < 0 {
			dropped = append(dropped, droppedFile{file: f, blank: found.blank})
			continue
		}
		f.end.Store(endInFile(keep, i, end))
		l.files.activate(f)
	}
	return dropped
}

// endInFile returns the offset at which the log ends in files[i]. end is the end of the whole log.
func endInFile(files []*foundFile, i int, end pos) int64 {
	if i+1 < len(files) {
		return files[i+1].prev.off()
	}
	return end.off()
}

// begin continues the log in a new file, even after a clean stop. The new file states where the log
// ended in the old one. So the bytes that an unfinished write has left after that are never read
// again.
func (l *Log) begin(end pos, firstFile uint32, counts []*counter) error {
	next, err := l.nextFile()
	if err != nil {
		return fmt.Errorf("wal: new log file: %w", err)
	}
	l.files.activate(next)
	if next.allocated.Load() < l.files.fileBytes {
		if _, err := l.files.zeroAhead(next); err != nil {
			return fmt.Errorf("wal: %w", err)
		}
	}

	w := &l.wr
	w.prev = end
	w.durable = end
	w.end = mkPos(next.seq, headerSize)
	w.firstNeeded = firstFile
	w.firstStated = firstFile
	w.firstDurable = 0
	w.carryCredit = l.opt.FileBytes // so that restarts without any write can free the files that they leave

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

// registerMarks registers the recovered groups that have a mark, so that a sweep can clear it (caching.go).
func (l *Log) registerMarks() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, g := range l.groups {
		if g.mark.term != 0 {
			l.marked.add(l, g)
		}
	}
}
