package segment

import (
	"bytes"
	"cmp"
	"errors"
	"math/rand/v2"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/extent"
	"github.com/chronik-go/chronik/internal/long"
	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/segment/files"
	"github.com/chronik-go/chronik/internal/segment/manifest"
	"github.com/chronik-go/chronik/internal/segment/seal"
	"github.com/chronik-go/chronik/internal/vfs"
)

func TestReadersAtTheEndCheckOnlyNewBytes(t *testing.T) {
	h := history(40, 1)
	r := newReplica(seal.Standard, 0).append(h[0]).checkpoint().restart()
	r.SetConfig(Config{})
	buf := make([]byte, 200)
	for i, want := range h[1:] {
		r.append(want)
		for range 3 {
			b, _, err := r.Read(Request{Offset: endOf(h[i]), Limit: all, MaxBytes: len(buf), Buf: buf})
			if n := r.disk.read.Swap(0); err != nil || !bytes.Equal(b, want) || &b[0] != &buf[0] || i > 0 && n != int64(len(want)) {
				t.Fatalf("batch %d: %d bytes were read for %d: %v", i, n, len(b), err)
			}
		}
	}
}

func TestOnlyCheckedAndCachedBytesAreSent(t *testing.T) {
	h := history(30, 20<<10)
	r, m := newReplica(seal.Standard, 0), newModel(0, h)
	r.SetConfig(Config{})
	r.append(h...)
	sent := func(offset int64) bool {
		var span files.Span
		b, next, err := r.Read(Request{Offset: offset, Limit: 45, MaxBytes: 150 << 10, Span: &span})
		if span.File != nil {
			defer span.Release()
			b = make([]byte, span.Size)
			must(span.File.ReadAt(b, span.Off))
		}
		if err != nil || len(b) == 0 || len(b) > 150<<10 || next > 45 || !bytes.Equal(b, m.between(offset, next)) {
			t.Fatalf("%d bytes from %d to %d: %v", len(b), offset, next, err)
		}
		return span.File != nil
	}
	for offset := range int64(40) {
		sent(offset)
	}
	if !sent(0) {
		t.Error("appended bytes are not sent")
	}
	if r.Writeback(true); sent(0) || !sent(0) {
		t.Error("bytes from the disk must be read once, and then be sent")
	}
	if flip(r.paths()[0], 50<<10).do(r.disk); sent(0) || len(r.Damage()) != 1 {
		t.Error("damaged bytes are sent, or are not flagged")
	}
}

func TestTimestampsComeFromTheRecordsIfAHeaderIsWrong(t *testing.T) {
	h, r := history(18, 1), newReplica(tiny, 0)
	for _, b := range h {
		if x := header(b); !x.IsControl() {
			record.Correct(b, &x, &record.Found{MaxTimestamp: x.BaseTimestamp})
		}
		check(r.Append(b, extent.Place{}, true))
	}
	check(newModel(0, h).sound(r.checkpoint().restart()))
	check(r.disk.Remove(r.paths()[1]))
	check(newModel(0, h).compare(r.restart().Log))
	check(complete(must(r.Repair(0))))
	check(newModel(0, h).sound(r))
}

func TestASealIsRebuiltWhileItsSegmentGrows(t *testing.T) {
	h, r := history(30, 1), newReplica(tiny, 0)
	r.SetConfig(Config{})
	flip(r.append(h[:10]...).checkpoint().paths()[1], 9).do(r.disk)
	r.append(h[10:15]...).disk.SetHook(func(op vfs.Op, name string, _ time.Duration) {
		if op == vfs.OpRead && strings.HasSuffix(name, manifest.Log) {
			r.disk.SetHook(nil)
			r.append(h[15:]...).checkpoint()
		}
	})
	if b, _, err := r.Read(Request{Limit: all}); err != nil || !bytes.Equal(b, h[0]) {
		t.Fatal(err)
	}
	check(newModel(0, h).sound(r.checkpoint().afterPowerCut()))
}

func TestReadersBesideAllOtherWork(t *testing.T) {
	h, r := history(long.Or(200, 1500), 1), newReplica(tiny, 0)
	m := newModel(0, h)
	var stop atomic.Bool
	var group sync.WaitGroup
	rounds := make(chan struct{})
	repeat := func(work func(st State) error) {
		group.Go(func() {
			for !stop.Load() {
				var outside *OffsetError
				if err := work(r.State()); err != nil && !errors.Is(err, ErrReplaced) && !errors.As(err, &outside) {
					t.Error(err)
				}
				<-rounds
			}
		})
	}
	for range 2 {
		repeat(func(st State) error {
			from := st.Start + rand.Int64N(st.End-st.Start+1)
			b, next, err := r.Read(Request{Offset: from, Limit: st.End, MaxBytes: 300})
			if err == nil && from >= r.State().Holes && !bytes.Equal(b, m.between(from, next)) {
				t.Errorf("other batches at %d", from)
			}
			_, aborts := r.Aborted(from, st.End)
			_, times := r.MaxTimestamp(st.End)
			return cmp.Or(times, aborts, err)
		})
	}
	repeat(func(State) error { r.checkpoint(); return nil })
	repeat(func(st State) error { r.SetStart(st.End - 90); return nil })
	repeat(func(st State) error { return finish(r.pass(st.End - 40)) })
	repeat(func(st State) error {
		if st.End%5 > 0 {
			return nil
		}
		x, err := r.Repair(st.End - st.End%60)
		if err != nil {
			return err
		}
		return complete(x)
	})
	repeat(func(State) error {
		for _, path := range r.paths() {
			if strings.HasSuffix(path, manifest.Seal) {
				flip(path, rand.Int64N(400)).do(r.disk)
			}
		}
		if r.scrub(); len(r.Damage()) > 0 {
			return r.Damage()[0].Cause
		}
		return nil
	})
	r.disk.SetHook(func(vfs.Op, string, time.Duration) { runtime.Gosched() })
	for _, b := range h {
		r.append(b)
		for range 20 {
			rounds <- struct{}{}
		}
	}
	stop.Store(true)
	close(rounds)
	group.Wait()
	r.checkpoint().scrub()
	check(errors.Join(modelOf(r).sound(r.checkpoint().afterPowerCut()), r.tidy()))
	r.Close()
	if _, _, err := r.Read(Request{}); !errors.Is(err, ErrClosed) || r.env.Files.Open() > 0 {
		t.Errorf("after Close: %v, and %d open files", err, r.env.Files.Open())
	}
}
