package wal

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/chronik-go/chronik/internal/base/iosched"
	"github.com/chronik-go/chronik/internal/base/vfs"
)

// file is one log file.
type file struct {
	seq  uint32
	tag  uint64 // of its blocks
	name string
	f    vfs.File
	pins int // groups for which this is the oldest file needed; fileSet.mu guards it

	// zeroer is a second descriptor of the file, which writes and syncs the zeros ahead of the blocks. It is nil until
	// it is first needed. The kernel reports lost writes once to each descriptor. With a shared one the
	// sync of the zeros could get that report, the writer's next sync would succeed, and lost
	// blocks would be acknowledged.
	zeroer vfs.File

	// zeroMu is held while zeros are written, and by claim. So zeros never overwrite a block.
	zeroMu    sync.Mutex
	allocated atomic.Int64 // zeros or blocks have been written up to here
	claimed   atomic.Int64 // this process has written blocks up to here, or is about to
	wiping    atomic.Bool  // zeros are being written below allocated (wipe.go)
	stale     stale        // fileSet.prepareMu guards it

	readers atomic.Int32 // the file is not reused while there are any
	end     atomic.Int64 // where the log ends in this file, once it has continued in another
}

// claim ensures that no zeros will be written below end, where a block is about to be written.
func (f *file) claim(end int64) {
	f.claimed.Store(end)
	if end <= f.allocated.Load() && !f.wiping.Load() {
		return
	}

	f.zeroMu.Lock()
	if end > f.allocated.Load() {
		f.allocated.Store(end)
	}
	f.zeroMu.Unlock()
}

// close closes the file. Everything in it has been synced or is not needed.
func (f *file) close() error {
	err := f.f.Close()
	if f.zeroer != nil {
		err = errors.Join(err, f.zeroer.Close())
		f.zeroer = nil
	}
	return err
}

// fileSet has the files of the log's directory. A file goes through these fields in order: next, list, unneeded, freed,
// spares, and next again under a new name.
type fileSet struct {
	fs        vfs.FS
	io        *iosched.Owner // of the work of StepBackground
	dir       string
	fileBytes int64  // Options.FileBytes
	tag       uint64 // of new files

	mu       sync.Mutex
	next     *file            // prepared: empty, with a header and a durable name
	list     []*file          // the log, oldest file first; the last one is the active file
	bySeq    map[uint32]*file // list and unneeded
	unneeded []*file          // not needed any more, but no durable block states that yet: a restart would expect them
	freed    []*file          // may be reused or deleted, once they have no readers
	spares   []string         // names of files that are to be reused
	nextSeq  uint32           // also numbers extents

	prepareMu sync.Mutex // held while a file is prepared, by Step or StepBackground
	wiper
}

// takeNumber returns a number that no file and no extent has had.
func (s *fileSet) takeNumber() uint32 {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.nextSeq++
	return s.nextSeq - 1
}

func (s *fileSet) active() *file {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.list[len(s.list)-1]
}

// activate appends a file to the log, and so makes it the active one.
func (s *fileSet) activate(f *file) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.list = append(s.list, f)
	s.bySeq[f.seq] = f
}

func (s *fileSet) pin(seq uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f := s.bySeq[seq]; f != nil {
		f.pins++
	}
}

func (s *fileSet) unpin(seq uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f := s.bySeq[seq]; f != nil {
		f.pins--
	}
}

// hold returns file seq, which is not reused until release is called. It returns nil if the file is not part of
// the log any more.
func (s *fileSet) hold(seq uint32) *file {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.bySeq[seq]
	if f != nil {
		f.readers.Add(1)
	}
	return f
}

func (f *file) release() { f.readers.Add(-1) }

// stats fills in the fields of st that describe the files.
func (s *fileSet) stats(st *Stats) {
	s.mu.Lock()
	defer s.mu.Unlock()

	st.Files = len(s.list)
	st.Reserve = s.next != nil
	st.Bytes = s.bytesLocked()
	if len(s.list) > 0 {
		st.OldestPins = s.list[0].pins
	}
}

// bytesLocked returns the size of all files on disk. mu must be held.
func (s *fileSet) bytesLocked() int64 {
	bytes := allocatedBytes(s.list) + allocatedBytes(s.unneeded) + allocatedBytes(s.freed)
	if s.next != nil {
		bytes += s.next.allocated.Load()
	}
	return bytes + int64(len(s.spares))*s.fileBytes
}

