package segment

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"

	"github.com/chronik-go/chronik/internal/base/iosched"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/storage/extent"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment/files"
	"github.com/chronik-go/chronik/internal/storage/segment/index"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// drain takes the rest of a span. With an error it returns the bytes that it got before.
func drain(span *Span) (b []byte, err error) {
	for err == nil && span.Len() > 0 {
		b, err = span.AppendNext(b)
	}
	return b, err
}

// send is Read for a caller that takes a span. It returns the bytes in either case. trusted says that they came from a
// span that did not have to verify them.
func (r *replica) send(q Request, spanFrom int) (b []byte, next int64, trusted bool, err error) {
	b, span, next, err := r.ReadSpan(q, spanFrom)
	if span == nil {
		return b, next, false, err
	}
	defer span.Release()

	trusted = true
	span.Verifying = func(read func() error) error {
		trusted = false
		return read()
	}
	b, err = drain(span)
	return b, next, trusted, err
}

// span returns a span from offset 0 on, which the kernel has begun to send.
func (r *replica) span() *Span {
	_, span, _, err := r.ReadSpan(Request{Limit: all, MaxBytes: 1 << 20}, 1)
	check(err)
	span.trusted(int64(span.Len()))
	return span
}

func TestOnlyCheckedAndCachedBytesAreSent(t *testing.T) {
	h := history(30, 20<<10)
	r, m := newReplica(index.Standard, 0), newModel(0, h)
	r.SetConfig(Config{})
	r.append(h...)
	sent := func(offset int64) bool {
		b, next, trusted, err := r.send(Request{Offset: offset, Limit: 45, MaxBytes: 150 << 10}, MinSpan)
		if err != nil || len(b) == 0 || len(b) > 150<<10 || next > 45 || !bytes.Equal(b, m.between(offset, next)) {
			t.Fatalf("%d bytes from %d to %d: %v", len(b), offset, next, err)
		}
		return trusted
	}
	for offset := range int64(40) {
		sent(offset)
	}
	if !sent(0) {
		t.Error("appended bytes are not sent")
	}
	if r.Writeback(iosched.Flush, true); sent(0) || !sent(0) {
		t.Error("bytes from the disk must be read once, and then be sent")
	}
}

// A byte is corrupted on the disk before each piece that a slow client takes, at every kind of place. The client gets
// only correct bytes, and the next fetch gets the batches before the corrupt block.
func TestASpanYieldsNoCorruptByte(t *testing.T) {
	for name, h := range map[string][][]byte{"small batches": history(40, 5<<10), "large batches": history(3, 100<<10)} {
		want := slices.Concat(h...)
		second := len(h[0])
		places := []int{0, 7, 9, 13, 16, 18, 25, 70, second, second + 7, PieceBytes - 1, PieceBytes, len(want) / 2, len(want) - 1}
		for _, place := range places {
			for taken := 0; taken*PieceBytes <= place; taken++ {
				r := newReplica(index.Standard, 0)
				r.SetConfig(Config{})
				r.append(h...).checkpoint().restart()
				span := r.span()

				var got []byte
				for range taken {
					got = must(span.AppendNext(got))
				}
				flip(r.paths()[0], int64(place)).do(r.disk)
				rest, err := drain(span)
				span.Release()

				got = append(got, rest...)
				if files.DamageOf(err) == nil || len(got) > place || !bytes.HasPrefix(want, got) || len(r.Damage()) != 1 {
					t.Fatalf("%s, byte %d after %d pieces: %d bytes, %v, flagged %v", name, place, taken, len(got), err, r.Damage())
				}

				q := Request{Limit: all, MaxBytes: 1 << 20}
				if _, _, _, err := r.send(q, 1); !errors.Is(err, ErrNoSpan) {
					t.Fatalf("%s, byte %d: a span of the flagged segment: %v", name, place, err)
				}
				if b, _, _ := r.Read(q); len(b) > place || len(b) < place-len(h[2])-MinSpan-len(h[1]) || !bytes.HasPrefix(want, b) {
					t.Fatalf("%s, byte %d: the next read has %d bytes", name, place, len(b))
				}
			}
		}
	}
}

