package segment

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"runtime"
	"testing"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/long"
	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

// spanAt reads at an offset, and returns the bytes and whether they came as a span.
func spanAt(t testing.TB, l *Log, offset, limit int64, maxBytes int, exact bool) (b []byte, next int64, spanned bool, err error) {
	t.Helper()
	var s Span
	b, next, err = l.ReadOrSpan(offset, limit, maxBytes, exact, nil, &s)
	if s.File == nil {
		return b, next, false, err
	}
	if err != nil || len(b) != 0 {
		t.Fatalf("a span, %d bytes and %v", len(b), err)
	}
	b = make([]byte, s.Size)
	if n, err := s.File.ReadAt(b, s.Off); n < len(b) {
		t.Fatal(err)
	}
	s.Release()
	return b, next, true, nil
}

// fillLarge appends batches of 1 to 30 KB.
func fillLarge(t testing.TB, l *Log, count int) {
	t.Helper()
	for i := range count {
		if err := l.Append(batchAt(t, l.EndOffset(), 1, 1+i%3, 1000+i*7919%29000, 0)); err != nil {
			t.Fatal(err)
		}
	}
}

// A span has whole batches within the limits that a read keeps, and the same bytes.
func TestSpansHoldWhatAReadReturns(t *testing.T) {
	long.OneThread(t)
	for name, o := range map[string]opener{
		"disk":   onDisk(t, Config{SegmentBytes: 1 << 20, IndexIntervalBytes: 4096}),
		"memory": {t: t, fs: vfs.NewMem(1), dir: "/t-0", cfg: Config{SegmentBytes: 1 << 20, IndexIntervalBytes: 4096}, start: -1},
	} {
		t.Run(name, func(t *testing.T) {
			l := o.open()
			fillLarge(t, l, 150)
			rng := rand.New(rand.NewPCG(3, 1))
			check := func(l *Log) (spans int) {
				end := l.EndOffset()
				off := int64(0)
				for i := range 400 {
					if off == end || i%3 == 0 {
						off = rng.Int64N(end)
					}
					limit, most := off+1+rng.Int64N(end-off), 1+rng.IntN(500<<10)
					want, _, err := l.ReadNext(off, limit, most, true, nil)
					if err != nil {
						t.Fatal(err)
					}
					got, next, spanned, err := spanAt(t, l, off, limit, most, true)
					if err != nil || !bytes.HasPrefix(want, got) || len(got) < len(want)/3 {
						t.Fatalf("[%d, %d), %d bytes: %d bytes, a read has %d; %v", off, limit, most, len(got), len(want), err)
					}
					if spanned {
						spans++
					}
					last := off
					if err := record.Each(got, func(h record.Header, _ []byte) error { last = h.LastOffset() + 1; return nil }); err != nil {
						t.Fatal(err)
					}
					if len(got) > 0 && next != last {
						t.Fatalf("next %d after a batch that ends at %d", next, last)
					}
					off = last
				}
				return spans
			}
			if n := check(l); n == 0 && (runtime.GOOS == "linux" || name == "memory") {
				t.Error("what was appended is never served as a span")
			}
			closeLog(t, l)
			l = o.open()
			defer closeLog(t, l)
			if _, _, spanned, err := spanAt(t, l, 0, l.EndOffset(), 1<<20, false); spanned || err != nil {
				t.Fatalf("after a restart, bytes that nobody has checked are served: %v", err)
			}
			if n := check(l); n == 0 && (runtime.GOOS == "linux" || name == "memory") {
				t.Error("what was read is never served as a span")
			}
		})
	}
}

// Bytes that have changed on the disk are read and checked again, although they were sound when
// they were appended.
func TestDamagedBytesAreNotServedAsASpan(t *testing.T) {
	mem := vfs.NewMem(1)
	l := opener{t: t, fs: mem, dir: "/t-0", start: -1}.open()
	defer closeLog(t, l)
	fillLarge(t, l, 20)
	flush(t, l)
	if _, _, spanned, err := spanAt(t, l, 0, l.EndOffset(), 1<<20, false); !spanned || err != nil {
		t.Fatalf("no span: %v", err)
	}
	sound := l.Size()
	if err := mem.FlipBit(l.segs[0].log.Path(), 200, 1); err != nil {
		t.Fatal(err)
	}
	var damaged *DamageError
	if _, _, spanned, err := spanAt(t, l, 0, l.EndOffset(), 1<<20, false); spanned || !errors.As(err, &damaged) {
		t.Fatalf("span %v, %v; want damage", spanned, err)
	}
	if l.Size() != sound {
		t.Fatal("the size has changed")
	}
}

// Clients that read slowly must not hold all files that may be open.
func TestSpansHoldHalfOfTheFiles(t *testing.T) {
	l, err := Open(NewFiles(vfs.NewMem(1), 16), clock.System{}, "/t-0", Config{}, -1, 0, quiet)
	if err != nil {
		t.Fatal(err)
	}
	defer closeLog(t, l)
	fillLarge(t, l, 20)
	var held []Span
	for range 10 {
		var s Span
		b, _, err := l.ReadOrSpan(0, l.EndOffset(), 1<<20, false, nil, &s)
		if err != nil || (len(b) == 0) != (s.File != nil) {
			t.Fatalf("%d bytes and %+v, %v", len(b), s, err)
		}
		if s.File != nil {
			held = append(held, s)
		}
	}
	if len(held) != 8 {
		t.Fatalf("%d spans, want 8", len(held))
	}
	for i := range held {
		held[i].Release()
	}
	if _, _, spanned, err := spanAt(t, l, 0, l.EndOffset(), 1<<20, false); !spanned || err != nil {
		t.Fatalf("no span after the others were released: %v", err)
	}
}

// Batches are found sound in any order. Exactly what was checked is known.
func TestCheckedKnowsWhatWasAdded(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		all := &marks{}
		c := &checked{marks: all}
		at := []int64{0} // where batches begin
		for range 60 {
			at = append(at, at[len(at)-1]+int64(61+rng.IntN(20000)))
		}
		sound := make([]bool, 60)
		for range rng.IntN(150) {
			from := rng.IntN(60)
			for i := from; i < min(60, from+rng.IntN(9)); i++ {
				c.add(at[i], at[i+1], int64(i), int64(i+1))
				sound[i] = true
			}
		}
		for i := range 60 {
			to := rng.IntN(61)
			end, more, known := c.until(at[i], at[to], int64(60))
			n := i
			for ; n < int(end.rel) && known; n++ {
				if !sound[n] {
					t.Fatalf("batch %d of [%d, %d) was not checked", n, i, end.rel)
				}
			}
			reached := i
			for reached < to && sound[reached] {
				reached++
			}
			// A mark is left out only if the next one is near.
			if known && (int64(end.pos) != at[end.rel] || int(end.rel) > to) || at[max(reached, i)]-at[n] > 2*markSpacing+20000 {
				t.Fatalf("from %d until %d: %+v %v, could reach %d", i, to, end, known, reached)
			}
			if more && !sound[n] {
				t.Fatalf("batch %d was not checked", n)
			}
		}
		if all.count != len(c.list) {
			t.Fatalf("%d marks counted, there are %d", all.count, len(c.list))
		}
		if c.forget(); all.count != 0 || all.users.Len() != 0 {
			t.Fatalf("%d marks of %d segments are left", all.count, all.users.Len())
		}
	}
}
