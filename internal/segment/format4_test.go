package segment

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/extent"
	"github.com/chronik-go/chronik/internal/long"
	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/segment/compact"
	"github.com/chronik-go/chronik/internal/segment/files"
	"github.com/chronik-go/chronik/internal/segment/format4"
	"github.com/chronik-go/chronik/internal/segment/manifest"
	"github.com/chronik-go/chronik/internal/segment/seal"
	"github.com/chronik-go/chronik/internal/vfs"
)

// formats is a log of each format, with the same batches.
type formats struct {
	t   testing.TB
	at  opener
	old *Log
	new *format4.Log
}

func (f *formats) must(err error) {
	if err != nil {
		f.t.Helper()
		f.t.Fatal(err)
	}
}

func (f *formats) open(m *manifest.Manifest) {
	env := format4.Env{Files: files.NewCache(f.at.fs, 64), Clock: clock.System{}, Logger: quiet, NewID: rand.Uint64, Changed: func() {}}
	l, err := format4.Open(env, f.at.dir+"-4", f.at.cfg, m)
	f.must(err)
	f.at.start = m.Start
	f.old, f.new = f.at.open(), l
}

func (f *formats) checkpoint() *manifest.Manifest {
	f.must(f.old.RemoveOld())
	flush(f.t, f.old)
	c, err := f.new.Flush()
	f.must(err)
	f.must(f.new.Durable(c))
	m, err := manifest.Decode(c.Append(nil))
	f.must(err)
	return m
}

func (f *formats) close() {
	closeLog(f.t, f.old)
	f.new.Close()
}

func (f *formats) append(b []byte, epoch int32) {
	record.SetOffset(b, f.old.EndOffset(), epoch)
	f.must(errors.Join(f.old.Append(b), f.new.Append(b, extent.Place{}, false)))
}

// produce appends a few batches, which may be a transaction.
func (f *formats) produce(rng *rand.Rand, epoch int32) {
	first, txn := f.old.EndOffset(), rng.IntN(3) == 0
	for range 1 + rng.IntN(4) {
		b := record.NewBuilder()
		if txn {
			b.Transactional, b.ProducerID, b.ProducerEpoch, b.BaseSequence = true, 7, 0, 0
		}
		for range 1 + rng.IntN(3) {
			b.Add(t0+10*first+rng.Int64N(80), fmt.Append(nil, rng.IntN(25)), append([]byte(nil), make([]byte, 20*rng.IntN(4))...))
		}
		batch, err := b.Build()
		f.must(err)
		if rng.IntN(60) == 0 { // its records can't be read
			batch[record.BatchOverhead] = 0x7f
			record.SetAppendTime(batch, t0+10*first)
		}
		f.append(batch, epoch)
	}
	if txn {
		b, err := (&record.Marker{ProducerID: 7, Commit: rng.IntN(2) == 0, First: first, Stable: f.old.EndOffset() + 1}).Batch(t0 + 10*first)
		f.must(err)
		f.append(b, epoch)
	}
}

func (f *formats) options() compact.Options {
	end := f.old.EndOffset()
	return compact.Options{Limit: end, Now: time.UnixMilli(t0 + 10*end), KeepTombstones: end, Map: compact.NewOffsetMap(1 << 20), MaxInflated: 1 << 20}
}

func (f *formats) finish(p *compact.Pass, err error) {
	for done := false; !done && err == nil; {
		done, err = p.Step(1 << 20)
	}
	f.must(err)
}

