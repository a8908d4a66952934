package vfs

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"slices"
	"syscall"
	"time"
)

var errNegativeOffset = errors.New("negative offset")

// memFile is an open file of a Mem.
type memFile struct {
	m      *Mem
	ino    *inode
	name   string
	gen    uint64
	write  bool
	closed bool // guarded by m.mu, like all of ino
}

var _ File = (*memFile)(nil)

func (m *Mem) handle(ino *inode, name string, write bool) *memFile {
	ino.opens++
	return &memFile{m: m, ino: ino, name: name, gen: m.gen, write: write}
}

// enter begins an operation. It returns an error if the file is closed or a fault matches. In any
// case m.mu is locked afterwards, and the caller must unlock it.
func (f *memFile) enter(op Op) error {
	f.m.mu.Lock()
	if f.dead() {
		return fs.ErrClosed
	}
	err := f.m.begin(op, f.name)
	if f.dead() { // the hook has blocked, and the power failed meanwhile
		return fs.ErrClosed
	}
	return err
}

// dead reports whether the file was closed, or the process that had opened it has ended.
func (f *memFile) dead() bool { return f.closed || f.gen != f.m.gen }

// Name implements File.
func (f *memFile) Name() string { return f.name }

// ReadAt implements io.ReaderAt.
func (f *memFile) ReadAt(b []byte, off int64) (int, error) {
	err := f.enter(OpRead)
	defer f.m.mu.Unlock()
	if err == nil && off < 0 {
		err = errNegativeOffset
	}
	if err != nil {
		return 0, pathErr("read", f.name, err)
	}
	n := f.ino.data.read(b, off)
	if n < len(b) {
		return n, io.EOF
	}
	return n, nil
}

// WriteAt implements io.WriterAt.
func (f *memFile) WriteAt(b []byte, off int64) (int, error) {
	err := f.enter(OpWrite)
	defer f.m.mu.Unlock()
	n, err := f.writeAll([][]byte{b}, off, err)
	return n, pathErr("write", f.name, err)
}

// WriteVecAt implements File.
func (f *memFile) WriteVecAt(bufs [][]byte, off int64) (int, error) {
	err := f.enter(OpWrite)
	defer f.m.mu.Unlock()
	n, err := f.writeAll(bufs, off, err)
	consume(bufs, n) // modify bufs as OS does, so that no caller relies on them
	return n, pathErr("pwritev", f.name, err)
}

// writeAll writes bufs. With a fault it writes a random part of them. Existing bytes within one
// sector are replaced whole or not at all, because a kernel fails before it copies into a page.
func (f *memFile) writeAll(bufs [][]byte, off int64, fault error) (int, error) {
	switch {
	case errors.Is(fault, fs.ErrClosed):
		return 0, fault
	case off < 0:
		return 0, errNegativeOffset
	case !f.write:
		return 0, syscall.EBADF
	}
	limit := 0
	for _, b := range bufs {
		limit += len(b)
	}
	if fault != nil {
		end := off + int64(limit)
		withinSector := end <= f.ino.data.size && off/sectorSize == (end-1)/sectorSize
		if part := f.m.rng.IntN(limit + 1); withinSector && part < limit {
			limit = 0
		} else {
			limit = part
		}
	}
	total := 0
	for _, b := range bufs {
		b = b[:min(len(b), limit-total)]
		if len(f.ino.data.sent) > 0 && f.ino.data.overwritesSent(b, off+int64(total), f.m.time()) {
			f.m.stats.SentSpoiled++
		}
		n := f.ino.data.write(b, off+int64(total), f.m.rng, f.m.takePage)
		total += n
		if n < len(b) {
			f.m.stats.NoSpace++
			fault = syscall.ENOSPC
			break
		}
	}
	if total > 0 {
		f.ino.mtime = f.m.time()
	}
	f.m.stats.BytesWritten += uint64(total)
	return total, fault
}

// takePage allocates a page, and returns false if the disk is full.
func (m *Mem) takePage() bool {
	if m.capacity != 0 && (m.used+1)*pageSize > m.capacity {
		return false
	}
	m.used++
	return true
}

// Size implements File.
func (f *memFile) Size() (int64, error) {
	err := f.enter(OpStat)
	defer f.m.mu.Unlock()
	if err != nil {
		return 0, pathErr("stat", f.name, err)
	}
	return f.ino.data.size, nil
}

