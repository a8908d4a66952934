package segment

import (
	"errors"
	"io/fs"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/chronik-go/chronik/internal/vfs"
)

// slot is one file of a log. Files opens it when it is needed and may close it when it is not in
// use.
type slot struct {
	files *Files
	dir   *string // of the log; all its slots share it
	base  int64   // of the segment, -1 if the file belongs to none
	ext   string  // extension; if base is -1, the whole name

	// Guarded by files.mu.
	next, prev *slot // in one of the rings of Files, if the file is open and unused
	file       vfs.File
	refs       int32 // how many have acquired the file and not yet released it
	busy       bool  // the file is being opened, or synced and closed: everyone else waits
	gone       bool  // the file was removed or replaced: it is not opened again, and its last user closes it
	closing    bool  // its last user closes it, but it may be opened again
	pinned     bool  // the file has lost its name, so Files must not close it

	originals *original // see useCopy; they are closed when refs is 0

	// sent is when the kernel was last asked to send a part of the file, or when the file was found
	// at a start; nil: never. It has a monotonic reading, because the wall clock may jump.
	sent atomic.Pointer[time.Time]

	// dirty: bytes were written since the last sync. Only a caller that has acquired the slot sets
	// it. It is set after the write, because a sync that begins during the write does not cover it.
	dirty atomic.Bool

	faulty atomic.Bool // an open or a read has failed with EIO
}

// original is a list of files that were in use when a copy took their place.
type original struct {
	file vfs.File
	next *original
}

// mustSync reports whether the file has to be synced before it is closed. That is so for a .log
// file with bytes that are not on disk yet, and never for the others:
//
//   - An index can be rebuilt. After a restart only those bytes of it are used that Flush has
//     synced or that match a checksum, and every entry is compared with the log when it is used.
//     Flush syncs it later through another descriptor. That is enough on every system we know,
//     although vfs does not promise it.
//   - A flush syncs recovery-point itself if an old version would do harm.
func (s *slot) mustSync() bool { return s.ext == logExt && s.dirty.Load() }

func (f *Files) slot(dir *string, base int64, ext string) slot {
	return slot{files: f, dir: dir, base: base, ext: ext}
}

// noteSent notes that a part of the file is being sent.
func (s *slot) noteSent(now time.Time) { s.sent.Store(&now) }

// noteError notes whether err shows a fault of the disk, and returns err.
func (s *slot) noteError(err error) error {
	if errors.Is(err, syscall.EIO) {
		s.faulty.Store(true)
	}
	return err
}

// path returns the file's path.
func (s *slot) path() string { return filepath.Join(*s.dir, s.name()) }

func (s *slot) name() string {
	if s.base < 0 {
		return s.ext
	}
	return fileName(s.base, s.ext)
}

