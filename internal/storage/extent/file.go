package extent

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
)

// ErrState is matched by the error of a call that the extent's state does not allow. Such a call is
// a bug in the caller, and changes nothing. The log and the segments stop on it, like on a failed
// write.
var ErrState = errors.New("extent: not allowed in this state")

type state uint8

const (
	writing state = iota // the log appends to the file
	ended                // the log writes nothing more to the file
	taken                // ended, and a segment appends to the file
)

// stateNames has the states as error messages name them.
var stateNames = [...]string{writing: "being written", ended: "ended", taken: "a segment's"}

// Location is where an entry's data is stored. The zero value means that it is not in an extent.
type Location struct {
	File *File
	Off  int64 // in bytes
}

// Cached says whether the data has gone through the page cache.
func (p Location) Cached() bool { return p.File == nil || p.Off >= p.File.directEnd.Load() }

// File is an extent. Its methods are safe for concurrent use, except that only the log's writer
// calls Size, Stage, Write, End and Cut.
type File struct {
	number     uint32
	name       string
	fs         vfs.FS
	f          vfs.File
	overwrites bool      // the extent overwrites the file of a deleted segment
	deletedAt  time.Time // when the pool got that file
	// nameDurable says that the directory was synced after the old file got its name. Pool.mu guards it while the file
	// waits to be written over.
	nameDurable bool

	reads     atomic.Int32 // reads under way; until they end, the name in the log's directory stays
	directEnd atomic.Int64 // where the last Direct write has ended

	// Only the log's writer changes these.
	staged    [][]byte // the data for the next Write
	stagedEnd int64    // where the next data to be staged goes
	lastPage  []byte   // the valid bytes in the last page, which a Direct write writes again
	orphaned  bool     // see CheckOrphaned

	// writeMu is held by Write, and by truncateOld, which changes fileSize too. It is taken before mu.
	writeMu sync.Mutex
	// fileSize is the size of the file, or an upper bound after a failed write. Between validEnd and fileSize the file
	// may hold old data, zeros or parts of a failed write.
	fileSize int64

	// mu guards the fields below.
	mu       sync.Mutex
	state    state
	validEnd int64 // where the entries end that were written successfully
	released bool  // the log needs nothing in the extent any more
}

// Number returns the extent's number, which is never 0 and never used twice.
func (f *File) Number() uint32 { return f.number }

// Name returns the path that the log has given the file.
func (f *File) Name() string { return f.name }

// Size returns how many bytes the extent has, with those that are staged.
func (f *File) Size() int64 { return f.stagedEnd }

// Stage queues data for the next Write, and returns the offset that the data will have. The extent
// keeps the slice until then.
func (f *File) Stage(data []byte) (off int64) {
	off = f.stagedEnd
	f.staged = append(f.staged, data)
	f.stagedEnd += int64(len(data))
	return off
}

// Staged says whether there is something to write.
func (f *File) Staged() bool { return len(f.staged) > 0 }

// WriteMode selects how data is written to the disk.
type WriteMode uint8

// The write modes.
const (
	Buffered WriteMode = iota // through the page cache
	Early                     // the same, and the kernel begins to write at once
	// Direct is vfs.WriteDirect. The last page is written again, as the kernel would do, and zeros
	// fill the new last page.
	Direct
)

// Write appends the staged data (rule 1), and returns its size in bytes. Nothing is synced. After
// an error the extent has the entries that it had before, and nothing is staged.
func (f *File) Write(mode WriteMode) (n int64, err error) {
	f.writeMu.Lock()
	defer f.writeMu.Unlock()

	f.mu.Lock()
	from := f.validEnd
	current := f.state
	f.mu.Unlock()
	if current != writing {
		return 0, f.stateError("written to", current)
	}

	n = f.stagedEnd - from
	if err := f.writeStaged(mode, from); err != nil {
		f.stagedEnd = from
		return 0, fmt.Errorf("write %s at %d: %w", f.name, from, err)
	}
	if mode == Early {
		_ = f.f.StartWriteback(from, n) // This is a hint. The sync returns any error.
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	f.validEnd = f.stagedEnd
	return n, nil
}

// writeStaged writes the staged data at from, and forgets it.
func (f *File) writeStaged(mode WriteMode, from int64) error {
	buffers := slices.Concat([][]byte{f.lastPage}, f.staged)
	newLastPage := lastBytes(buffers, int(f.stagedEnd%pageBytes))
	clear(f.staged)
	f.staged = f.staged[:0]

	// The write covers [from, to). A Direct write consists of whole pages, so it begins with the last page's old content.
	write := vfs.File.WriteVecAt
	to := f.stagedEnd
	if mode == Direct {
		write = vfs.WriteDirect
		from -= int64(len(f.lastPage))
		to = alignUp(to)
		f.directEnd.Store(f.stagedEnd)
	} else {
		buffers = buffers[1:]
	}

	// Zeros fill the rest of the range, and separate the entries from old data.
	oldDataFollows := f.overwrites && f.fileSize > f.stagedEnd
	if oldDataFollows {
		to = alignUp(f.stagedEnd + minZeroGap)
	}
	if to > f.stagedEnd {
		buffers = append(buffers, zeros[:to-f.stagedEnd])
	}

	f.fileSize = max(f.fileSize, to) // Even a failed write may extend the file.
	written, err := write(f.f, buffers, from)
	if err != nil {
		return err
	}
	if int64(written) != to-from {
		return io.ErrShortWrite
	}
	f.lastPage = newLastPage
	return nil
}

// lastBytes returns a copy of the last n bytes of the buffers, which must have that many.
func lastBytes(buffers [][]byte, n int) []byte {
	out := make([]byte, n)

	// out is filled from its end, and its first n bytes are still missing.
	for i := len(buffers) - 1; n > 0; i-- {
		buffer := buffers[i]
		take := min(len(buffer), n)
		copy(out[n-take:], buffer[len(buffer)-take:])
		n -= take
	}
	return out
}

// Unsynced returns the file, for the log to sync it together with its blocks.
func (f *File) Unsynced() vfs.File { return f.f }

// End ends the extent: the log writes nothing more to it. The file is truncated after the last
// entry, where zeros, old data or a failed write may be. The length becomes durable with the next
// flush of the segment, which syncs the file once more (TakeOver).
func (f *File) End() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.state != writing || len(f.staged) > 0 {
		return f.stateError("ended", f.state)
	}

	f.state = ended
	return f.cutLocked(f.validEnd)
}

