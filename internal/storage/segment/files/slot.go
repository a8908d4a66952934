package files

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
)

// Slot is one file of a log. Cache opens it when it is needed and may close it when it is not in
// use.
type Slot struct {
	files *Cache
	dir   *string // the log's directory; all its slots share the string
	base  int64   // the segment's base offset
	ext   string  // the rest of the name

	// Guarded by files.mu.
	next, prev *Slot // in one of the rings of Cache, if the file is open and unused
	file       vfs.File
	refs       int32 // how many have acquired the file and not yet released it
	pins       int32 // how many of these are sending a part of it
	busy       bool  // the file is being opened, or synced and closed: everyone else waits
	gone       bool  // the file was removed or replaced: it is not opened again, and its last user closes it
	closing    bool  // its last user closes it, but it may be opened again

	// sent is when the kernel was last asked to send a part of the file, or when the file was found
	// at a start; nil: never. It has a monotonic reading, because the wall clock may jump.
	sent atomic.Pointer[time.Time]

	// dirty means that bytes were written since the last sync. Only a caller that has acquired the slot sets it. It is
	// set after the write, because a sync that begins during the write does not cover it.
	dirty atomic.Bool

	faulty atomic.Bool // an open or a read has failed with EIO
}

// mustSync reports whether the file has to be synced before it is closed. That is so for a .log
// file with bytes that are not on disk yet. A segment index is written and synced through one
// descriptor.
func (s *Slot) mustSync() bool { return strings.HasSuffix(s.ext, ".log") && s.dirty.Load() }

// FS returns the file system of the file.
func (s *Slot) FS() vfs.FS { return s.files.fs }

// Name returns the name that Kafka gives a segment's file: the base offset in 20 digits, and
// the extension.
func Name(base int64, ext string) string { return fmt.Sprintf("%020d%s", base, ext) }

// Slot returns the slot of a segment's file, without opening it. A slot
// must not be copied once it was used.
func (f *Cache) Slot(dir *string, base int64, ext string) Slot {
	return Slot{files: f, dir: dir, base: base, ext: ext}
}

// NoteSent notes that a part of the file is being sent.
func (s *Slot) NoteSent(now time.Time) { s.sent.Store(&now) }

// noteError notes whether err shows a fault of the disk, and returns err.
func (s *Slot) noteError(err error) error {
	if errors.Is(err, syscall.EIO) {
		s.faulty.Store(true)
	}
	return err
}

// Path returns the file's path.
func (s *Slot) Path() string { return filepath.Join(*s.dir, s.Name()) }

// Name returns the file's name in its directory.
func (s *Slot) Name() string {
	return Name(s.base, s.ext)
}

// Acquire opens the file, if it is not open, and keeps it open until Release. create makes a new,
// empty file. The error matches fs.ErrNotExist if the file was deleted or replaced. It is also a
// *DamageError if the file is missing although Forget was not called.
func (s *Slot) Acquire(create bool) (vfs.File, error) {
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
		return nil, &IOError{Op: "open", File: s.Path(), Err: fs.ErrNotExist}
	}

	// The file counts as open from now on, so that the cache makes room for it first. The I/O runs without the lock.
	s.busy = true
	f.open++
	victims := f.evictLocked()
	f.mu.Unlock()
	f.closeVictims(victims)

	var file vfs.File
	var err error
	if create {
		file, err = f.fs.Create(s.Path())
	} else {
		file, err = f.fs.OpenReadWrite(s.Path())
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	s.busy = false
	f.ready.Broadcast()

	if err != nil {
		f.open--
		if errors.Is(err, fs.ErrNotExist) && !s.gone {
			return nil, &DamageError{File: s.Path(), Reason: "file is missing", Err: err}
		}
		return nil, WrapIO("open", s.Path(), s.noteError(err))
	}

	s.file = file
	s.refs++
	return file, nil
}

// Release ends the use that Acquire began.
func (s *Slot) Release() {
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
	f.mu.Unlock()

	f.closeVictims(victims)
}

