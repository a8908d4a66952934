package segment

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/chronik-go/chronik/internal/storage/segment/files"
	"github.com/chronik-go/chronik/internal/storage/segment/manifest"
)

// Open opens the log that m describes, and makes dir if it is missing. It reads no batch and no
// segment index:
//
//  1. It flags the segments whose files are missing or short.
//  2. It truncates the bytes that were written after the manifest's end.
//  3. It deletes the files of segments that m does not list.
//
// A corrupt log skips step 2, because its files may only have been mixed up. If a file is missing or
// empty, step 3 waits until the log is healthy again.
//
// m must have no unindexed rows (package migrate). It must be durable, or else a power cut may bring
// back a manifest that lists a deleted file. The write-ahead log must not need the extents of an earlier
// process any more. Errors are *files.IOError. Corruption is not an error: see Log.Damage.
func Open(env Env, dir string, cfg Config, m *manifest.Manifest) (*Log, error) {
	l := &Log{env: env, dir: filepath.Clean(dir), cfg: cfg.WithDefaults(), head: *m, clean: m.Cleaning.Clean}
	l.head.Rows = nil
	l.head.Epochs = slices.Clip(m.Epochs)

	fsys := env.Files.FS()
	names, err := fsys.List(l.dir)
	if errors.Is(err, fs.ErrNotExist) {
		err = fsys.MkdirAll(l.dir)
	}
	if err != nil {
		return nil, files.WrapIO("list", l.dir, err)
	}

	tooLong, allPresent, err := loadSegments(l, m.Rows)
	if err != nil {
		return nil, err
	}

	damaged := len(l.Damage()) > 0
	expectsHoles := m.Cleaning.Holes > m.End() // AllowHoles explains why the segment must not stay active then.
	if damaged || expectsHoles {
		active(l.segs).close(m.Geometry)
	}

	l.leftovers = unlisted(l, names)
	if !damaged {
		err = truncateTails(tooLong)
	}
	if err == nil && allPresent {
		err = removeLeftovers(l)
	}
	if err != nil {
		l.Close()
		return nil, err
	}
	return l, nil
}

// loadSegments is step 1 of Open: it adds a segment to the log for each row. tooLong has the segments whose files may
// have bytes after the row's end. allPresent is false if a corrupt segment's file is missing or empty.
func loadSegments(l *Log, rows []manifest.Row) (tooLong []*segment, allPresent bool, err error) {
	allPresent = true
	for _, row := range rows {
		// Appends must not write to the arrays of the caller's manifest.
		row.Tail.Blocks = slices.Clip(row.Tail.Blocks)
		row.Tail.Aborts = slices.Clip(row.Tail.Aborts)

		s := newSegment(l, row)
		s.resumed = !row.Closed
		s.log.NoteSent(s.created) // An earlier process may have sent parts of the file just before it ended.

		size, err := statLog(s, row.End.Pos)
		s.damage = files.DamageOf(err)
		if err != nil && s.damage == nil {
			return nil, false, err
		}
		if s.damage == nil && row.Salvaged != nil {
			s.damage = files.DamageOf(row.Salvaged.Cause)
		}
		if s.damage != nil && size <= 0 {
			allPresent = false
		}
		if s.damage == nil && row.Damaged {
			s.damage = &files.DamageError{File: s.log.Path(), Reason: "it was marked as corrupt before the restart"}
		}

		// An extent counts whatever its size, because its truncation may not be durable yet.
		hasLaterAppends := !row.Closed && size > row.End.Pos
		if row.Shared || hasLaterAppends {
			tooLong = append(tooLong, s)
		}
		l.segs = append(l.segs, s)
	}
	return tooLong, allPresent, nil
}

// statLog returns the length of the file that has the segment's name. It reports corruption if
// there is no such file, or if it has fewer bytes than size.
func statLog(s *segment, size int64) (int64, error) {
	path := s.log.Path()
	info, err := s.log.FS().Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return 0, &files.DamageError{File: path, Reason: "file is missing", Err: err}
	case errors.Is(err, syscall.EIO):
		return 0, &files.DamageError{File: path, Reason: "the disk can't read it", Err: err}
	case err == nil && info.Size < size:
		return info.Size, &files.DamageError{File: path, Offset: info.Size, Reason: fmt.Sprintf("file must have %d bytes", size)}
	}
	return info.Size, files.WrapIO("stat", path, err)
}

// truncateTails is step 2 of Open. If a power cut undoes it, the next start repeats it.
func truncateTails(tooLong []*segment) error {
	for _, s := range tooLong {
		err := s.log.TruncateAtStart(s.row.End.Pos)
		err = badTail(&s.log, s.row.End.Pos, err)

		s.dirty = err == nil
		s.damage = files.DamageOf(err)
		if err != nil && s.damage == nil {
			return err
		}
	}
	return nil
}

// unlisted returns the names that look like segment files, but belong to no current or retired segment of the log.
func unlisted(l *Log, names []string) (rest []string) {
	l.mu.RLock()
	defer l.mu.RUnlock()

	listed := make(map[string]bool, 2*len(l.segs))
	for _, s := range slices.Concat(l.segs, l.retired) {
		listed[s.log.Name()] = true
		listed[s.indexFile.Name()] = s.stored > 0
	}

	for _, name := range names {
		if !listed[name] && manifest.IsSegmentFile(name) {
			rest = append(rest, name)
		}
	}
	return rest
}

// removeLeftovers is step 3 of Open. Later callers hold Log.flushMu. A file that can't be removed does no harm, and
// stays in the list. Only a full disk is returned as an error, because a replay would fail on it too.
func removeLeftovers(l *Log) error {
	if len(l.leftovers) == 0 {
		return nil
	}

	// The names are checked again, because a listed segment may have written an index file with one of them since Open.
	var kept []string
	end := l.State().End
	for _, name := range unlisted(l, l.leftovers) {
		err := removeFile(l.env.Files.FS(), filepath.Join(l.dir, name))
		switch {
		case files.DiskFull(err):
			return err
		case err != nil:
			l.env.Logger.Error("removing old segments", "error", err)
			kept = append(kept, name)
		case filepath.Ext(name) == manifest.Log && name < files.Name(end, ""):
			// Segments from the log end on are not worth a message, because the replay restores them.
			l.env.Logger.Info("removed a segment that the checkpoint does not list", "dir", l.dir, "file", name, "checkpoint", end)
		}
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	l.leftovers = kept
	return nil
}
