package segment

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/iosched"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/storage/segment/buffer"
	"github.com/chronik-go/chronik/internal/storage/segment/files"
	"github.com/chronik-go/chronik/internal/storage/segment/index"
)

// buffering restarts the log with a buffer of so many pages.
func (r *replica) buffering(pages int64) *replica {
	r.buffer = NewBuffer(pages*buffer.PageBytes, 1<<20)
	return r.restart()
}

// replay appends the batches that the log lacks, as the write-ahead log has them applied after a restart.
func (r *replica) replay(batches [][]byte) *replica {
	return r.append(newModel(0, batches).from(r.State().End)...)
}

func TestSmallAppendsAndTheirReadersUseNoFile(t *testing.T) {
	h := history(30, 1)
	r := newReplica(tiny, 0).buffering(100)
	r.SetConfig(Config{})
	r.append(h[0])

	r.disk.SetHook(func(op vfs.Op, name string, _ time.Duration) { t.Errorf("unexpected: %v of %s", op, name) })
	check(newModel(0, h).sound(r.append(h[1:]...)))
	if b, _, _, err := r.send(Request{Limit: all, MaxBytes: 1 << 20}, 1); !bytes.Equal(b, slices.Concat(h...)) {
		t.Errorf("a span has %d bytes: %v", len(b), err)
	}
	r.disk.SetHook(nil)

	if paths := r.paths(); len(paths) > 0 || !r.State().Buffered {
		t.Errorf("files: %v", paths)
	}
	check(r.checkpoint().tidy())
	check(newModel(0, h).sound(r.afterPowerCut()))
}

// Batches are buffered, written and flushed in any order, with little memory or much. Each answer is that of the model,
// and after a crash the log has all that its manifest lists.
func TestTailsChangeNoAnswer(t *testing.T) {
	h := history(36, 1)
	for seed := range uint64(40) {
		random := rand.New(rand.NewPCG(seed, 0))
		pages := []int64{1, 2, 100}[seed%3]
		r := newReplica(tiny, 0)
		r.config = Config{SegmentBytes: []int64{560, 1 << 20}[seed%2]}
		r.buffering(pages)

		var start int64
		for n := 1; n <= len(h); n++ {
			r.append(h[n-1])
			switch random.IntN(12) {
			case 0, 1:
				r.Writeback(iosched.Flush, random.IntN(2) == 0)
			case 2:
				r.checkpoint()
			case 3:
				start += random.Int64N(r.State().End - start)
				r.SetStart(start)
			case 4:
				r.disk.Crash(random.Uint64())
				r.buffering(pages).replay(h[:n]).SetStart(start)
			case 5:
				if err := newModel(start, h[:n]).compare(r.Log); err != nil {
					t.Fatalf("seed %d, after %d batches: %v", seed, n, err)
				}
			}
		}

		m := newModel(start, h)
		err := errors.Join(m.compare(r.Log), r.checkpoint().tidy(), m.compare(r.afterPowerCut().Log))
		if err != nil || r.buffer.Used() != 0 || len(r.Damage()) > 0 {
			t.Fatalf("seed %d: %v; %d bytes are buffered; damage: %v", seed, err, r.buffer.Used(), r.Damage())
		}
	}
}

func TestASpanOutlivesItsTail(t *testing.T) {
	h := history(20, 10<<10)
	for name, change := range map[string]func(*replica){
		"written":             func(r *replica) { r.checkpoint() },
		"deleted":             func(r *replica) { r.SetStart(all); r.checkpoint() },
		"written and deleted": func(r *replica) { r.checkpoint().SetStart(all); r.checkpoint() },
	} {
		for _, inFile := range []int{0, 3, 11} {
			r := inMemory(Config{}).buffering(1000)
			r.append(h[:inFile]...).checkpoint().append(h[inFile:]...)

			span := r.span()
			got := must(span.AppendNext(nil))
			change(r)
			rest, err := drain(span)
			span.Release()

			if !bytes.Equal(append(got, rest...), slices.Concat(h...)) || r.buffer.Used() != 0 {
				t.Errorf("%s, %d batches in the file: %v; %d bytes are buffered", name, inFile, err, r.buffer.Used())
			}
		}
	}
}

