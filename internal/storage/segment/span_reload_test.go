package segment

import (
	"bytes"
	"os"
	"slices"
	"testing"

	"github.com/chronik-go/chronik/internal/base/iosched"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/storage/segment/files"
	"github.com/chronik-go/chronik/internal/storage/segment/index"
)

// corruptEvicted flips a bit of the first segment on the disk, and evicts the file as the kernel does when memory is short.
func corruptEvicted(t *testing.T, r *replica, pos int64) {
	file := must(os.OpenFile(r.segs[0].log.Path(), os.O_RDWR, 0))
	defer file.Close()

	b := make([]byte, 1)
	must(file.ReadAt(b, pos))
	b[0] ^= 1
	must(file.WriteAt(b, pos))
	check(file.Sync())

	cached := must(r.segs[0].log.Acquire(false))
	defer r.segs[0].log.Release()
	if !vfs.Evict(cached, r.Size()) {
		t.Skip("this file system keeps its pages")
	}
}

// A fetch of many partitions asks for spans of any size once its buffer for small records is full. The pages of a quiet
// partition have been evicted by then, and something has brought them back from the disk without verifying them.
func TestASmallSpanVerifiesBytesThatCameBackFromTheDisk(t *testing.T) {
	h := history(3, 500)
	reloads := map[string]func(r *replica){
		"a fetch whose response was too full for the batch": func(r *replica) {
			_, _, _, err := r.send(Request{Limit: all, MaxBytes: 100, Exact: true}, 1)
			check(err)
		},
		"an append to the same page": func(r *replica) { r.append(h[2]) },
	}

	for name, reload := range reloads {
		t.Run(name, func(t *testing.T) {
			r := onDisk(t, Config{})
			r.env.IO = new(iosched.Scheduler).NewOwner()
			r.append(h[:2]...).checkpoint()
			corruptEvicted(t, r, 200)
			reload(r)

			got, _, _, err := r.send(Request{Limit: all, MaxBytes: 1 << 20}, 1)
			if !bytes.HasPrefix(slices.Concat(h...), got) {
				t.Errorf("the client gets %d bytes with a corrupt batch; error %v, flagged %v", len(got), err, r.Damage())
			}
		})
	}
}

// withReadAhead returns a restarted log on the disk with an I/O scheduler. The function stands for the kernel's
// read-ahead: it loads the first segment up to a position.
func withReadAhead(t *testing.T, batches [][]byte) (r *replica, readAhead func(to int64)) {
	r = onDisk(t, Config{})
	r.append(batches...).checkpoint().restart()
	r.env.IO = new(iosched.Scheduler).NewOwner()

	return r, func(to int64) {
		file := must(r.segs[0].log.Acquire(false))
		defer r.segs[0].log.Release()
		r.env.IO.Load(iosched.ColdRead, file, 0, to)
	}
}

// smallFetch asks for far less than a large read-ahead loads.
func smallFetch(offset int64) Request {
	return Request{Offset: offset, Limit: all, MaxBytes: 256 << 10}
}

// With a large read_ahead_kb, a reader finds all its bytes cached while the kernel reloads others, megabytes ahead.
func TestBytesThatTheKernelHasReadFarAheadAreVerified(t *testing.T) {
	const verifiedBatch = 400
	h := history(600, 16<<10)
	verifiedOffset := endOf(h[verifiedBatch-1])
	verifiedPos := int64(len(slices.Concat(h[:verifiedBatch]...)))

	fetch := func(r *replica, offset int64) ([]byte, error) {
		got, _, _, err := r.send(smallFetch(offset), MinSpan)
		return got, err
	}
	readers := map[string]func(r *replica){
		"a replay": func(r *replica) { must(fetch(r, 0)) },
		"the scrubber": func(r *replica) {
			scrubber := r.Scrub(0, all)
			must(scrubber.Step(256 << 10)) // The first step checks only the index.
			must(scrubber.Step(256 << 10))
		},
	}

	for name, read := range readers {
		t.Run(name, func(t *testing.T) {
			r, readAhead := withReadAhead(t, h)
			must(fetch(r, verifiedOffset))
			corruptEvicted(t, r, verifiedPos+100<<10)

			readAhead(verifiedPos - 1<<20)
			read(r)
			readAhead(r.Size())

			got, err := fetch(r, verifiedOffset)
			if !bytes.HasPrefix(slices.Concat(h[verifiedBatch:]...), got) {
				t.Errorf("the client gets %d bytes with a corrupt batch; error %v, flagged %v", len(got), err, r.Damage())
			}
		})
	}
}

// The second consumer begins 2.5 MiB earlier, and the pages beyond the first one's read-ahead are not cached.
func TestASecondReplayTrustsWhatTheFirstHasVerified(t *testing.T) {
	const fetches = 40
	h := history(1200, 16<<10)
	r, readAhead := withReadAhead(t, h)
	corruptEvicted(t, r, r.Size()-1) // No fetch gets that far.

	first := endOf(h[160])
	var second int64
	verified := 0
	for i := range int64(fetches) {
		readAhead(5<<20 + i*256<<10)

		_, next, _, err := r.send(smallFetch(first), MinSpan)
		check(err)
		first = next

		_, next, trusted, err := r.send(smallFetch(second), MinSpan)
		check(err)
		second = next
		if !trusted {
			verified++
		}
	}

	if verified > fetches/2 {
		t.Errorf("the second consumer has verified %d of %d fetches", verified, fetches)
	}
}

// A large span may begin in the page that an append has brought back.
func TestAnAppendAfterAPauseMakesEarlierBytesUntrusted(t *testing.T) {
	h := history(2, 2*MinSpan)
	r := inMemory(Config{}).append(h[0])
	r.clock.Advance(evictableAfter + 1)
	r.append(h[1])

	if _, _, trusted, err := r.send(Request{Limit: all, MaxBytes: 1 << 20}, 1); trusted || err != nil {
		t.Errorf("trusted %v: %v", trusted, err)
	}
}

func TestVerifyFindsCorruptionBeforeASpanIsRead(t *testing.T) {
	r := newReplica(index.Standard, 0)
	r.SetConfig(Config{})
	r.append(history(30, 50<<10)...).checkpoint().restart()
	verify := func() error {
		_, span, _, err := r.ReadSpan(Request{Limit: all, MaxBytes: 64 << 20}, 1)
		check(err)
		defer span.Release()
		return span.Verify()
	}

	check(verify())
	flip(r.paths()[0], r.Size()-1).do(r.disk)
	if err := verify(); files.DamageOf(err) == nil {
		t.Error(err)
	}
}