// A slow client still gets its response after retention has deleted the segment.
func TestASpanOutlivesItsSegment(t *testing.T) {
	h := history(60, 50<<10)
	r := newReplica(index.Standard, 0)
	r.SetConfig(Config{})
	r.append(h...).checkpoint().restart()
	_, span, _, err := r.ReadSpan(Request{Limit: all, MaxBytes: 64 << 20}, MinSpan)
	check(err)
	defer span.Release()

	r.SetStart(all)
	check(r.checkpoint().tidy())
	if got, err := drain(span); err != nil || !bytes.Equal(got, slices.Concat(h...)) {
		t.Errorf("%d bytes: %v", len(got), err)
	}
}

func TestWindowsEndWithBlocks(t *testing.T) {
	const w = windowBytes
	for _, c := range []struct{ blocks, want []int64 }{
		{[]int64{10}, []int64{10}},
		{[]int64{10, w}, []int64{w}},
		{[]int64{10, w, w + 1}, []int64{w, w + 1}},
		{[]int64{10, 5 * w, 5*w + 1}, []int64{10, 5 * w, 5*w + 1}},
		{[]int64{0, 5 * w}, []int64{5 * w}},
	} {
		var blocks []index.Mark
		for _, pos := range c.blocks {
			blocks = append(blocks, index.Mark{Pos: pos})
		}
		got := windowEnds(0, blocks)
		if !slices.EqualFunc(got, c.want, func(m index.Mark, pos int64) bool { return m.Pos == pos }) {
			t.Errorf("blocks %v: %v, want %v", c.blocks, got, c.want)
		}
	}
}

// Whatever the page cache has of a direct write comes from the disk. That includes the end of the
// batch before it, whose page is written again.
func TestDirectlyWrittenBytesAreCheckedBeforeTheyAreSent(t *testing.T) {
	h := history(2, 2*MinSpan)
	for _, way := range []extent.WriteMode{extent.Buffered, extent.Direct} {
		r := inMemory(Config{})
		x := r.extent(h[:1], 1)
		at := extent.Location{File: x, Off: x.Stage(h[1])}
		must(x.Write(way))
		check(r.Append(h[1], at, false))
		for i, batch := range h {
			for _, want := range []bool{way == extent.Buffered, true} {
				b, _, sent, err := r.send(Request{Offset: header(batch).BaseOffset, Limit: all, MaxBytes: len(batch)}, MinSpan)
				if err != nil || sent != want || !bytes.Equal(b, batch) {
					t.Errorf("way %d, batch %d: %d bytes, sent %v, want %v: %v", way, i, len(b), sent, want, err)
				}
			}
		}
		if r.checkpoint().scrub(); len(r.Damage()) > 0 {
			t.Errorf("way %d: the scrubber finds %v", way, r.Damage())
		}
		after := r.afterPowerCut()
		check(after.tidy())
		check(newModel(0, h).sound(after))
	}
}

func TestSpansAndMeasurementsAgreeWithReads(t *testing.T) {
	long.OneThread(t)
	cfg, rng := Config{SegmentBytes: 1 << 20}, rand.New(rand.NewPCG(3, 1))
	for name, r := range map[string]*replica{"disk": onDisk(t, cfg), "memory": inMemory(cfg)} {
		end := r.fill(150).checkpoint().State().End
		for range 2 {
			q, sent := Request{Exact: true}, 0
			var position Position
			for i := range 200 {
				if q.Offset == end || i%3 == 0 {
					q.Offset = rng.Int64N(end)
				}
				q.Limit, q.MaxBytes = q.Offset+1+rng.Int64N(end-q.Offset), 1+rng.IntN(500<<10)
				checkMeasure(t, r, q, &position)

				got, next, trusted, err := r.send(q, 1+rng.IntN(MinSpan))
				check(err)
				want, _, err := r.Read(q)
				if err != nil || !bytes.HasPrefix(want, got) || len(got) < len(want)/2 || len(want) > q.MaxBytes {
					t.Fatalf("%s, %+v: %d bytes, a read has %d: %v", name, q, len(got), len(want), err)
				}
				check(record.Each(got, func(h record.Header, _ []byte) error { q.Offset = h.LastOffset() + 1; return nil }))
				if len(got) > 0 && next != q.Offset {
					t.Fatalf("%s: %d follows a batch that ends at %d", name, next, q.Offset)
				}
				if trusted {
					sent++
				}
			}
			if sent == 0 && (runtime.GOOS == "linux" || name == "memory") {
				t.Errorf("%s: every span was verified again", name)
			}

			r.Close()
			if _, _, trusted, _ := r.restart().send(Request{Limit: all, MaxBytes: 1 << 20}, 1); trusted {
				t.Fatalf("%s: unchecked bytes are sent after a start", name)
			}
		}
	}
}