// Truncate implements File. If the file grows, the new part is a hole, which takes no space until
// it is written.
func (f *memFile) Truncate(size int64) error {
	err := f.enter(OpTruncate)
	defer f.m.mu.Unlock()
	if err == nil && (size < 0 || !f.write) {
		err = syscall.EINVAL
	}
	if err != nil {
		return pathErr("truncate", f.name, err)
	}
	if size == 0 {
		f.ino.data.sent = nil // the file has no page left, and slow clients keep the old ones
	}
	if f.ino.data.sending(size, f.m.time()) {
		f.m.stats.SentSpoiled++ // the kernel fills the rest of the last page with zeros
	}
	f.m.used -= f.ino.data.truncate(size)
	f.ino.mtime = f.m.time()
	return nil
}

// Sync implements File.
func (f *memFile) Sync() error { return f.sync("sync") }

// SyncData implements File. It does the same as Sync.
func (f *memFile) SyncData() error { return f.sync("fdatasync") }

func (f *memFile) sync(op string) error {
	err := f.enter(OpSync)
	defer f.m.mu.Unlock()
	switch {
	case errors.Is(err, fs.ErrClosed):
	case err != nil:
		f.ino.data.failSync(f.m.rng)
	default:
		f.ino.data.sync()
	}
	return pathErr(op, f.name, err)
}

// StartWriteback implements File. Some of the dirty sectors reach the disk.
func (f *memFile) StartWriteback(off, n int64) error {
	err := f.enter(OpWriteback)
	defer f.m.mu.Unlock()
	if err != nil {
		return pathErr("sync_file_range", f.name, err)
	}
	f.ino.data.writebackRange(off, n, f.m.rng)
	return nil
}

// resident implements Resident.
func (f *memFile) resident(off, n int64) bool {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	return !f.dead() && !f.ino.data.tainted && off+n <= f.ino.data.size
}

// cached implements Cached, whose caller is about to send the bytes.
func (f *memFile) cached(off, n int64) bool {
	if !f.resident(off, n) {
		return false
	}
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	f.ino.data.noteSent(off, n, f.m.time())
	return true
}

// evict implements Evict.
func (f *memFile) evict(int64) bool {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	return !f.ino.data.sending(0, f.m.time())
}

// detach implements TruncateSent: slow clients get the bytes from off on from pages that are not
// the file's any more.
func (f *memFile) detach(off int64) error {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if f.dead() {
		return pathErr("direct write", f.name, fs.ErrClosed)
	}
	d := f.ino.data
	d.sent = slices.DeleteFunc(d.sent, func(s sent) bool { return s.off >= off })
	for i := range d.sent {
		d.sent[i].end = min(d.sent[i].end, off)
	}
	return nil
}

// kernelKeeps is how long the kernel may need a part of a file after it was sent, because the
// client is slow. It sends the part from the page cache, even if the process has ended.
const kernelKeeps = 15 * time.Minute

// sent is a part of a file that was sent.
type sent struct {
	off, end int64
	at       time.Time
}

func (d *fileData) noteSent(off, n int64, now time.Time) {
	d.sent = slices.DeleteFunc(d.sent, func(s sent) bool { return now.Sub(s.at) > kernelKeeps || off <= s.off && s.end <= off+n })
	d.sent = append(d.sent, sent{off, off + n, now})
}

// sending says whether a slow client has yet to get bytes from off on.
func (d *fileData) sending(off int64, now time.Time) bool {
	return slices.ContainsFunc(d.sent, func(s sent) bool { return s.end > off && now.Sub(s.at) <= kernelKeeps })
}

// overwritesSent says whether a write of b at off changes bytes that a slow client has yet to get.
func (d *fileData) overwritesSent(b []byte, off int64, now time.Time) bool {
	return slices.ContainsFunc(d.sent, func(s sent) bool {
		from, to := max(s.off, off), min(s.end, off+int64(len(b)))
		if from >= to || now.Sub(s.at) > kernelKeeps {
			return false
		}
		old := make([]byte, to-from)
		d.read(old, from)
		return !bytes.Equal(old, b[from-off:to-off])
	})
}

// Close implements io.Closer. It syncs nothing.
func (f *memFile) Close() error {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if f.dead() {
		return pathErr("close", f.name, fs.ErrClosed)
	}
	f.closed = true
	f.ino.opens--
	f.m.release(f.ino)
	return nil
}