func (f *formats) compare(rng *rand.Rand) {
	list := func(v ...any) []any { return v }
	alike := func(question, old, new []any) {
		if !reflect.DeepEqual(old, new) {
			f.t.Fatalf("%v:\nold %v\nnew %v", question, old, new)
		}
	}
	st, c := f.new.State(), f.old.CleanPoint()
	alike(list("state"), list(f.old.StartOffset(), f.old.EndOffset(), f.old.SealedEnd(), f.old.Size(), c.Holes, c.Clean, c.DeleteAt),
		list(st.Start, st.End, st.ClosedEnd, f.new.Size(), st.Holes, st.DurableClean, st.DeleteAt))
	for at := st.Start - 1; at <= st.End+1; at++ {
		q := format4.Request{Offset: at, Limit: min(at+rng.Int64N(30), st.End), MaxBytes: rng.IntN(900), Exact: rng.IntN(3) == 0, Buf: []byte{}}
		alike(list("read", q), list(f.old.ReadNext(at, q.Limit, q.MaxBytes, q.Exact, q.Buf)), list(f.new.Read(q)))
		ts := t0 + 10*at + rng.Int64N(50)
		x, err := f.new.OffsetForTimestamp(ts, q.Limit)
		alike(list("time", ts, q), list(f.old.OffsetForTimestamp(ts, q.Limit)), list(x.Offset, x.Timestamp, x.Epoch, err))
		if b, next, _ := f.new.Read(q); len(b) > 0 {
			alike(list("aborted", at, next), list(f.old.Aborted(at, next)), list(f.new.Aborted(at, next)))
			x, err = f.new.MaxTimestamp(next)
			alike(list("largest time", next), list(f.old.MaxTimestamp(next)), list(x.Offset, x.Timestamp, err))
		}
		epoch := rng.Int32N(20) - 1
		alike(list("epoch", epoch), list(f.old.EpochEnd(epoch)), list(f.new.EpochEnd(epoch)))
		now, cfg := time.UnixMilli(ts), Config{RetentionBytes: rng.Int64N(9000) - 2000, RetentionAge: time.Duration(rng.IntN(500)-100) * time.Millisecond}
		alike(list("retention", ts, cfg), list(f.old.RetentionStart(now, cfg)), list(f.new.RetentionStart(now, cfg), int64(-1)))
		a, err := f.old.Cleanable(q.Limit, now, cfg.RetentionAge)
		b := f.new.Cleanable(q.Limit, now, cfg.RetentionAge)
		alike(list("cleanable", ts, cfg), list(a.From, a.To, a.Dirty, a.Clean, a.DeleteAt, err), list(b.From, b.To, b.Dirty, b.Clean, b.DeleteAt, nil))
	}
}

func TestBothFormatsAnswerAlike(t *testing.T) {
	for seed := range long.Or[uint64](10, 500) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			rng, m := rand.New(rand.NewPCG(seed, 4)), manifest.New(0, 0)
			m.Geometry = seal.Geometry{BlockBytes: 1 + rng.Int64N(500), PageEntries: 1 + rng.Int64N(4)}
			f := &formats{t: t, at: opener{t: t, fs: vfs.NewMem(seed), dir: "/log", cfg: Config{SegmentBytes: 400 + rng.Int64N(3000), SegmentAge: time.Second / 3}}}
			f.open(m)
			defer f.close()
			for step := range int32(40) {
				f.produce(rng, step/5*2)
				switch m := f.checkpoint(); rng.IntN(8) {
				case 0:
					f.close()
					f.open(m)
				case 1:
					start := m.Start + rng.Int64N(20)
					if seed%2 == 0 { // only the old format compacts blocks below the log start
						start = m.Rows[0].End.Offset
					}
					f.old.SetStartOffset(min(start, m.Rows[len(m.Rows)-1].Base))
					f.new.SetStart(f.old.StartOffset())
				case 2, 3:
					if seed%2 == 0 {
						f.finish(f.old.Clean(f.options()))
						f.finish(f.new.Clean(f.options()), nil)
					}
				}
				f.checkpoint()
				f.compare(rng)
			}
		})
	}
}

// BenchmarkFormats compares the formats on a log of 64 MiB in the page cache.
func BenchmarkFormats(b *testing.B) {
	for _, size := range []int{200, 16 << 10} {
		f := &formats{t: b, at: onDisk(b, Config{})}
		f.open(manifest.New(0, 0))
		batch, buf := batchAt(b, 0, 1, 1, size, record.None), make([]byte, 1<<20)
		for f.old.Size() < 64<<20 {
			f.append(batch, 1)
		}
		end := f.checkpoint().End()
		var span Span
		for _, format := range []int{3, 4} {
			read := func(at int64, most int, to *Span) (next int64) {
				var err error
				if format == 3 {
					_, next, err = f.old.ReadOrSpan(at, math.MaxInt64, most, false, buf, to)
				} else {
					_, next, err = f.new.Read(format4.Request{Offset: at, Limit: math.MaxInt64, MaxBytes: most, Buf: buf, Span: to})
				}
				f.must(err)
				span.Release()
				return next
			}
			run := func(name string, at int64, op func(at int64) int64) {
				b.Run(fmt.Sprintf("%d/%s/format%d", size, name, format), func(b *testing.B) {
					b.ReportAllocs()
					for b.Loop() {
						at = op(at)
					}
				})
			}
			run("copy", 0, func(at int64) int64 { return read(at, len(buf), nil) % end })
			run("span", 0, func(at int64) int64 { return read(at, len(buf), &span) % end })
			run("seek", 0, func(int64) int64 { return read(rand.Int64N(end), 1, nil) })
			run("append-and-read", end, func(at int64) int64 {
				if record.SetOffset(batch, at, 1); format == 3 {
					f.must(f.old.Append(batch))
				} else {
					f.must(f.new.Append(batch, extent.Place{}, false))
				}
				return read(at, len(buf), &span)
			})
		}
		f.close()
	}
}
