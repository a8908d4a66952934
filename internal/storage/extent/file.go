package extent

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/chronik-go/chronik/internal/base/vfs"
)

// ErrState is matched by the error of a call that the extent's state does not allow. Such a call is
// a bug in the caller, and changes nothing. The log and the segments stop on it, like on a failed
// write.
var ErrState = errors.New("extent: not allowed in this state")

type state uint8

const (
	writing state = iota
	ended
	taken // ended, and a segment appends to the file
)

// Location is where an entry's data is stored. The zero value means that it is not in an extent.
type Location struct {
	File *File
	Off  int64 // in bytes
}

// Cached says whether the data has gone through the page cache.
func (p Location) Cached() bool { return p.File == nil || p.Off >= p.File.direct.Load() }

// File is an extent. Its methods are safe for concurrent use, except that only the log's writer
// calls Size, Stage, Write, End and Cut.
type File struct {
	number uint32
	name   string
	fs     vfs.FS
	f      vfs.File
	reads  atomic.Int32 // reads under way; until they end, the name in the log's directory stays
	over   bool         // the extent overwrites the file of a deleted segment
	named  bool         // the name is durable; Pool.mu guards it, while the file waits to be written over

	direct atomic.Int64 // where the last Direct write has ended

	staged [][]byte
	tail   []byte // the written part of the last page
	next   int64  // where the next data to be staged goes
	behind int64  // up to here the file may hold old data, zeros or parts of a failed write

	mu    sync.Mutex
	state state
	size  int64 // end of the valid entries
	free  bool  // the log has released the extent
}

// Number returns the extent's number, which is never 0 and never used twice.
func (f *File) Number() uint32 { return f.number }

// Name returns the path that the log has given the file.
func (f *File) Name() string { return f.name }

// Size returns how many bytes the extent has, with those that are staged.
func (f *File) Size() int64 { return f.next }

// Stage queues data for the next Write, and returns the offset that the data will have. The extent
// keeps the slice until then.
func (f *File) Stage(data []byte) (off int64) {
	off = f.next
	f.staged = append(f.staged, data)
	f.next += int64(len(data))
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
func (f *File) Write(way WriteMode) (n int64, err error) {
	f.mu.Lock()
	from, st := f.size, f.state
	f.mu.Unlock()
	if st != writing {
		return 0, f.refuse("written to", st)
	}
	n = f.next - from
	err = f.writeStaged(way, from)
	if err != nil {
		f.next = from
		return 0, fmt.Errorf("write %s at %d: %w", f.name, from, err)
	}
	if way == Early {
		_ = f.f.StartWriteback(from, n) // a hint; the sync returns any error
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.size = f.next
	return n, nil
}

// writeStaged writes the staged data at from, and forgets it.
func (f *File) writeStaged(way WriteMode, from int64) error {
	vec, to, write := slices.Concat([][]byte{f.tail}, f.staged), f.next, vfs.File.WriteVecAt
	tail := lastBytes(vec, int(f.next%vfs.PageBytes))
	clear(f.staged)
	f.staged = f.staged[:0]
	if way == Direct {
		from, to, write = from-int64(len(f.tail)), alignUp(to), vfs.WriteDirect
		f.direct.Store(f.next)
	} else {
		vec = vec[1:]
	}
	if f.over && f.behind > f.next { // old data follows
		to = alignUp(f.next + zerosBehind)
	}
	if to > f.next {
		vec = append(vec, zeros[:to-f.next])
	}
	f.behind = max(f.behind, to)
	got, err := write(f.f, vec, from)
	if err == nil && int64(got) != to-from {
		err = io.ErrShortWrite
	}
	if err == nil {
		f.tail = tail
	}
	return err
}

// lastBytes returns a copy of the last n bytes of bufs.
func lastBytes(bufs [][]byte, n int) []byte {
	out := make([]byte, n)
	for i := len(bufs) - 1; n > 0; i-- {
		b := bufs[i][max(len(bufs[i])-n, 0):]
		n -= copy(out[n-len(b):], b)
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
		return f.refuse("ended", f.state)
	}
	f.state = ended
	return f.cutLocked(f.size)
}

// Cut truncates an extent that has ended to size bytes, because a new leader has replaced the
// entries after them. By then a durable block must state that the group commit with these entries
// was durable (rule 3). No segment has them, because they were never committed.
//
// A cut to the present size does nothing. A segment may have taken the file over by then.
func (f *File) Cut(size int64) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.state == taken && size == f.size {
		return nil
	}
	if f.state != ended || size > f.size {
		return f.refuse(fmt.Sprintf("cut from %d to %d bytes", f.size, size), f.state)
	}
	return f.cutLocked(size)
}

func (f *File) cutLocked(size int64) error {
	if f.behind <= size {
		f.size = size
		return nil
	}
	if err := f.f.Truncate(size); err != nil {
		return fmt.Errorf("truncate %s to %d: %w", f.name, size, err)
	}
	f.size, f.next, f.behind = size, size, size
	return nil
}

// Link creates a hard link to the file in the directory of a log of segments. The error is that of
// vfs.FS.Link.
func (f *File) Link(name string) error { return f.fs.Link(f.name, name) }

// TakeOver hands the file over to a segment that has its first size bytes, so that the segment may
// append to it (rule 4). It returns false if the log has not ended the extent, or if the segment
// lacks a part of it. The file may have been truncated since the segment last synced it, so the
// segment must sync it again.
func (f *File) TakeOver(size int64) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.state == writing || f.size != size {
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
	return f.free && f.reads.Load() == 0 // a follower may still be sent entries
}

// OverOld says whether the extent was written over an old file. Until the extent ends, old records
// may follow its own.
func (f *File) OverOld() bool { return f.over }

// BeginRead keeps the file until EndRead, so that entries can be read (rule 5).
func (f *File) BeginRead() { f.reads.Add(1) }

// EndRead ends a read that BeginRead has announced.
func (f *File) EndRead() { f.reads.Add(-1) }

// ReadAt implements io.ReaderAt.
func (f *File) ReadAt(b []byte, off int64) (int, error) { return f.f.ReadAt(b, off) }

func (f *File) refuse(what string, st state) error {
	return fmt.Errorf("%w: %s, which is %s, was to be %s", ErrState, f.name, [...]string{"being written", "ended", "a segment's"}[st], what)
}

const (
	pageBytes = vfs.PageBytes
	// zerosBehind is the least number of zeros between the last entry and old data. So no complete
	// header of an old batch can follow the last entry directly, and old data never looks like a
	// continuation.
	zerosBehind = 64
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