// acquire opens the file, if it is not open, and keeps it open until release. create makes a new,
// empty file. Errors match errNotExist if the file was deleted or replaced, and are also a
// *DamageError if this log has not done that.
func (s *slot) acquire(create bool) (vfs.File, error) {
	f := s.files
	f.mu.Lock()
	for s.busy {
		f.ready.Wait()
	}
	if s.file != nil {
		s.unlink()
		s.refs++
		file := s.file
		f.mu.Unlock()
		return file, nil
	}
	if s.gone {
		f.mu.Unlock()
		return nil, &IOError{Op: "open", File: s.path(), Err: fs.ErrNotExist}
	}
	s.busy = true
	f.open++ // now, so that files that are being opened count
	victims := f.evictLocked()
	f.mu.Unlock()
	f.closeVictims(victims)

	var file vfs.File
	var err error
	if create {
		file, err = f.fs.Create(s.path())
	} else {
		file, err = f.fs.OpenReadWrite(s.path())
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	s.busy = false
	f.ready.Broadcast()
	if err != nil {
		f.open--
		if errors.Is(err, fs.ErrNotExist) && !s.gone {
			return nil, &DamageError{File: s.path(), Reason: "file is missing", Err: err}
		}
		return nil, ioErr("open", s.path(), s.noteError(err))
	}
	s.file, s.refs = file, s.refs+1
	return file, nil
}

// release ends the use that acquire began.
func (s *slot) release() {
	f := s.files
	f.mu.Lock()
	s.refs--
	var victims []victim
	if s.refs == 0 && s.file != nil {
		s.link()
		if s.gone || s.closing {
			s.closing = false
			victims = append(victims, s.takeLocked())
		} else if f.open > f.maxOpen {
			victims = f.evictLocked()
		}
	}
	for ; s.refs == 0 && s.originals != nil; s.originals = s.originals.next {
		victims = append(victims, victim{s: s, file: s.originals.file})
	}
	f.mu.Unlock()
	f.closeVictims(victims)
}

// pin keeps the file open until useCopy, forget or closeIdle. It returns false if it is not open.
func (s *slot) pin() bool {
	s.files.mu.Lock()
	defer s.files.mu.Unlock()
	s.unlink()
	s.pinned = s.file != nil
	return s.pinned
}

// useCopy has the next acquire open the file again, because its name now leads to a durable copy.
// Callers that have acquired the original can still read it. The caller of useCopy holds flushMu
// and appendMu, which exclude writes.
func (s *slot) useCopy() {
	f := s.files
	f.mu.Lock()
	for s.busy {
		f.ready.Wait()
	}
	s.dirty.Store(false)
	if s.file != nil {
		s.originals = &original{s.takeLocked().file, s.originals}
	}
	s.refs++
	f.mu.Unlock()
	s.release() // closes the original, unless it is in use
}

// forget closes the file for good, because it is about to be removed or was replaced. Callers that
// have acquired it can still use it. It returns true if there are none.
func (s *slot) forget() (unused bool) {
	return s.close(true)
}

// closeIdle closes the file, or has its last user close it. acquire may open it again.
func (s *slot) closeIdle() {
	s.close(false)
}

func (s *slot) close(forget bool) (unused bool) {
	f := s.files
	f.mu.Lock()
	for s.busy {
		f.ready.Wait()
	}
	if forget {
		s.gone = true
		s.dirty.Store(false) // these bytes need not reach the disk any more
	}
	var victims []victim
	if s.file != nil && s.refs == 0 {
		victims = append(victims, s.takeLocked())
	}
	s.closing = s.refs > 0
	unused = s.refs == 0
	f.mu.Unlock()
	f.closeVictims(victims)
	return unused
}

// readAt fills b from off, or fails.
func (s *slot) readAt(b []byte, off int64) error {
	f, err := s.acquire(false)
	if err != nil {
		return err
	}
	defer s.release()
	n, err := f.ReadAt(b, off)
	if n == len(b) {
		return nil
	}
	return ioErr("read", s.path(), s.noteError(err))
}

// write writes b at off. create makes a new, empty file first.
func (s *slot) write(create bool, b []byte, off int64) error {
	f, err := s.acquire(create)
	if err != nil {
		return err
	}
	defer s.release()
	if len(b) == 0 {
		return nil
	}
	_, err = f.WriteAt(b, off)
	s.dirty.Store(true)
	if err != nil {
		return ioErr("write", s.path(), err)
	}
	return nil
}

// truncate cuts the file to n bytes, if it is longer. No client was sent the bytes behind them.
func (s *slot) truncate(n int64) error { return s.truncateWith(vfs.File.Truncate, n) }

// truncateAtStart is truncate for a file of an earlier process. The kernel may still be sending the
// bytes behind n to a slow client of that process.
func (s *slot) truncateAtStart(n int64) error { return s.truncateWith(vfs.TruncateSent, n) }

func (s *slot) truncateWith(cut func(vfs.File, int64) error, n int64) error {
	f, err := s.acquire(false)
	if err != nil {
		return err
	}
	defer s.release()
	size, err := f.Size()
	if err != nil || size <= n {
		return ioErr("stat", s.path(), err)
	}
	err = cut(f, n)
	s.dirty.Store(true)
	return ioErr("truncate", s.path(), err)
}

func (s *slot) fileSize() (int64, error) {
	f, err := s.acquire(false)
	if err != nil {
		return 0, err
	}
	defer s.release()
	n, err := f.Size()
	return n, ioErr("stat", s.path(), err)
}

// sync makes the bytes written so far durable.
func (s *slot) sync() error {
	f, err := s.acquire(false)
	if err != nil {
		return err
	}
	defer s.release()
	s.dirty.Store(false)
	if err := f.SyncData(); err != nil {
		s.dirty.Store(true)
		return syncErr(s.path(), err)
	}
	return s.files.err()
}

// slotReader reads a slot's file.
type slotReader struct{ s *slot }

// ReadAt implements io.ReaderAt.
func (r slotReader) ReadAt(b []byte, off int64) (int, error) {
	f, err := r.s.acquire(false)
	if err != nil {
		return 0, err
	}
	defer r.s.release()
	n, err := f.ReadAt(b, off)
	return n, r.s.noteError(err)
}
