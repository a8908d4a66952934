package segment

import (
	"cmp"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/chronik-go/chronik/internal/base/iosched"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/storage/segment/files"
	"github.com/chronik-go/chronik/internal/storage/segment/index"
	"github.com/chronik-go/chronik/internal/storage/segment/manifest"
)

// Checkpoint is the result of a flush. The caller must not change it.
type Checkpoint struct {
	manifest.Manifest
	flush   int64 // the number of the flush, from Log.flushes
	repairs int   // Log.repairs at that flush
}

// Flush makes everything durable that was appended before the call, and returns a manifest that
// describes it. The caller goes on as follows:
//
//  1. It stores the manifest atomically with an applied state that it took before the call. It may
//     skip manifests, but must never store one after a later one.
//  2. If Env.Changed was called, it waits until the manifest and the state are durable, and calls Durable.
//
// The manifest's start and end offsets may lie above those of the applied state, because appends and catch-ups do not
// wait for a flush. Everything in the manifest is committed, so a replay skips what the log has already.
//
// A flush needs space only for the tails, and may be repeated if the disk is too full for them. The pages of segment
// indexes stay in memory on a full disk. A *files.DamageError says that the directory is lost.
func (l *Log) Flush() (*Checkpoint, error) {
	l.flushMu.Lock()
	defer l.flushMu.Unlock()

	f := flush{log: l}
	err := f.ownExtents()
	if err == nil {
		err = f.run()
	}
	if err != nil {
		return nil, err
	}
	return f.result, nil
}

// flush is the work of one Flush. Log.flushMu is held.
type flush struct {
	log      *Log
	result   *Checkpoint
	dirty    []*segment // the segments whose .log files must be synced
	indexes  []newPages
	newNames bool // the directory must be synced
}

// newPages are the finished pages of a segment index that are not on the disk yet.
type newPages struct {
	seg   *segment
	id    uint64 // the segment's index.State.ID
	pages []*index.Page
}

// ownExtents gives the segments sole ownership of the extents that the write-ahead log no longer writes to.
func (f *flush) ownExtents() error {
	l := f.log
	l.appendMu.Lock()
	defer l.appendMu.Unlock()

	l.mu.RLock()
	segs := l.segs
	err := l.writableLocked()
	l.mu.RUnlock()
	if err != nil {
		return err
	}

	for _, s := range segs {
		if err := s.own(l); err != nil {
			return l.fail(err)
		}
	}
	return nil
}

// own ends the sharing of the segment's file, if the write-ahead log allows it. Log.appendMu is
// held.
func (s *segment) own(l *Log) error {
	shared := s.extent
	if shared == nil {
		return nil
	}

	owned := shared.TakeOver(s.row.End.Pos)
	if owned {
		s.unshare(l)
		return nil
	}
	if !shared.Released() {
		return nil
	}

	// The bytes after the segment's end were never committed, or the write-ahead log has copied them.
	err := s.log.Truncate(s.row.End.Pos)
	corrupt := err != nil && l.flag(s, badTail(&s.log, s.row.End.Pos, err))
	switch {
	case err == nil || corrupt:
		s.unshare(l)
		return nil
	case files.DiskFull(err):
		return nil // The file stays shared, and the next flush tries again.
	}
	return err
}

// unshare notes that the write-ahead log no longer uses the segment's file. The file becomes dirty, because it may
// have been truncated since its last sync. Log.appendMu is held.
func (s *segment) unshare(l *Log) {
	l.mu.Lock()
	defer l.mu.Unlock()

	s.extent = nil
	s.dirty = true
	s.writtenBack = s.row.End.Pos
}

// collect takes a snapshot of the manifest, and gathers what must be written and synced before that
// manifest may be stored.
func (f *flush) collect() {
	l := f.log
	l.mu.Lock()
	defer l.mu.Unlock()

	l.flushes++
	f.result = &Checkpoint{Manifest: l.head, flush: l.flushes, repairs: l.repairs}
	f.result.Rows = make([]manifest.Row, len(l.segs))
	f.newNames = l.newNames
	l.newNames = false

	for i, s := range l.segs {
		row := s.row
		row.Shared = s.extent != nil
		row.Damaged = s.damage != nil
		f.result.Rows[i] = row

		if s.dirty {
			f.dirty = append(f.dirty, s)
			s.dirty = false
		}
		if unstored := int(row.Tail.Number - s.stored); unstored > 0 {
			f.indexes = append(f.indexes, newPages{seg: s, id: row.ID, pages: s.recent[len(s.recent)-unstored:]})
		}
	}
}