func allocatedBytes(files []*file) (bytes int64) {
	for _, f := range files {
		bytes += f.allocated.Load()
	}
	return bytes
}

// takeNext returns the prepared file, nil if there is none.
func (s *fileSet) takeNext() *file {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.next
	s.next = nil
	return f
}

// nextFile returns the file in which the log continues: the prepared one, or else one that is made
// now.
func (l *Log) nextFile() (*file, error) {
	s := &l.files
	if f := s.takeNext(); f != nil {
		return f, nil
	}

	// StepBackground may hold prepareMu while it waits in the I/O scheduler.
	endBoost := s.io.Boost()
	s.prepareMu.Lock()
	defer s.prepareMu.Unlock()
	endBoost()

	if f := s.takeNext(); f != nil {
		return f, nil
	}
	return s.makeFile()
}

// makeFile makes an empty log file with the next sequence number, from a spare file if there is
// one, and makes its name durable. The header is written before the file is renamed, so that no
// file has the name of one log file and the header of another. prepareMu must be held.
func (s *fileSet) makeFile() (*file, error) {
	spare, exists := s.takeSpare()
	seq := s.takeNumber()
	old := s.staleIn(spare)
	delete(s.staleSpare, spare)

	open := s.fs.Create
	if exists {
		open = s.fs.OpenReadWrite
	}
	opened, err := open(spare)
	if err != nil {
		return nil, errors.Join(err, s.discard(spare))
	}

	f := &file{seq: seq, tag: s.tag, name: fileName(s.dir, seq), f: opened}
	if err := s.initFile(f, spare); err != nil {
		return nil, errors.Join(err, opened.Close(), s.discard(spare), s.discard(f.name))
	}

	// The file was opened under its old name. It is opened again, so that errors have the name that
	// an operator finds.
	reopened, err := s.fs.OpenReadWrite(f.name)
	if err != nil {
		return nil, errors.Join(err, opened.Close(), s.discard(f.name))
	}
	f.f = reopened
	if err := opened.Close(); err != nil {
		return nil, errors.Join(err, reopened.Close(), s.discard(f.name))
	}

	if exists {
		s.noteRecycled(f, old)
	}
	return f, nil
}

// takeSpare returns the path of a spare file. If there is none, it returns the path under which to create one.
func (s *fileSet) takeSpare() (path string, exists bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.spares) == 0 {
		return filepath.Join(s.dir, newSpare), false
	}

	path = s.spares[len(s.spares)-1]
	s.spares = s.spares[:len(s.spares)-1]
	return path, true
}

