package extent

import (
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"

	"github.com/chronik-go/chronik/internal/vfs"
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

// Place is where the data of an entry is. The zero value: in no extent.
type Place struct {
	File *File
	Off  int64 // in bytes
}

// File is an extent. Its methods are safe for concurrent use, except that only the log's writer
// calls Size, Stage, Write, End and Cut.
type File struct {
	number uint32
	name   string
	fs     vfs.FS
	f      vfs.File
	reads  atomic.Int32 // reads under way; until they end, the name in the log's directory stays
	over   bool         // written over an old file
	named  bool         // the name is durable; Pool.mu guards it, while the file waits to be written over

	staged [][]byte
	next   int64 // where the next data to be staged goes
	behind int64 // up to here the file may hold old data, zeros or parts of a failed write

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

// Write appends the staged data (rule 1), and returns its size in bytes. Nothing is synced. After
// an error the extent has the entries that it had before, and nothing is staged. early asks the
// kernel to begin writing to the disk.
func (f *File) Write(early bool) (n int64, err error) {
	f.mu.Lock()
	from, st := f.size, f.state
	f.mu.Unlock()
	if st != writing {
		return 0, f.refuse("written to", st)
	}
	n = f.next - from
	want, vec := n, f.staged
	if f.behind > f.next { // old data follows
		z := zeros[:alignUp(f.next+zerosBehind)-f.next]
		vec, want = append(vec, z), want+int64(len(z))
	}
	got, err := f.f.WriteVecAt(vec, from)
	if err == nil && int64(got) != want {
		err = io.ErrShortWrite
	}
	clear(f.staged)
	f.staged = f.staged[:0]
	f.behind = max(f.behind, from+want)
	if err != nil {
		f.next = from
		return 0, fmt.Errorf("write %s at %d: %w", f.name, from, err)
	}
	if early {
		_ = f.f.StartWriteback(from, n) // a hint; the sync returns any error
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.size = f.next
	return n, nil
}

// Unsynced returns the file, for the log to sync it together with its blocks.
func (f *File) Unsynced() vfs.File { return f.f }

// End ends the extent: the log writes nothing more to it. The file is truncated behind the last
// entry, where old data or parts of a failed write may be. The length becomes durable with the next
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
// entries behind them. By then a durable block must state that the group commit with these entries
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

// Link gives the file another name, in the directory of a log of segments. The error is that of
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

// EndRead ends BeginRead.
func (f *File) EndRead() { f.reads.Add(-1) }

// ReadAt implements io.ReaderAt.
func (f *File) ReadAt(b []byte, off int64) (int, error) { return f.f.ReadAt(b, off) }

func (f *File) refuse(what string, st state) error {
	return fmt.Errorf("%w: %s, which is %s, was to be %s", ErrState, f.name, [...]string{"being written", "ended", "a segment's"}[st], what)
}

const (
	pageBytes = 4096
	// zerosBehind is the least number of zeros between the last entry and old data. So no complete
	// header of an old batch can follow the last entry directly, and old data never looks like a
	// continuation.
	zerosBehind = 64
)

var zeros [2 * pageBytes]byte

// alignUp returns n, rounded up to whole pages: the kernel need not read a page that is written
// completely.
func alignUp(n int64) int64 { return (n + pageBytes - 1) &^ (pageBytes - 1) }

// Left returns an extent that an earlier process has left. Only reads are allowed, once Open has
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

// Close ends Open.
func (f *File) Close() {
	if f.f != nil {
		_ = f.f.Close() // it was only read
		f.f = nil
	}
}