// Cut truncates an extent that has ended to size bytes, because a new leader has replaced the
// entries after them. By then a durable block must state that the group commit with these entries
// was durable (rule 3). No segment has them, because they were never committed.
//
// A cut to the present size does nothing. A segment may have taken the file over by then.
func (f *File) Cut(size int64) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.state == taken && size == f.validEnd {
		return nil
	}
	if f.state != ended || size > f.validEnd {
		return f.stateError(fmt.Sprintf("cut from %d to %d bytes", f.validEnd, size), f.state)
	}
	return f.cutLocked(size)
}

// cutLocked makes size the end of the valid entries, and truncates the file if it may be longer. mu must be held.
func (f *File) cutLocked(size int64) error {
	if f.fileSize <= size {
		f.validEnd = size
		return nil
	}

	if err := f.f.Truncate(size); err != nil {
		return fmt.Errorf("truncate %s to %d: %w", f.name, size, err)
	}
	f.validEnd = size
	f.stagedEnd = size
	f.fileSize = size
	return nil
}

// Link creates a hard link to the file in a partition's directory. The error is that of vfs.FS.Link.
func (f *File) Link(name string) error { return f.fs.Link(f.name, name) }

// TakeOver hands the file over to a segment that has its first size bytes, so that the segment may
// append to it (rule 4). It returns false if the log has not ended the extent, or if the segment
// lacks a part of it. The file may have been truncated since the segment last synced it, so the
// segment must sync it again.
func (f *File) TakeOver(size int64) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.state == writing || f.validEnd != size {
		return false
	}

	f.state = taken
	return true
}

// Released says whether the log needs nothing in the extent any more. Then the segment with this
// file may truncate it and append to it.
func (f *File) Released() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.released && f.reads.Load() == 0 // a follower may still be sent entries
}

// OverOld says whether the extent was written over an old file. Until the extent ends, old records
// may follow its own.
func (f *File) OverOld() bool { return f.overwrites }

// BeginRead keeps the file until EndRead, so that entries can be read (rule 5).
func (f *File) BeginRead() { f.reads.Add(1) }

// EndRead ends a read that BeginRead has announced.
func (f *File) EndRead() { f.reads.Add(-1) }

// ReadAt implements io.ReaderAt.
func (f *File) ReadAt(b []byte, off int64) (int, error) { return f.f.ReadAt(b, off) }

// stateError returns the error for an action that the state does not allow.
func (f *File) stateError(action string, current state) error {
	return fmt.Errorf("%w: %s, which is %s, was to be %s", ErrState, f.name, stateNames[current], action)
}

const (
	pageBytes = vfs.PageBytes
	// minZeroGap is the least number of zeros between the last entry and old data. So no complete
	// header of an old batch can follow the last entry directly, and old data never looks like a
	// continuation.
	minZeroGap = 64
)

var zeros [2 * pageBytes]byte

// alignUp returns n, rounded up to whole pages: the kernel need not read a page that is written
// completely.
func alignUp(n int64) int64 { return (n + pageBytes - 1) &^ (pageBytes - 1) }

// Left returns an extent left over from an earlier process. Only reads are allowed, once Open has
// returned nil.
func Left(fsys vfs.FS, dir string, number uint32) *File {
	return &File{number: number, name: Path(dir, number), fs: fsys, state: taken}
}

// Open opens an earlier process's extent for reading. The error matches fs.ErrNotExist if the
// log has removed it, because a durable record says that nothing in it is needed.
func (f *File) Open() (err error) {
	f.f, err = f.fs.Open(f.name)
	return err
}

// Close closes the file that Open has opened.
func (f *File) Close() {
	if f.f != nil {
		_ = f.f.Close() // it was only read
		f.f = nil
	}
}
