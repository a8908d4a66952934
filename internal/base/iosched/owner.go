package iosched

import (
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
)

// Owner issues the I/O of one set of files that share locks, such as those of a replica.
type Owner struct {
	scheduler *Scheduler
	boosts    int         // guarded by Scheduler.mu
	streamed  atomic.Bool // the kernel has been allowed to read ahead in one of the files
}

// NewOwner returns an Owner, which needs no closing.
func (s *Scheduler) NewOwner() *Owner {
	if s == nil {
		return nil
	}
	return &Owner{scheduler: s}
}

// Boost gives the owner's operations a commit's priority until end is called, also those that already wait. It is the
// priority inheritance for locks that are held across background I/O.
func (o *Owner) Boost() (end func()) {
	if o == nil {
		return func() {}
	}

	s := o.scheduler
	s.mu.Lock()
	defer s.mu.Unlock()

	o.boosts++
	s.expedite(o, time.Now())

	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		o.boosts--
	}
}

// Do runs an operation that can't be cut into pieces, such as a sync or a deletion, and returns its error. bytes is how
// much it reads or writes. do must not wait for other scheduled I/O.
func (o *Owner) Do(class Class, bytes int64, do func() error) error {
	if o == nil {
		return do()
	}

	op := &operation{owner: o, class: class, bytes: bytes}
	o.scheduler.begin(op)
	defer o.scheduler.end(op)

	return do()
}

// Transfer calls do once, with the number of bytes that it may read or write. That is either want, or a smaller multiple
// of 128 KiB. do must return when the disk has finished, and must not wait for other scheduled I/O.
func (o *Owner) Transfer(class Class, want int64, do func(bytes int64)) {
	if o == nil {
		do(want)
		return
	}

	op := &operation{owner: o, class: class, bytes: want, transfer: true}
	o.scheduler.begin(op)
	defer o.scheduler.end(op)

	do(op.bytes)
}

// Writeback writes the dirty pages of f's bytes [from, to) to the disk, so that the next sync has little to do. It
// guarantees nothing: that sync reports any error.
func (o *Owner) Writeback(class Class, f vfs.File, from, to int64) {
	pages, ok := f.(vfs.Pager)
	if o == nil || !ok {
		_ = f.StartWriteback(from, to-from)
		return
	}

	for from < to {
		o.Transfer(class, to-from, func(bytes int64) {
			end := pieceEnd(from, bytes, to)
			pages.WritePages(from, end-from)
			from = end
		})
	}
}

// pieceEnd returns where a piece of at most bytes ends. Unless it reaches to, the next piece is aligned, so that no
// page belongs to both.
func pieceEnd(from, bytes, to int64) int64 {
	if from+bytes >= to {
		return to
	}
	return (from + bytes) / minPiece * minPiece
}
