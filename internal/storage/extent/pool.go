package extent

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/probe"
	"github.com/chronik-go/chronik/internal/base/vfs"
)

var (
	probeReused = probe.New("an extent was written over an old file")
	probeSent   = probe.New("an old file was not written over, because the kernel might still be sending it")
)

const (
	// An extent's name is its number with nameDigits digits, and suffix.
	nameDigits = 10
	suffix     = ".lane"

	// maxBatch is the most files that Take creates at once.
	maxBatch = 32
	// takeWindow is the period over which Take counts new extents, to decide how many files to create at once.
	takeWindow = time.Second

	// reuseFor is how long old files are kept after the log last needed an extent. A node without
	// busy partitions keeps none.
	reuseFor = 5 * time.Minute
	// reuseCheck is the interval at which the pool checks whether old files are still of use.
	reuseCheck = 30 * time.Second

	// readCheck is the interval at which the pool checks whether released extents are still being
	// read.
	readCheck = time.Second

	// SentFor is how long the kernel may still need a part of a file after it was sent. The kernel sends from the page
	// cache, and keeps the pages until the client has acknowledged them. The server closes a connection whose client
	// has accepted no data for half of that time.
	SentFor = 30 * time.Minute
)

// ErrAllTaken means that the limit of open extents has been reached.
var ErrAllTaken = errors.New("all extents are taken")

// Config configures a Pool.
type Config struct {
	FS    vfs.FS
	Dir   string // the directory of the write-ahead log
	Clock clock.Clock
	// Number returns a number that no extent and no file of the log has had.
	Number func() uint32
	// TidyAfter arranges a call of Tidy after d.
	TidyAfter func(d time.Duration)

	MostOpen   int   // extents that are ready, in use or not removed yet; 0: no limit
	LeastReuse int64 // smallest old file to write over, in bytes
	MostReuse  int64 // maximum total size of the old files that are kept for reuse
	FreeSpace  int64 // no old file is kept while the disk has fewer free bytes than this
	// ExpireAfter is how long the records in an old file may stay (expiry.go); 0: no limit.
	ExpireAfter time.Duration
}

// Pool makes the extents of a log, and removes those that the log has released. It is safe for
// concurrent use.
type Pool struct {
	cfg Config

	tidying sync.Mutex // held by Tidy and Reuse; taken before mu

	// mu guards the fields below.
	mu       sync.Mutex
	closed   bool
	ready    []*File // created in advance: empty, with durable names
	used     int     // extents that the log uses, or has released but that are not removed yet
	released []*File // not removed yet
	old      []*File // closed files to write over, in the order in which they were added

	overwritten []*File   // old files that were taken, and may still have old data
	expiredAt   time.Time // see Expire

	takenAt       time.Time // when the log last needed an extent
	windowStart   time.Time // of the current takeWindow
	takenInWindow int
}

// NewPool returns a pool without files. The log itself deals with the extents of an earlier
// process.
func NewPool(cfg Config) *Pool { return &Pool{cfg: cfg} }

// Path returns the path of the extent with a number.
func Path(dir string, number uint32) string {
	return filepath.Join(dir, fmt.Sprintf("%0*d%s", nameDigits, number, suffix))
}

// ParseName returns the number of the extent that has a name in the log's directory. ok is false if
// the name is not an extent's.
func ParseName(name string) (number uint32, ok bool) {
	digits, found := strings.CutSuffix(name, suffix)
	n, err := strconv.ParseUint(digits, 10, 32)
	return uint32(n), found && len(digits) == nameDigits && err == nil && n > 0
}