// prepare takes a manifest, and writes the tails that it covers.
func (f *flush) prepare() error {
	l := f.log
	for { // Each round after the first follows the rescue of another segment's tail.
		f.collect()
		s, err := f.writeTails()
		if err == nil {
			return nil
		}
		f.postpone()

		corrupt := s.hasFile() && l.flag(s, err)
		if corrupt {
			err = s.rescueTail(l)
		}
		if errors.Is(err, ErrReplaced) {
			return &files.DamageError{File: l.dir, Reason: "directory is missing", Err: err}
		}
		if err != nil {
			return l.fail(err)
		}
	}
}

// writeTails writes the tails of the dirty segments. With an error it returns the segment at which it has stopped.
func (f *flush) writeTails() (*segment, error) {
	for _, s := range f.dirty {
		if err := s.writeTail(f.log); err != nil {
			return s, err
		}
	}
	return nil, nil
}

// postpone leaves the work that collect has gathered to the next call of it.
func (f *flush) postpone() {
	l := f.log
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, s := range f.dirty {
		s.dirty = true
	}
	l.newNames = l.newNames || f.newNames
	*f = flush{log: l}
}

// run takes the manifest, and syncs what it lists: first the .log files, then the segment indexes, and last the names
// of new files.
func (f *flush) run() error {
	l := f.log
	if err := f.prepare(); err != nil {
		return err
	}

	for _, s := range f.dirty {
		err := s.flushLog(l)
		if err == nil {
			continue
		}
		corrupt := l.flag(s, err)
		if !corrupt {
			return l.fail(files.WrapSync(s.log.Path(), err))
		}
	}

	// After a full disk or corruption the pages stay in memory, and the flush succeeds.
	for _, p := range f.indexes {
		err := f.store(p)
		if err != nil && !files.DiskFull(err) && files.DamageOf(err) == nil {
			return l.fail(err)
		}
	}

	if !f.newNames {
		return nil
	}
	return l.syncNames()
}

// syncNames makes the names of the log's files durable, and the first time also those of the directories above them.
// So an empty log costs no sync. flushMu is held.
func (l *Log) syncNames() error {
	dirs := []string{l.dir}
	for !l.parentSynced && len(dirs) <= 1+l.env.NewParents {
		dirs = append(dirs, filepath.Dir(dirs[len(dirs)-1]))
	}

	err := l.env.IO.Do(iosched.Flush, 0, func() error { return vfs.SyncDirs(l.env.Files.FS(), dirs) })
	if errors.Is(err, fs.ErrNotExist) {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.newNames = true // The next flush tries again.
		return &files.DamageError{File: l.dir, Reason: "directory is missing"}
	}
	if err != nil {
		return l.fail(files.WrapSync(l.dir, err))
	}

	l.parentSynced = true
	return nil
}

// store writes and syncs pages. If the segment index file is lost, store writes the pages to a new file, and the first
// reader of an earlier page rebuilds the rest.
func (f *flush) store(p newPages) error {
	l := f.log
	s := p.seg
	geometry := f.result.Geometry

	// The first page always goes into a new file, because an old one may have bad sectors.
	firstPage := p.pages[0].Number
	newFile := firstPage == 0
	if newFile {
		f.newNames = true
		gone := s.discardIndex()
		if !gone {
			return nil
		}
	}

	// The file stays acquired, because the write and the sync must use the same descriptor.
	_, err := s.indexFile.Acquire(newFile)
	if files.DamageOf(err) != nil {
		f.newNames = true
		_, err = s.indexFile.Acquire(true)
	}
	if errors.Is(err, syscall.EIO) {
		s.discardIndex() // The pages stay in memory, and the next flush tries a new file.
		return nil
	}
	if err != nil {
		return err
	}
	defer s.indexFile.Release()

	b := make([]byte, 0, int64(len(p.pages))*geometry.PageBytes())
	for _, page := range p.pages {
		b = geometry.AppendPage(b, p.id, page)
	}

	pos := firstPage * geometry.PageBytes()
	if err := s.indexFile.Write(false, b, pos); err != nil {
		if files.DamageOf(badTail(s.indexFile, pos, err)) != nil {
			s.discardIndex() // The next flush finds the file missing, and creates a new one.
			return nil
		}
		return err
	}
	if err := l.env.IO.Do(iosched.Flush, int64(len(b)), s.indexFile.Sync); err != nil {
		return err
	}

	s.notePagesStored(l, len(p.pages))
	return nil
}