// discard removes a file. It is not an error if there is no file of this name.
func (s *fileSet) discard(name string) error {
	if err := s.fs.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// initFile writes the header of a new log file, and renames the file from spare.
func (s *fileSet) initFile(f *file, spare string) error {
	size, err := f.f.Size()
	if err != nil {
		return err
	}
	if size > s.fileBytes {
		if err := f.f.Truncate(s.fileBytes); err != nil {
			return err
		}
		size = s.fileBytes
	}

	if _, err := f.f.WriteAt(encodeHeader(f.seq, f.tag), 0); err != nil {
		return err
	}
	if err := f.f.Sync(); err != nil {
		return err
	}

	if err := s.fs.Rename(spare, f.name); err != nil {
		return err
	}
	f.allocated.Store(max(size, headerSize))
	f.claimed.Store(headerSize)
	return s.fs.SyncDir(s.dir)
}

const (
	// zeroChunk is the most zeros that one step writes, in bytes.
	zeroChunk = 1 << 20
	// zerosPerSync is how many are written between two syncs, each of which makes the file system commit its journal.
	zerosPerSync = 4 << 20
)

var zeros = make([]byte, zeroChunk)

// zeroAhead writes one chunk of zeros ahead of f's blocks, and says whether there is more
// to write. Blocks then overwrite allocated bytes, so that their fdatasync needs no write of the
// file's metadata. prepareMu must be held.
func (s *fileSet) zeroAhead(f *file) (more bool, err error) {
	s.io.Transfer(iosched.Housekeeping, zeroChunk, func(bytes int64) { more, err = s.writeZeros(f, bytes) })
	return more, err
}

// writeZeros is zeroAhead for the number of bytes that the I/O scheduler has granted.
func (s *fileSet) writeZeros(f *file, bytes int64) (more bool, err error) {
	if err := s.openZeroer(f); err != nil {
		return false, err
	}

	f.zeroMu.Lock()
	from := f.allocated.Load()
	n := min(bytes, s.fileBytes-from)
	if n <= 0 {
		f.zeroMu.Unlock()
		return false, nil
	}
	_, err = f.zeroer.WriteAt(zeros[:n], from)
	if err == nil {
		f.allocated.Store(from + n)
	}
	f.zeroMu.Unlock()
	if err != nil {
		return false, fmt.Errorf("pre-write %s: %w", f.name, err)
	}

	more = from+n < s.fileBytes
	if err := f.storeZeros(from, from+n, more); err != nil {
		return false, err
	}
	return more, nil
}

// openZeroer opens f.zeroer, unless it is open.
func (s *fileSet) openZeroer(f *file) (err error) {
	if f.zeroer != nil {
		return nil
	}

	f.zeroer, err = s.fs.OpenReadWrite(f.name)
	if err != nil {
		return fmt.Errorf("pre-write: %w", err)
	}
	return nil
}

// storeZeros sends the zeros in [from, to) to the disk. If more follow, only some calls sync them.
func (f *file) storeZeros(from, to int64, more bool) error {
	pager, canWriteBack := f.zeroer.(vfs.Pager)
	if canWriteBack && more && from/zerosPerSync == to/zerosPerSync {
		pager.WritePages(from, to-from) // The next sync reports any error.
		return nil
	}

	if err := f.zeroer.SyncData(); err != nil {
		return &syncError{fmt.Errorf("fdatasync %s: %w", f.name, err)}
	}
	return nil
}

// syncError is a failed fdatasync of zeros. For the active file it is fatal, because blocks may
// have been lost as well.
type syncError struct{ error }

func (e *syncError) Unwrap() error { return e.error }

func isSyncError(err error) bool {
	_, ok := errors.AsType[*syncError](err)
	return ok
}

// reclaimOne makes one freed file a spare. It deletes the file instead if there are maxSpares already, or if the rename
// fails. done is false if there is no freed file, if a reader has it, or if it can be neither renamed nor removed
// now. It stays freed then. prepareMu must be held.
func (s *fileSet) reclaimOne(maxSpares int) (done, reused bool, err error) {
	s.mu.Lock()
	if len(s.freed) == 0 || s.freed[0].readers.Load() > 0 {
		s.mu.Unlock()
		return false, false, nil
	}
	f := s.freed[0]
	wantsSpare := len(s.spares) < maxSpares
	s.mu.Unlock()

	spare := spareName(s.dir, f.seq)
	var renameErr error
	if wantsSpare {
		renameErr = s.fs.Rename(f.name, spare)
		reused = renameErr == nil
	}
	if !reused {
		if err := s.discard(f.name); err != nil {
			return false, false, errors.Join(renameErr, err)
		}
	}

	s.mu.Lock()
	s.freed = slices.Delete(s.freed, 0, 1)
	if reused {
		s.spares = append(s.spares, spare)
		s.noteSpare(f, spare)
	}
	s.mu.Unlock()
	s.forget(f)

	// After a power cut the file may have its old name again. Recovery ignores it, since a durable
	// block states that it is not needed.
	return true, reused, errors.Join(renameErr, f.close(), s.fs.SyncDir(s.dir))
}

// dropNext deletes the prepared file, which is empty. dropped is false if the log has continued in it
// meanwhile.
func (s *fileSet) dropNext(f *file) (dropped bool, err error) {
	s.mu.Lock()
	if s.next != f {
		s.mu.Unlock()
		return false, nil
	}
	s.next = nil
	s.mu.Unlock()
	s.forget(f)

	return true, errors.Join(f.close(), s.fs.Remove(f.name))
}

// close closes all files. It ignores errors, because nothing was written since the last sync.
func (s *fileSet) close() {
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, f := range slices.Concat(s.list, s.unneeded, s.freed) {
		_ = f.close()
	}
	if s.next != nil {
		_ = s.next.close()
	}

	s.next = nil
	s.list = nil
	s.unneeded = nil
	s.freed = nil
	clear(s.bySeq)
}
