package extent

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"math"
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
	suffix = ".lane"
	// maxReady bounds how many extents are made at a time.
	maxReady = 32
	// beginWindow is the period over which Take counts new extents, to decide how many files to create at once.
	beginWindow = time.Second

	// reuseFor is how long old files are kept after the log last needed an extent. A node without
	// busy partitions keeps none.
	reuseFor = 5 * time.Minute
	// reuseCheck is the interval at which the pool looks whether old files are still of use.
	reuseCheck = 30 * time.Second

	// readCheck is the interval at which the pool looks whether released extents are still being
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
}

// Pool makes the extents of a log, and removes those that the log has released. It is safe for
// concurrent use.
type Pool struct {
	cfg Config

	tidying sync.Mutex // held by Tidy and Reuse; taken before mu

	mu       sync.Mutex
	closed   bool
	ready    []*File // made ahead: empty, with durable names
	used     int     // extents that the log uses, or has released but that are not removed yet
	released []*File
	old      []*File   // closed files to write over, in the order in which they were added
	takenAt  time.Time // when the log last needed an extent
	begun    int       // extents since begunAt
	begunAt  time.Time
}

// NewPool returns a pool without files. The log itself deals with the extents of an earlier
// process.
func NewPool(cfg Config) *Pool { return &Pool{cfg: cfg} }

// Path returns the path of the extent with a number.
func Path(dir string, number uint32) string {
	return filepath.Join(dir, fmt.Sprintf("%010d%s", number, suffix))
}

// ParseName returns the number of the extent that has a name in the log's directory. ok is false if
// the name is not an extent's.
func ParseName(name string) (number uint32, ok bool) {
	digits, found := strings.CutSuffix(name, suffix)
	n, err := strconv.ParseUint(digits, 10, 32)
	return uint32(n), found && len(digits) == 10 && err == nil && n > 0
}

// Take returns an empty extent with a durable name. If none is ready, Take creates as many extents at once as were
// taken within the last second, because each round of creation costs a sync of the directory, for which all writes
// wait.
func (p *Pool) Take() (*File, error) {
	now := p.cfg.Clock.Now()
	p.mu.Lock()
	p.takenAt = now
	if now.Sub(p.begunAt) >= beginWindow {
		p.begunAt, p.begun = now, 0
	}
	n := min(p.begun+1, maxReady, cmp.Or(p.cfg.MostOpen, math.MaxInt)-p.used-len(p.ready)) // the files that may be opened
	if n <= 0 && len(p.ready) == 0 {
		p.mu.Unlock()
		return nil, ErrAllTaken
	}
	p.begun++
	p.mu.Unlock()
	var f *File
	var err error
	if n > 0 {
		f, err = p.takeOld()
	}
	if f == nil && err == nil {
		f = p.takeReady()
	}
	if f == nil && err == nil {
		f, err = p.make(max(n, 1)) // Tidy may have removed the one that was ready
	}
	if err != nil {
		return nil, err
	}
	p.mu.Lock()
	p.used++
	p.mu.Unlock()
	return f, nil
}

// make makes n extents, and returns the first.
func (p *Pool) make(n int) (*File, error) {
	var made []*File
	var err error
	for len(made) < n && err == nil {
		number := p.cfg.Number()
		name := Path(p.cfg.Dir, number)
		var f vfs.File
		if f, err = p.cfg.FS.Create(name); err == nil {
			made = append(made, &File{number: number, name: name, fs: p.cfg.FS, f: f})
		}
	}
	if err == nil {
		err = p.cfg.FS.SyncDir(p.cfg.Dir)
	}
	if err != nil {
		for _, f := range made {
			err = errors.Join(err, p.remove(f))
		}
		return nil, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.ready = append(p.ready, made[1:]...)
	return made[0], nil
}

func (p *Pool) takeReady() (f *File) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.ready) > 0 {
		f, p.ready[0] = p.ready[0], nil
		p.ready = p.ready[1:]
	}
	return f
}