// notePagesStored records that n more pages are durable. It drops the stored pages from memory, unless a rebuild needs
// them.
func (s *segment) notePagesStored(l *Log, n int) {
	l.mu.Lock()
	defer l.mu.Unlock()

	s.stored += int64(n)
	if !s.rebuilding {
		unstored := int(s.row.Tail.Number - s.stored)
		s.recent = append([]*index.Page(nil), s.recent[len(s.recent)-unstored:]...)
	}
}

// discardIndex removes the segment index file, and reports whether it is gone. If the disk refuses
// that, new pages stay in memory.
func (s *segment) discardIndex() bool {
	s.indexFile.CloseIdle()
	return removeFile(s.indexFile.FS(), s.indexFile.Path()) == nil
}

// Durable tells the log that no restart will use a manifest older than c. It deletes the files that
// only older ones list. If that fails, the log stays usable, and the next call tries again.
func (l *Log) Durable(c *Checkpoint) error {
	l.flushMu.Lock()
	defer l.flushMu.Unlock()

	l.mu.Lock()
	if l.closed {
		l.mu.Unlock()
		return ErrClosed
	}
	// The checkpoint's compaction progress is void after a repair, which may have brought deleted records back.
	if c.repairs == l.repairs {
		l.clean = max(l.clean, c.Cleaning.Clean)
	}
	stillListed := func(s *segment) bool { return s.omittedBy > c.flush }
	obsolete := slices.DeleteFunc(slices.Clone(l.retired), stillListed)
	l.mu.Unlock()

	var firstErr error
	damaged := slices.ContainsFunc(c.Rows, func(r manifest.Row) bool { return r.Damaged })
	if !damaged {
		firstErr = removeLeftovers(l)
	}

	err := l.removeRetired(obsolete)
	return cmp.Or(firstErr, err)
}

// RemoveBelow deletes the files of the retired segments that end at or below an offset. It needs no Flush, but a durable
// manifest must omit them (manifest.Manifest.Trim). Errors are those of Durable.
func (l *Log) RemoveBelow(start int64) error {
	l.flushMu.Lock()
	defer l.flushMu.Unlock()

	l.mu.RLock()
	closed := l.closed
	obsolete := slices.DeleteFunc(slices.Clone(l.retired), func(s *segment) bool { return s.row.End.Offset > start })
	l.mu.RUnlock()
	if closed {
		return ErrClosed
	}
	return l.removeRetired(obsolete)
}

// removeRetired deletes the files of retired segments, or offers them for reuse. It tries all segments, and returns the
// first error. Those that failed stay in the list of retired segments. flushMu is held.
func (l *Log) removeRetired(obsolete []*segment) (firstErr error) {
	removed := map[*segment]bool{}
	for _, s := range obsolete {
		free := s.forget()
		if s.damage == nil { // This needs no lock, because the field does not change in a retired segment.
			l.env.Files.Reuse(free)
		}
		l.cursors.drop(s)

		err := l.env.IO.Do(iosched.Housekeeping, 0, s.remove)
		removed[s] = err == nil
		firstErr = cmp.Or(firstErr, err)
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	l.retired = slices.DeleteFunc(l.retired, func(s *segment) bool { return removed[s] })
	return firstErr
}

// replaceLocked replaces segs[from:to] with other segments, or with none. It retires the old segments, whose files
// stay until Durable.
func (l *Log) replaceLocked(from, to int, replacements []*segment) {
	for _, s := range l.segs[from:to] {
		s.omittedBy = l.flushes + 1
		l.retired = append(l.retired, s)
	}

	l.segs = slices.Concat(l.segs[:from], replacements, l.segs[to:])
	if len(replacements) > 0 {
		l.newNames = true
	}
	l.env.Changed()
}