// checkMeasure compares a measurement with a read that has no limit on its size.
func checkMeasure(t *testing.T, r *replica, q Request, position *Position) {
	t.Helper()
	size, continues, err := r.Measure(q, position)
	check(err)

	unlimited := q
	unlimited.MaxBytes = 1 << 30
	b, next, err := r.Read(unlimited)
	check(err)

	bothAbove := size > int64(q.MaxBytes) && size <= int64(len(b))
	if size != int64(len(b)) && !bothAbove || continues && next >= q.Limit {
		t.Fatalf("%+v: measured %d bytes, continues %v; a read has %d bytes up to %d", q, size, continues, len(b), next)
	}
}

// A consumer that waits for more bytes costs no read, however often records arrive.
func TestMeasuringNewRecordsReadsNothing(t *testing.T) {
	h := history(40, 100)
	r := inMemory(Config{}).append(h[:3]...)
	q := Request{Offset: header(h[2]).BaseOffset, Limit: all, MaxBytes: 1 << 20}
	var position Position
	_, _, err := r.Measure(q, &position)
	check(err)

	r.disk.Inject(vfs.Fault{Ops: vfs.OpRead, Match: r.paths()[0], Count: -1})
	want := len(h[2])
	for _, batch := range h[3:] {
		want += len(batch)
		if size, _, err := r.append(batch).Measure(q, &position); err != nil || size != int64(want) {
			t.Fatalf("%d bytes, want %d: %v", size, want, err)
		}
	}
}

func TestOnlyAddedBytesCountAsChecked(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 50 {
		var c checked
		var added [200]bool
		for range 40 {
			from, n := rng.Int64N(190), 1+rng.Int64N(9)
			c.add(from, from+n)
			copy(added[from:], slices.Repeat([]bool{true}, int(n)))
			pos := rng.Int64N(200)
			if c.from(from) < n || slices.Contains(added[pos:pos+c.from(pos)], false) || len(c.runs) > maxRuns {
				t.Fatalf("%v after %d bytes at %d", c.runs, n, from)
			}
		}
	}
}

// The kernel still sends the tail of a segment, or all of it, for a process that was killed.
func TestAStartDoesNotChangeBytesThatAreBeingSent(t *testing.T) {
	for _, durable := range []int{0, 5} {
		r := inMemory(Config{}).fill(durable).checkpoint().fill(10)
		if int64(r.span().Len()) != r.Size() {
			t.Fatal("the tail is not sent")
		}
		if n := r.restart().fill(10).disk.Stats().SentSpoiled; n > 0 {
			t.Errorf("behind %d batches they were changed %d times", durable, n)
		}
	}
}

func TestUnreadRecordsLeaveThePageCache(t *testing.T) {
	r := onDisk(t, Config{})
	for range 8 {
		r.fill(64).checkpoint().Writeback(iosched.Flush, true)
	}
	f := must(r.segs[0].log.Acquire(false))
	defer r.segs[0].log.Release()
	// A file system in memory keeps all pages. Evict shows that this one can drop them.
	if vfs.Cached(f, 0, r.Size()) && vfs.Evict(f, r.Size()) {
		t.Error("all records were still in the page cache")
	}
	must(record.Check(r.fetch(0)))
}