// takeOld opens the old file that was added last, and makes its name durable. It returns nil if
// there is none.
func (p *Pool) takeOld() (*File, error) {
	p.mu.Lock()
	all := slices.Clone(p.old)
	p.mu.Unlock()
	f := p.popOld()
	if f == nil {
		return nil, nil
	}
	probeReused.Reached()
	var err error
	if f.f, err = p.cfg.FS.OpenReadWrite(f.name); err != nil {
		_ = p.remove(f) // otherwise the next start removes it
		return nil, nil // a new file takes its place
	}
	if f.named { // needs no lock: only takeOld changes it, and only the log's writer calls that
		return f, nil
	}
	if err := p.cfg.FS.SyncDir(p.cfg.Dir); err != nil {
		return nil, errors.Join(err, p.remove(f))
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, x := range all {
		x.named = true
	}
	return f, nil
}

// popOld removes the old file that was added last from the list, and returns it; nil if there is
// none.
func (p *Pool) popOld() (f *File) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if n := len(p.old) - 1; n >= 0 {
		f = p.old[n]
		p.old = slices.Delete(p.old, n, n+1)
	}
	return f
}

// Release lets the pool remove the extents' names from the log's directory (rule 5). By then a
// durable block must state that the log needs nothing in them.
func (p *Pool) Release(files []*File) {
	for _, f := range files {
		f.mu.Lock()
		f.free = true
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
	if !p.wanted(now) {
		return false
	}
	for { // the log may still have a name for the file
		if done, err := p.removeReleased(); !done || err != nil {
			break
		}
	}
	info, err := p.cfg.FS.Stat(name)
	if err != nil || info.Links != 1 || info.Size < p.cfg.LeastReuse || !p.hasCapacity(info.Size) {
		return false
	}
	if !sent.IsZero() && !p.evicted(name, info.Size) {
		probeSent.Reached()
		return false
	}
	number := p.cfg.Number()
	path := Path(p.cfg.Dir, number)
	if err := p.cfg.FS.Rename(name, path); err != nil {
		return false // it is on another file system, for example
	}
	p.mu.Lock()
	p.old = append(p.old, &File{number: number, name: path, fs: p.cfg.FS, over: true, behind: info.Size})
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

// wanted says whether the log has needed an extent recently.
func (p *Pool) wanted(now time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return !p.closed && !p.takenAt.IsZero() && now.Sub(p.takenAt) < reuseFor
}

// hasCapacity reports whether the pool may keep another old file of size bytes.
func (p *Pool) hasCapacity(size int64) bool {
	p.mu.Lock()
	for _, f := range p.old {
		size += f.behind
	}
	p.mu.Unlock()
	free, err := p.cfg.FS.FreeSpace(p.cfg.Dir)
	return size <= p.cfg.MostReuse && err == nil && free >= uint64(p.cfg.FreeSpace)
}

// Tidy removes one file that is not needed any more. It returns false if there is none. After a
// power cut a removed name may be back; the next start removes it.
func (p *Pool) Tidy() (done bool, err error) {
	p.tidying.Lock()
	defer p.tidying.Unlock()
	if done, err := p.removeReleased(); done {
		return true, err
	}
	p.mu.Lock()
	waiting := len(p.old) > 0
	p.mu.Unlock()
	if !waiting {
		return false, nil
	}
	if p.wanted(p.cfg.Clock.Now()) && p.hasCapacity(0) {
		p.cfg.TidyAfter(reuseCheck)
		return false, nil
	}
	if f := p.popOld(); f != nil {
		return true, p.remove(f)
	}
	return false, nil
}

// removeReleased removes a released extent that is not being read, or one that was made ahead if
// the log has no extents.
func (p *Pool) removeReleased() (done bool, err error) {
	p.mu.Lock()
	var f *File
	for i, x := range p.released {
		if x.reads.Load() == 0 {
			f = x
			p.released = slices.Delete(p.released, i, i+1)
			p.used--
			break
		}
	}
	idle, reading := p.used == 0, f == nil && len(p.released) > 0
	p.mu.Unlock()
	if reading {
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

func (p *Pool) remove(f *File) (err error) {
	if f.f != nil {
		err = f.f.Close() // everything in it was synced or is not needed
	}
	if rerr := p.cfg.FS.Remove(f.name); rerr != nil && !errors.Is(rerr, fs.ErrNotExist) {
		err = errors.Join(err, rerr)
	}
	return err
}

// Close closes the files of the pool and those in use, and leaves their names to the next start.
func (p *Pool) Close(used []*File) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	for _, l := range [][]*File{used, p.released, p.ready} {
		for _, f := range l {
			_ = f.f.Close() // nothing was written since the last sync
		}
	}
	p.released, p.ready, p.old = nil, nil, nil
}
