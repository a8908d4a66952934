// Package files caches the open file handles of all partition logs on a node, and limits how many
// are open at a time. It knows nothing about the files' contents.
//
// A Slot stands for one file, whether it is open or not. A file is dirty if it has unsynced writes, and clean
// otherwise. A file is pinned while a part of it is on its way to a client.
package files

import (
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
)

// Cache holds the open files of all logs of a node. It keeps at most maxOpen of them open and
// closes the least recently used first. A file in use stays open until it is released, so that the
// bound can be exceeded by as many files as are in use at one moment.
//
// A .log file with bytes that are not on disk yet must be synced before it may be closed, and a
// caller that opens another file should not wait for that. So there are two bounds:
//
//  1. Above maxOpen, clean files are closed. Dirty ones stay open until a Flush of their logs has
//     synced them.
//  2. Above maxOpen and a quarter, dirty files are synced and closed as well, by the caller that
//     opens another one. That also slows down the appends that make files dirty.
//
// Cache is safe for concurrent use.
type Cache struct {
	fs            vfs.FS
	maxOpen       int                                    // clean files are closed above this
	hardMax       int                                    // dirty files are closed, too, above this
	take          func(path string, sent time.Time) bool // see SetReuse
	capacityCheck func(bytes int64, canWait bool) error  // see SetCapacityCheck

	mu     sync.Mutex
	ready  sync.Cond // is signalled when a slot is no longer busy
	open   int       // the number of files that are open, or being opened
	pinned int       // the number of files with pins
	clean  Slot      // ring of the open, unused files; next is the most recently used, prev the least
	dirty  Slot      // the same for files that must be synced before they are closed
	failed error     // the first failed sync of a file that was being closed; from then on every Slot.Sync fails
}

// NewCache returns a Cache for the file system fs. A maxOpen below 16 counts as 16.
func NewCache(fs vfs.FS, maxOpen int) *Cache {
	maxOpen = max(maxOpen, 16)
	f := &Cache{fs: fs, maxOpen: maxOpen, hardMax: maxOpen + maxOpen/4}
	f.ready.L = &f.mu

	// The head of an empty ring points to itself.
	f.clean.next = &f.clean
	f.clean.prev = &f.clean
	f.dirty.next = &f.dirty
	f.dirty.prev = &f.dirty
	return f
}

// SetCapacityCheck sets a function that is asked before bytes are written that no client waits for: copies of segments,
// and batches fetched from another replica. They must not take the space that committed records need. An error must
// match syscall.ENOSPC. canWait is true if the caller is compaction, for which the function may require more free
// space. Call SetCapacityCheck before the first log is opened.
func (f *Cache) SetCapacityCheck(capacityCheck func(bytes int64, canWait bool) error) {
	f.capacityCheck = capacityCheck
}

// CheckCapacity returns an error like that of a full disk if this many bytes must not be written to
// dir now: see SetCapacityCheck.
func (f *Cache) CheckCapacity(dir string, bytes int64, canWait bool) error {
	if f.capacityCheck == nil {
		return nil
	}
	return WrapIO("copy to", dir, f.capacityCheck(bytes, canWait))
}

// FS returns the file system.
func (f *Cache) FS() vfs.FS { return f.fs }

// Open returns how many files are open.
func (f *Cache) Open() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.open
}

// MaxOpen returns the number of open files above which the cache closes some.
func (f *Cache) MaxOpen() int { return f.maxOpen }

// Err returns the error of a failed sync, if there was one.
func (f *Cache) Err() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.failed
}

// victim is a file that was taken from its slot to be closed, after a sync if it needs one.
type victim struct {
	slot *Slot
	file vfs.File
	sync bool // the file needs a sync, and the slot is busy until that is done
}

// takeLocked detaches the open file from an unused slot, so that closeVictims can close it.
func (s *Slot) takeLocked() victim {
	v := victim{slot: s, file: s.file, sync: s.mustSync()}
	s.unlink()
	s.file = nil
	s.busy = v.sync
	s.files.open--
	return v
}

// evictLocked takes the least recently used of the idle files: clean ones down to maxOpen, dirty
// ones down to hardMax.
func (f *Cache) evictLocked() []victim {
	var out []victim
	for f.open > f.maxOpen && f.clean.prev != &f.clean {
		out = append(out, f.clean.prev.takeLocked())
	}
	for f.open > f.hardMax && f.dirty.prev != &f.dirty {
		out = append(out, f.dirty.prev.takeLocked())
	}
	return out
}

// closeVictims closes files. The caller does not hold the lock. A dirty .log file is synced first,
// because vfs does not guarantee that a later sync through another descriptor covers the bytes
// written through this one, or reports that it failed. A caller that acquires the file meanwhile
// waits, so that a Flush can't return before the bytes are on disk or the failure is known.
func (f *Cache) closeVictims(victims []victim) {
	for _, v := range victims {
		if v.sync {
			f.syncAndClose(v)
		} else {
			_ = v.file.Close() // Everything that was written is synced, or is not wanted.
		}
	}
}

// syncAndClose closes a dirty file, and wakes the callers that wait for its slot.
func (f *Cache) syncAndClose(v victim) {
	err := v.file.SyncData()
	if err != nil {
		err = WrapSync(v.slot.Path(), err)
	}
	_ = v.file.Close() // The sync has reported any failure.

	f.mu.Lock()
	defer f.mu.Unlock()

	if err == nil {
		v.slot.dirty.Store(false)
	} else if f.failed == nil {
		f.failed = err
	}
	v.slot.busy = false
	f.ready.Broadcast()
}

// link puts a slot whose file is open and unused at the head of its ring.
func (s *Slot) link() {
	head := &s.files.clean
	if s.mustSync() {
		head = &s.files.dirty
	}

	s.next = head.next
	s.prev = head
	head.next.prev = s
	head.next = s
}

// unlink takes a slot out of its ring. A slot that is in use is in no ring.
func (s *Slot) unlink() {
	if s.next == nil {
		return
	}

	s.prev.next = s.next
	s.next.prev = s.prev
	s.next = nil
	s.prev = nil
}
