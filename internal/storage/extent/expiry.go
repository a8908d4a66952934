package extent

import (
	"fmt"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/base/iosched"
)

// An old file holds deleted records, so it expires after Config.ExpireAfter. If it still waits for its reuse, Tidy
// removes it. If an extent is being written over it, TruncateOld cuts off the part that has not been overwritten.

// truncateStep is how many bytes are cut off at a time, because the log's writer may have to wait for that.
const truncateStep = 8 << 20

// Expire makes the old files expire that the pool has got until now.
func (p *Pool) Expire(now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.expiredAt = now
}

// Expired reports whether the files of the last call of Expire are gone, and those of all released extents too. Only the
// log's writer calls it.
func (p *Pool) Expired() bool {
	idle := p.tidying.TryLock() // Otherwise a file may be in no list, and still have its name.
	if !idle {
		return false
	}
	defer p.tidying.Unlock()

	p.mu.Lock()
	defer p.mu.Unlock()
	left := func(f *File) bool { return !f.deletedAt.After(p.expiredAt) }
	return len(p.released) == 0 && !slices.ContainsFunc(p.old, left) && !slices.ContainsFunc(p.overwritten, left)
}

// hasExpired reports whether an old file must go. mu must be held.
func (p *Pool) hasExpired(f *File) bool {
	if p.cfg.ExpireAfter == 0 {
		return false
	}
	return !f.deletedAt.After(p.expiredAt) || p.cfg.Clock.Now().Sub(f.deletedAt) >= p.cfg.ExpireAfter
}

// popExpired removes the oldest old file from the list and returns it, if it has expired. Otherwise it returns nil.
func (p *Pool) popExpired() *File {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.old) == 0 || !p.hasExpired(p.old[0]) {
		return nil
	}

	f := p.old[0]
	p.old = slices.Delete(p.old, 0, 1)
	return f
}

// watchOverwritten notes that an extent is written over the old file f.
func (p *Pool) watchOverwritten(f *File) {
	if p.cfg.ExpireAfter == 0 {
		return
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	p.overwritten = append(p.overwritten, f)
}

// TruncateOld cuts one piece of an expired old file off its extent. It returns false if there is nothing to do. It must
// not be called concurrently with itself or with Close.
func (p *Pool) TruncateOld(io *iosched.Owner) (more bool, err error) {
	var f *File
	p.mu.Lock()
	if i := slices.IndexFunc(p.overwritten, p.hasExpired); i >= 0 {
		f = p.overwritten[i]
	}
	waiting := len(p.overwritten) > 0
	p.mu.Unlock()

	if f == nil {
		if waiting {
			p.cfg.TidyAfter(reuseCheck)
		}
		return false, nil
	}

	var done bool
	err = io.Do(iosched.Housekeeping, 0, func() (err error) {
		done, err = f.truncateOld()
		return err
	})
	if done {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.overwritten = slices.DeleteFunc(p.overwritten, func(other *File) bool { return other == f })
	}
	return true, err
}

// truncateOld shortens the file by one step, but keeps the zeros after its entries. done says that no old data is left.
func (f *File) truncateOld() (done bool, err error) {
	f.writeMu.Lock()
	defer f.writeMu.Unlock()
	f.mu.Lock()
	defer f.mu.Unlock()

	keep := alignUp(f.validEnd + minZeroGap)
	if f.state != writing || f.fileSize <= keep {
		return true, nil
	}

	size := max(keep, (f.fileSize-1)/truncateStep*truncateStep)
	if err := f.f.Truncate(size); err != nil {
		return false, fmt.Errorf("truncate %s to %d: %w", f.name, size, err)
	}
	f.fileSize = size
	return false, nil
}

// CheckOrphaned reports whether the extent has no name but the log's. Only the log's writer calls it, once the first
// entry has been applied.
func (f *File) CheckOrphaned() bool {
	if !f.orphaned {
		info, err := f.fs.Stat(f.name)
		f.orphaned = err == nil && info.Links == 1
	}
	return f.orphaned
}

// Orphaned returns the last result of CheckOrphaned, to the log's writer.
func (f *File) Orphaned() bool { return f.orphaned }