func TestAFullDiskKeepsTheTailForTheNextFlush(t *testing.T) {
	h := history(30, 1000)
	for _, inFile := range []int{0, 4} {
		r := inMemory(Config{}).buffering(100)
		r.append(h[:inFile]...).checkpoint().append(h[inFile:]...)

		r.disk.SetCapacity(r.disk.Used() + 5000)
		r.Writeback(iosched.Flush, false)
		if _, err := r.Flush(); !DiskFull(err) || r.State().Failure != nil {
			t.Fatalf("flush: %v; failure: %v", err, r.State().Failure)
		}
		check(newModel(0, h).sound(r))

		r.disk.SetCapacity(1 << 30)
		check(r.checkpoint().tidy())
		check(newModel(0, h).sound(r.afterPowerCut()))
	}
}

// The file is damaged after later batches have joined its segment. These must not be lost with it.
func TestATailSurvivesItsFile(t *testing.T) {
	h := history(30, 1)
	faults := map[string]func(r *replica, path string){
		"removed": func(r *replica, path string) {
			r.segs[0].log.CloseIdle()
			check(r.disk.Remove(path))
		},
		"unreadable": func(r *replica, path string) {
			r.segs[0].log.CloseIdle()
			r.disk.unreadable.Store(path, run{0, all})
		},
	}

	for name, fault := range faults {
		for inFile := 1; inFile < 12; inFile++ {
			for _, foundByAppend := range []bool{false, true} {
				r := newReplica(tiny, 0)
				r.config = Config{SegmentBytes: 1 << 20}
				r.buffering(100).append(h[:inFile]...).checkpoint().append(h[inFile:20]...)
				fault(r, r.paths()[0])

				if foundByAppend {
					check(r.AppendFetched(h[20], 0))
				}
				r.checkpoint().replay(h).checkpoint()

				m := newModel(0, h)
				lost := run{0, endOf(h[inFile-1])}
				if err := m.compare(r.Log, lost); err != nil || len(r.Damage()) != 1 || r.buffer.Used() != 0 {
					t.Fatalf("%s after %d batches: %v; damage: %v; %d bytes are buffered", name, inFile, err, r.Damage(), r.buffer.Used())
				}
				check(m.compare(r.afterPowerCut().Log, lost))

				check(r.heal(newReplica(tiny, 0).append(h...)))
				check(errors.Join(r.checkpoint().tidy(), m.sound(r.afterPowerCut())))
			}
		}
	}
}

func TestAFlushReportsThatATailHasNoDirectory(t *testing.T) {
	r := newReplica(tiny, 0).buffering(100).append(history(3, 1)...)
	check(r.disk.RemoveAll(dir))

	if _, err := r.Flush(); files.DamageOf(err) == nil {
		t.Errorf("flush: %v", err)
	}
}

func TestAnIndexIsRebuiltFromFileAndTail(t *testing.T) {
	h := history(30, 1)
	r := newReplica(tiny, 0)
	r.config = Config{SegmentBytes: 1 << 20}
	r.buffering(100).append(h[:20]...).checkpoint().append(h[20:]...)

	r.segs[0].indexFile.CloseIdle()
	check(r.disk.Remove(r.paths()[1]))
	check(newModel(0, h).compare(r.Log))
	check(newModel(0, h).sound(r.checkpoint().afterPowerCut()))
}

func TestReadersFollowATailWhileItIsWritten(t *testing.T) {
	h := history(600, 3000)
	m := newModel(0, h)
	r := newReplica(index.Standard, 0)
	r.config = Config{SegmentBytes: 300 << 10}
	r.buffering(50)

	var wg sync.WaitGroup
	wg.Go(func() { r.append(h...) })
	wg.Go(func() {
		for r.State().End < m.end {
			r.Writeback(iosched.Flush, true)
			must(r.Flush())
		}
	})
	for _, spanFrom := range []int{0, 1} {
		wg.Go(func() {
			for at := int64(0); at < m.end; {
				b, next, _, err := r.send(Request{Offset: at, Limit: r.State().End, MaxBytes: 100 << 10}, spanFrom)
				if err != nil || !bytes.Equal(b, m.between(at, next)) {
					t.Errorf("%d bytes from %d to %d: %v", len(b), at, next, err)
					return
				}
				at = next
			}
		})
	}
	wg.Wait()
}