// Forget closes the file permanently, because it is about to be removed or was replaced. Callers that
// have acquired it can still use it. It returns true if there are none.
func (s *Slot) Forget() (unused bool) {
	return s.close(true)
}

// CloseIdle closes the file, or has its last user close it. Acquire may open it again.
func (s *Slot) CloseIdle() {
	s.close(false)
}

// close implements Forget and CloseIdle.
func (s *Slot) close(forget bool) (unused bool) {
	f := s.files
	f.mu.Lock()
	for s.busy {
		f.ready.Wait()
	}

	if forget {
		s.gone = true
		s.dirty.Store(false) // These bytes need not reach the disk any more.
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

// ReadFull fills b from off, or fails.
func (s *Slot) ReadFull(b []byte, off int64) error {
	f, err := s.Acquire(false)
	if err != nil {
		return err
	}
	defer s.Release()
	n, err := f.ReadAt(b, off)
	if n == len(b) {
		return nil
	}
	return WrapIO("read", s.Path(), s.noteError(err))
}

// WriteBytes is the size of the largest write to a file. Linux caches a larger one in larger folios, which it can only write
// back whole.
const WriteBytes = 256 << 10

// Write writes b at off. create makes a new, empty file first.
func (s *Slot) Write(create bool, b []byte, off int64) error {
	f, err := s.Acquire(create)
	if err != nil {
		return err
	}
	defer s.Release()

	for len(b) > 0 {
		n := min(len(b), WriteBytes)
		_, err := f.WriteAt(b[:n], off)
		s.dirty.Store(true)
		if err != nil {
			return WrapIO("write", s.Path(), err)
		}

		b = b[n:]
		off += int64(n)
	}
	return nil
}

// Truncate shortens the file to n bytes, if it is longer. The removed bytes must never have been sent to a client.
func (s *Slot) Truncate(n int64) error { return s.truncateWith(vfs.File.Truncate, n) }

// TruncateAtStart is Truncate for a file of an earlier process. The kernel may still be sending the
// bytes after n to a slow client of that process.
func (s *Slot) TruncateAtStart(n int64) error { return s.truncateWith(vfs.TruncateSent, n) }

func (s *Slot) truncateWith(cut func(vfs.File, int64) error, n int64) error {
	f, err := s.Acquire(false)
	if err != nil {
		return err
	}
	defer s.Release()

	size, err := f.Size()
	if err != nil {
		return WrapIO("stat", s.Path(), err)
	}
	if size <= n {
		return nil
	}

	err = cut(f, n)
	s.dirty.Store(true)
	return WrapIO("truncate", s.Path(), err)
}

// Size returns the file's length in bytes.
func (s *Slot) Size() (int64, error) {
	f, err := s.Acquire(false)
	if err != nil {
		return 0, err
	}
	defer s.Release()
	n, err := f.Size()
	return n, WrapIO("stat", s.Path(), err)
}

// Sync makes the bytes written so far durable.
func (s *Slot) Sync() error {
	f, err := s.Acquire(false)
	if err != nil {
		return err
	}
	defer s.Release()

	// The flag is cleared first, so that a write during the sync sets it again.
	s.dirty.Store(false)
	if err := f.SyncData(); err != nil {
		s.dirty.Store(true)
		return WrapSync(s.Path(), err)
	}
	return s.files.Err()
}

// ReadAt implements io.ReaderAt.
func (s *Slot) ReadAt(b []byte, off int64) (int, error) {
	f, err := s.Acquire(false)
	if err != nil {
		return 0, err
	}
	defer s.Release()
	n, err := f.ReadAt(b, off)
	return n, s.noteError(err)
}

// DropCache drops a range of the file from the page cache.
func (s *Slot) DropCache(off, n int64) {
	if f, err := s.Acquire(false); err == nil {
		vfs.DropCache(f, off, n)
		s.Release()
	}
}
