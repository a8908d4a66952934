package segment

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"syscall"

	"github.com/chronik-go/chronik/internal/storage/segment/files"
	"github.com/chronik-go/chronik/internal/storage/segment/index"
)

// Damage describes a segment that is flagged as corrupt. The segment accepts no more batches, and
// its intact blocks stay readable. The flag is cleared by a repair, or when the scrubber finds all
// blocks intact.
type Damage struct {
	From, To int64 // the segment's offsets at or above the log start
	Cause    *files.DamageError
}

// Damage returns the flagged segments, ascending.
func (l *Log) Damage() (list []Damage) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	for _, s := range l.segs {
		if s.damage != nil {
			list = append(list, Damage{From: max(s.row.Base, l.head.Start), To: s.row.End.Offset, Cause: s.damage})
		}
	}
	return list
}

// flag reports whether err indicates corruption, and flags the segment if so.
func (l *Log) flag(s *segment, err error) bool {
	damage := files.DamageOf(err)
	if damage == nil {
		return false
	}
	s.checked.forget()

	l.mu.Lock()
	defer l.mu.Unlock()

	s.findings++
	if s.damage == nil && s.omittedBy == 0 {
		s.damage = damage
		l.env.Changed()
	}
	return true
}

// isDamage distinguishes wrong, missing and unreadable bytes from errors that say nothing about a file, such as too
// many open files.
func isDamage(err error) bool {
	return files.DamageOf(err) != nil || errors.Is(err, index.ErrDamaged) || errors.Is(err, syscall.EIO) ||
		errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
}

// badTail converts err to a corruption error if a write or truncation at pos failed because the
// disk can't read the page there. If it were treated as a failed write, it would stop the node
// again after every restart.
func badTail(f *files.Slot, pos int64, err error) error {
	if pos <= 0 || !errors.Is(err, syscall.EIO) {
		return err
	}

	readErr := f.ReadFull(make([]byte, 1), pos-1)
	if !errors.Is(readErr, syscall.EIO) {
		return err
	}
	return &files.DamageError{File: f.Path(), Offset: pos - 1, Reason: "the disk can't read it", Err: err}
}

// classifyError converts a failed read or verification into one of the reader's errors, and flags
// the segment if it is corrupt.
func (r *reader) classifyError(err error) error {
	if !isDamage(err) {
		if errors.Is(err, fs.ErrNotExist) {
			return ErrReplaced
		}
		return files.WrapIO("read", r.seg.log.Path(), err)
	}

	if files.DamageOf(err) == nil {
		reason := fmt.Sprintf("the block at offset %d", r.at.Offset)
		err = &files.DamageError{File: r.seg.log.Path(), Offset: r.at.Pos, Reason: reason, Err: err}
	}
	r.log.flag(r.seg, err)
	return err
}

// withIndex runs a lookup in the reader's index. If a page is unusable, it rebuilds the segment index and runs the
// lookup again. The retries are bounded, because rebuilt pages are in memory.
func (r *reader) withIndex(lookup func() error) error {
	err := lookup()
	for err != nil && r.needsIndexFile() {
		if err := r.renewIndex(err); err != nil {
			return r.classifyError(err)
		}
		err = lookup()
	}
	if err != nil {
		return r.classifyError(err)
	}
	return nil
}

// needsIndexFile reports whether some finished pages of the reader's index are not in memory.
func (r *reader) needsIndexFile() bool { return int64(len(r.index.Recent)) < r.index.Tail.Number }

// renewIndex replaces the reader's segment index, which has failed with the error cause, with a rebuilt index.
func (r *reader) renewIndex(cause error) error {
	l := r.log
	s := r.seg
	s.rebuildMu.Lock()
	defer s.rebuildMu.Unlock()

	rebuiltMeanwhile := r.index.File != s.indexFile
	if !rebuiltMeanwhile {
		if err := s.tryRebuild(l, cause); err != nil {
			return err
		}
	}

	l.mu.RLock()
	defer l.mu.RUnlock()

	// The reader keeps its snapshot, so it gets no page that was finished after it was made.
	laterPages := int(s.row.Tail.Number - r.index.Tail.Number)
	r.index.File = s.indexFile
	r.index.Recent = s.recent[:max(len(s.recent)-laterPages, 0)]
	r.index.Hint = nil
	return nil
}

// tryRebuild rebuilds the segment index after a lookup has failed with the error cause. It does not try if cause says
// nothing about the file's content, or if corruption has made an earlier rebuild fail. rebuildMu is held.
func (s *segment) tryRebuild(l *Log, cause error) error {
	var ioErr *files.IOError
	if errors.As(cause, &ioErr) && !isDamage(cause) {
		return cause
	}
	if s.rebuildErr != nil {
		return s.rebuildErr
	}

	l.env.Logger.Warn("rebuilding a segment index", "file", s.indexFile.Path(), "reason", cause)
	err := s.rebuildIndex(l)
	if isDamage(err) {
		s.rebuildErr = &files.DamageError{File: s.log.Path(), Reason: "its segment index is unusable, and can't be rebuilt", Err: err}
		return s.rebuildErr
	}
	return err
}

// rebuildIndex makes all pages again, in memory. The next flush writes them to a new file, so a read
// never writes. Appends and flushes go on meanwhile. rebuildMu is held.
func (s *segment) rebuildIndex(l *Log) error {
	// From here on the pages in s.recent stay there. The rebuild supplies those before them.
	l.mu.Lock()
	row := s.row
	missingPages := s.row.Tail.Number - int64(len(s.recent))
	s.rebuilding = true
	l.mu.Unlock()

	s.checked.forget() // The rebuild brings unverified bytes into the page cache.
	pages, err := index.Rebuild(l.head.Geometry, row.State, s)

	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	if err == nil {
		s.indexFile.Forget()
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	s.rebuilding = false
	if err != nil {
		return err
	}

	s.indexFile = indexSlot(l, &row)
	s.stored = 0
	s.recent = slices.Concat(pages[:missingPages], s.recent)
	l.env.Changed()
	return nil
}