// Take returns an empty extent with a durable name. It prefers an old file, and then an extent that is ready. Otherwise
// it creates a batch of extents, because each round of creation costs a sync of the directory, for which all writes
// wait. The error is ErrAllTaken, or that of the file system.
func (p *Pool) Take() (*File, error) {
	mayOpen, err := p.countTake(p.cfg.Clock.Now())
	if err != nil {
		return nil, err
	}
	f, err := p.obtain(mayOpen)
	if err != nil {
		return nil, err
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	p.used++
	return f, nil
}

// countTake records a call of Take, and returns how many files that call may open. If that is 0, an extent is ready, or
// the error is ErrAllTaken.
func (p *Pool) countTake(now time.Time) (mayOpen int, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.takenAt = now
	if now.Sub(p.windowStart) >= takeWindow {
		p.windowStart = now
		p.takenInWindow = 0
	}

	// The batch follows the demand: it has this extent, and as many as were taken earlier in the window.
	mayOpen = min(p.takenInWindow+1, maxBatch)

	// It must also fit within the limit on open files.
	if p.cfg.MostOpen != 0 {
		open := p.used + len(p.ready)
		mayOpen = min(mayOpen, max(p.cfg.MostOpen-open, 0))
	}

	if mayOpen == 0 && len(p.ready) == 0 {
		return 0, ErrAllTaken
	}
	p.takenInWindow++
	return mayOpen, nil
}

// obtain returns an extent for Take. mayOpen is the result of countTake.
func (p *Pool) obtain(mayOpen int) (*File, error) {
	if mayOpen > 0 {
		f, err := p.takeOld()
		if f != nil {
			p.watchOverwritten(f)
		}
		if f != nil || err != nil {
			return f, err
		}
	}
	if f := p.takeReady(); f != nil {
		return f, nil
	}

	// mayOpen is 0 here only if Tidy has just removed the extent that was ready.
	return p.createBatch(max(mayOpen, 1))
}

// createBatch creates n extents with durable names. It returns the first, and adds the others to ready. After an error
// it removes all of them.
func (p *Pool) createBatch(n int) (*File, error) {
	created, err := p.createFiles(n)
	if err == nil {
		err = p.cfg.FS.SyncDir(p.cfg.Dir)
	}
	if err != nil {
		for _, f := range created {
			err = errors.Join(err, p.remove(f))
		}
		return nil, err
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	p.ready = append(p.ready, created[1:]...)
	return created[0], nil
}

// createFiles creates n empty extents. With an error it returns those that it has created so far.
func (p *Pool) createFiles(n int) (created []*File, err error) {
	for range n {
		number := p.cfg.Number()
		name := Path(p.cfg.Dir, number)
		f, err := p.cfg.FS.Create(name)
		if err != nil {
			return created, err
		}
		created = append(created, &File{number: number, name: name, fs: p.cfg.FS, f: f})
	}
	return created, nil
}

// takeReady removes the first extent from ready, and returns it. It returns nil if there is none.
func (p *Pool) takeReady() *File {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.ready) == 0 {
		return nil
	}

	f := p.ready[0]
	p.ready[0] = nil
	p.ready = p.ready[1:]
	return f
}

// takeOld opens the old file that was added last, and makes its name durable. It returns nil if
// there is none, or if it can't be opened.
func (p *Pool) takeOld() (*File, error) {
	// The sync of the directory below also covers the names of the other files that are in the list by now.
	p.mu.Lock()
	covered := slices.Clone(p.old)
	p.mu.Unlock()

	f := p.popOld()
	if f == nil {
		return nil, nil
	}
	probeReused.Reached()

	var err error
	f.f, err = p.cfg.FS.OpenReadWrite(f.name)
	if err != nil {
		_ = p.remove(f) // If this fails, the next startup removes it.
		return nil, nil // A new file takes its place.
	}
	if f.nameDurable { // This needs no lock: only takeOld changes it, and only the log's writer calls that.
		return f, nil
	}

	if err := p.cfg.FS.SyncDir(p.cfg.Dir); err != nil {
		return nil, errors.Join(err, p.remove(f))
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, old := range covered {
		old.nameDurable = true
	}
	return f, nil
}

// popOld removes the old file that was added last from the list, and returns it. It returns nil if there is none.
func (p *Pool) popOld() *File {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.old) == 0 {
		return nil
	}

	last := len(p.old) - 1
	f := p.old[last]
	p.old = slices.Delete(p.old, last, last+1)
	return f
}

// Release lets the pool remove the extents' names from the log's directory (rule 5). By then a
// durable block must state that the log needs nothing in them.
func (p *Pool) Release(files []*File) {
	for _, f := range files {
		f.mu.Lock()
		f.released = true
		f.mu.Unlock()
	}

	p.mu.Lock()
	p.released = append(p.released, files...)
	p.mu.Unlock()
	p.cfg.TidyAfter(0)
}

// Reuse takes over the file of a deleted segment, to write an extent over it later. Its disk blocks
// are allocated already, which saves allocations and commits of the file system's journal. Reuse
// returns false if the file is not needed, or must not be written over (rule 6). Then the file is
// unchanged, and the caller removes it.
//
// sent is when a part of the file was last sent to a client, zero if never. For a file of an
// earlier process this is not known, so the caller gives the time at which it found the file. No
// reader in this process may use the file any more.
func (p *Pool) Reuse(name string, sent time.Time) bool {
	now := p.cfg.Clock.Now()
	if now.Sub(sent) <= SentFor {
		probeSent.Reached()
		return false
	}

	p.tidying.Lock()
	defer p.tidying.Unlock()
	if !p.recentlyNeeded(now) {
		return false
	}

	// The file must have no other name. The log's directory may still have one, of an extent that it has released.
	p.removeAllReleased()
	info, err := p.cfg.FS.Stat(name)
	if err != nil || info.Links != 1 {
		return false
	}
	if info.Size < p.cfg.LeastReuse || !p.hasCapacity(info.Size) {
		return false
	}
	if !sent.IsZero() && !p.evicted(name, info.Size) {
		probeSent.Reached()
		return false
	}

	number := p.cfg.Number()
	path := Path(p.cfg.Dir, number)
	if err := p.cfg.FS.Rename(name, path); err != nil {
		return false // It is on another file system, for example.
	}

	p.mu.Lock()
	p.old = append(p.old, &File{number: number, name: path, fs: p.cfg.FS, overwrites: true, deletedAt: now, fileSize: info.Size})
	p.mu.Unlock()
	p.cfg.TidyAfter(reuseCheck)
	return true
}

// evicted drops a file from the page cache, and says whether all of it is gone. Pages that the kernel still has to send
// stay. That can take longer than SentFor if the client reads only a few bytes now and then.
func (p *Pool) evicted(name string, size int64) bool {
	f, err := p.cfg.FS.Open(name)
	if err != nil {
		return false
	}
	defer func() { _ = f.Close() }() // read only
	return vfs.Evict(f, size)
}

// recentlyNeeded says whether the log has needed an extent recently.
func (p *Pool) recentlyNeeded(now time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return !p.closed && !p.takenAt.IsZero() && now.Sub(p.takenAt) < reuseFor
}

// hasCapacity reports whether the pool may keep another old file of size bytes.
func (p *Pool) hasCapacity(size int64) bool {
	total := size
	p.mu.Lock()
	for _, f := range p.old {
		total += f.fileSize
	}
	p.mu.Unlock()

	free, err := p.cfg.FS.FreeSpace(p.cfg.Dir)
	if err != nil {
		return false
	}
	return total <= p.cfg.MostReuse && free >= uint64(p.cfg.FreeSpace)
}

// Tidy removes one file that is not needed any more. It returns false if there is none. After a
// power cut a removed name may be back. The next startup removes it.
func (p *Pool) Tidy() (done bool, err error) {
	p.tidying.Lock()
	defer p.tidying.Unlock()

	done, err = p.removeReleased()
	if done {
		return true, err
	}
	if f := p.popExpired(); f != nil {
		return true, p.remove(f)
	}

	p.mu.Lock()
	hasOld := len(p.old) > 0
	p.mu.Unlock()
	if !hasOld {
		return false, nil
	}

	// Old files stay while the log may use them, and while the pool and the disk are within their limits.
	if p.recentlyNeeded(p.cfg.Clock.Now()) && p.hasCapacity(0) {
		p.cfg.TidyAfter(reuseCheck)
		return false, nil
	}
	if f := p.popOld(); f != nil {
		return true, p.remove(f)
	}
	return false, nil
}

// removeAllReleased calls removeReleased until nothing is left to remove, or a removal fails.
func (p *Pool) removeAllReleased() {
	for {
		done, err := p.removeReleased()
		if !done || err != nil {
			return
		}
	}
}

// removeReleased removes a released extent that is not being read. If the log has no extents at all, it removes one that
// was created in advance instead. done is false if there was nothing to remove.
func (p *Pool) removeReleased() (done bool, err error) {
	var f *File
	p.mu.Lock()
	if i := slices.IndexFunc(p.released, func(f *File) bool { return f.reads.Load() == 0 }); i >= 0 {
		f = p.released[i]
		p.released = slices.Delete(p.released, i, i+1)
		p.used--
	}
	allBeingRead := f == nil && len(p.released) > 0
	idle := p.used == 0
	p.mu.Unlock()

	if allBeingRead {
		p.cfg.TidyAfter(readCheck)
	}
	if f == nil && idle {
		f = p.takeReady()
	}
	if f == nil {
		return false, nil
	}
	return true, p.remove(f)
}

// remove closes an extent if it is open, and removes its name from the log's directory.
func (p *Pool) remove(f *File) error {
	var closeErr error
	if f.f != nil {
		closeErr = f.f.Close() // Everything in it was synced or is not needed.
	}

	if err := p.cfg.FS.Remove(f.name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return errors.Join(closeErr, err)
	}
	return closeErr
}

// Close closes the files of the pool and those in use. The next startup removes their names.
func (p *Pool) Close(used []*File) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true

	for _, f := range slices.Concat(used, p.released, p.ready) {
		_ = f.f.Close() // Nothing was written since the last sync.
	}
	p.released = nil
	p.ready = nil
	p.old = nil
	p.overwritten = nil
}
