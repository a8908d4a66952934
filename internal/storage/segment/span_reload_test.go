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

// With a large read_ahead_kb, a replay finds all its bytes cached while the kernel reloads others, megabytes ahead.
func TestAReplayVerifiesBytesThatTheKernelHasReadFarAhead(t *testing.T) {
	const verifiedBatch = 400
	h := history(600, 16<<10)
	verifiedPos := int64(len(slices.Concat(h[:verifiedBatch]...)))

	r := onDisk(t, Config{})
	r.append(h...).checkpoint().restart()
	r.env.IO = new(iosched.Scheduler).NewOwner()
	fetch := func(offset int64) ([]byte, error) {
		got, _, _, err := r.send(Request{Offset: offset, Limit: all, MaxBytes: 256 << 10}, MinSpan)
		return got, err
	}

	must(fetch(endOf(h[verifiedBatch-1])))
	corruptEvicted(t, r, verifiedPos+100<<10)

	file := must(r.segs[0].log.Acquire(false))
	defer r.segs[0].log.Release()
	readAhead := func(from, to int64) { r.env.IO.Load(iosched.ColdRead, file, from, to) }

	readAhead(0, verifiedPos-1<<20)
	must(fetch(0))
	readAhead(0, r.Size())

	got, err := fetch(endOf(h[verifiedBatch-1]))
	if !bytes.HasPrefix(slices.Concat(h[verifiedBatch:]...), got) {
		t.Errorf("the client gets %d bytes with a corrupt batch; error %v, flagged %v", len(got), err, r.Damage())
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
