package iosched

import (
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
)

// The kernel's read-ahead bypasses the scheduler: each stream puts megabytes into the disk's queue. So cold reads
// normally request their own pages, piece by piece. But only the read-ahead fills the page cache with large folios, which
// takes a quarter of the CPU time. A local SSD therefore keeps it while its reads stay quick (window.fast).

// ReadAhead is the approximate limit on how far Stream reads beyond the bytes that were asked for.
const ReadAhead = 8 << 20

// Load brings f's bytes [from, to) into the page cache, so that reading them needs no disk. It reports whether it has
// read anything. It guarantees nothing: the read that follows reports any error.
func (o *Owner) Load(class Class, f vfs.File, from, to int64) (cold bool) {
	pages, ok := f.(vfs.Pager)
	if o == nil || !ok {
		return false
	}

	for at := firstMissing(f, from, to); at < to; at = firstMissing(f, at, to) {
		o.Transfer(class, to-at, func(bytes int64) {
			end := pieceEnd(at, bytes, to)
			pages.ReadPages(at, end-at)
			at = end
		})
		cold = true
	}
	return cold
}

// Stream calls read, which reads f's bytes [from, to) for a reader that is likely to go on up to the position size. It
// reports whether the disk was read, and returns the error of read.
func (o *Owner) Stream(class Class, f vfs.File, from, to, size int64, read func() error) (cold bool, err error) {
	pages, ok := f.(vfs.Pager)
	if o == nil || !ok {
		return false, read()
	}

	// On most disks the scheduler does the read-ahead, piece by piece.
	s := o.scheduler
	if !s.fast() {
		end := min(scheduledReadAheadEnd(from, to), size)
		cold = o.Load(class, f, from, end)
		if !o.streamed.Load() {
			return cold, read()
		}

		readAhead, err := o.endKernelReadAhead(class, f, end, min(to+ReadAhead, size), read)
		return cold || readAhead, err
	}

	// On a fast disk the kernel does it. The read skips the queue only if the read-ahead will not need the disk either.
	end := min(kernelReadAheadEnd(from, to), size)
	if vfs.Resident(f, from, end-from) {
		return false, read()
	}

	op := &operation{owner: o, class: class, bytes: to - from, streams: true}
	s.begin(op)
	defer s.end(op)

	o.streamed.Store(true)
	pages.AllowReadAhead()
	return true, read()
}

// endKernelReadAhead calls read, and returns its error. It reports whether the kernel has read ahead within
// [from, limit) meanwhile, and then ends that read-ahead.
//
// No advice stops a read-ahead that has begun while the disk was fast: whenever a reader arrives at one of its windows,
// the kernel requests the next. That ends only at a window whose first page is cached already.
func (o *Owner) endKernelReadAhead(class Class, f vfs.File, from, limit int64, read func() error) (readAhead bool, err error) {
	before := firstMissing(f, from, limit)
	err = read()
	after := firstMissing(f, before, limit)
	if after <= before {
		return false, err
	}

	o.Load(class, f, after, min(after+fullPiece, limit))
	return true, err
}

// scheduledReadAheadEnd returns up to where Stream loads a file for a read of [from, to).
//
// Stream stays one read ahead of the reader, and assumes that the next read is as long as this one. The result is the
// next multiple of fullPiece after that, so that small reads do not cause small transfers.
func scheduledReadAheadEnd(from, to int64) int64 {
	nextRead := min(to-from, ReadAhead/2)
	wholePieces := (to + nextRead) / fullPiece
	return (wholePieces + 1) * fullPiece
}

// kernelReadAheadEnd estimates up to where the kernel may read ahead for a read of [from, to). The estimate is three
// more reads of that length plus the largest piece, and at most ReadAhead.
func kernelReadAheadEnd(from, to int64) int64 {
	const readsAhead = 3

	ahead := readsAhead*(to-from) + maxPiece
	return to + min(ahead, ReadAhead)
}

// fast reports whether reads may use the kernel's read-ahead now.
func (s *Scheduler) fast() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.window.fast(time.Now())
}

// firstMissing returns where the first piece of [from, to) begins that is not wholly in the page cache, or else to.
func firstMissing(f vfs.File, from, to int64) int64 {
	if vfs.Resident(f, from, to-from) {
		return to
	}

	for from < to {
		end := pieceEnd(from, minPiece, to)
		if !vfs.Resident(f, from, end-from) {
			break
		}
		from = end
	}
	return from
}
