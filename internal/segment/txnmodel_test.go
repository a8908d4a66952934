package segment

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/long"
	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/segment/compact"
	"github.com/chronik-go/chronik/internal/vfs"
)

// txnWorld is a log with random transactions of several producers, and what was written to it.
type txnWorld struct {
	t    testing.TB
	rng  *rand.Rand
	mem  *vfs.Mem
	clk  *clock.Sim
	cfg  Config
	keep time.Duration // delete.retention.ms

	start int64       // of the log
	recs  []txnRecord // by offset
	txns  []modelTxn
	open  map[int64]int   // the number in txns of a producer's open transaction
	last  map[int64]int64 // base offset of a producer's last batch
}

type txnRecord struct {
	key, value string // a record without a value is a tombstone, one without a key a marker
	txn        int    // its number in txns, -1 if none
}

type modelTxn struct {
	producer, first int64
	marker          int64 // its offset, -1 while the transaction is open
	commit          bool
}

func newTxnWorld(t testing.TB, seed uint64) *txnWorld {
	w := &txnWorld{
		t: t, rng: rand.New(rand.NewPCG(seed, 14)), mem: vfs.NewMem(seed), clk: clock.NewSim(time.UnixMilli(t0)),
		open: map[int64]int{}, last: map[int64]int64{},
	}
	w.cfg = Config{SegmentBytes: int64(900 + w.rng.IntN(3000)), IndexIntervalBytes: 200}
	w.keep = time.Duration(w.rng.IntN(3)) * 30 * time.Second
	if err := vfs.MkdirAllSync(w.mem, "/data"); err != nil {
		t.Fatal(err)
	}
	return w
}

func (w *txnWorld) openLog(mem vfs.FS, dir string) *Log {
	w.t.Helper()
	l, err := Open(NewFiles(mem, 64), w.clk, "/data/"+dir, w.cfg, w.start, 0, quiet)
	if err != nil {
		w.t.Fatal(err)
	}
	return l
}

// step returns the next batch: records of a transaction or of none, or a marker.
func (w *txnWorld) step() []byte {
	w.t.Helper()
	base := int64(len(w.recs))
	producer := w.rng.Int64N(5)
	txn, open := w.open[producer]
	var b []byte
	var err error
	if open && w.rng.IntN(3) == 0 {
		b, err = w.end(producer, txn)
	} else {
		b, err = w.records(producer, txn, open)
	}
	if err != nil {
		w.t.Fatal(err)
	}
	record.SetOffset(b, base, 1)
	return b
}

// end ends a transaction.
func (w *txnWorld) end(producer int64, txn int) ([]byte, error) {
	x := &w.txns[txn]
	x.marker, x.commit = int64(len(w.recs)), w.rng.IntN(2) == 0
	w.recs = append(w.recs, txnRecord{txn: txn})
	delete(w.open, producer)
	m := record.Marker{ProducerID: producer, ProducerEpoch: 1, Commit: x.commit, Number: int64(txn) + 1, First: x.first, Stable: w.stable(int64(len(w.recs)))}
	return m.Batch(w.clk.Now().UnixMilli())
}

func (w *txnWorld) records(producer int64, txn int, open bool) ([]byte, error) {
	b := record.NewBuilder()
	b.Codec = record.Codec(w.rng.IntN(2) * 3) // none or lz4, which is fast
	switch {
	case open || w.rng.IntN(4) > 0:
		if !open {
			txn = len(w.txns)
			w.txns = append(w.txns, modelTxn{producer: producer, first: int64(len(w.recs)), marker: -1})
			w.open[producer] = txn
		}
		b.ProducerID, b.ProducerEpoch, b.BaseSequence, b.Transactional = producer, 1, int32(len(w.recs)), true
		w.last[producer] = int64(len(w.recs))
	default:
		txn = -1
	}
	for range 1 + w.rng.IntN(4) {
		r := txnRecord{key: fmt.Sprintf("k%d", w.rng.IntN(25)), txn: txn}
		var value []byte
		if w.rng.IntN(4) > 0 {
			r.value = fmt.Sprintf("v%d", len(w.recs))
			value = []byte(r.value)
		}
		b.Add(w.clk.Now().UnixMilli(), []byte(r.key), value)
		w.recs = append(w.recs, r)
	}
	return b.Build()
}

// stable returns the last stable offset of a log that ends at an offset.
func (w *txnWorld) stable(end int64) int64 {
	stable := end
	for _, x := range w.txns {
		if x.first < end && (x.marker < 0 || x.marker >= end) {
			stable = min(stable, x.first)
		}
	}
	return stable
}

// cut forgets what a power cut has removed.
func (w *txnWorld) cut(end int64) {
	w.recs = w.recs[:end]
	w.txns = slices.DeleteFunc(w.txns, func(x modelTxn) bool { return x.first >= end })
	w.open, w.last = map[int64]int{}, map[int64]int64{}
	for i := range w.txns {
		if x := &w.txns[i]; x.marker >= end || x.marker < 0 {
			x.marker = -1
			w.open[x.producer] = i
		}
	}
}

// committed returns the values that a read_committed client must find in a log that ends at an
// offset.
func (w *txnWorld) committed(end int64) map[string]string {
	values := map[string]string{}
	for _, r := range w.recs[w.start:w.stable(end)] {
		if r.key != "" && (r.txn < 0 || w.txns[r.txn].commit) {
			set(values, r.key, r.value)
		}
	}
	return values
}

func set(values map[string]string, key, value string) {
	if values[key] = value; value == "" {
		delete(values, key)
	}
}

// client reads a log as Kafka's client does with isolation.level=read_committed, in pieces of about
// the given size.
func (w *txnWorld) client(l *Log, size int) (map[string]string, error) {
	values := map[string]string{}
	for at, stable := w.start, w.stable(l.EndOffset()); at < stable; {
		b, next, err := l.ReadNext(at, stable, size, false, nil)
		if err != nil {
			return nil, err
		}
		list, err := l.Aborted(at, next)
		if err != nil {
			return nil, err
		}
		slices.SortFunc(list, func(a, b AbortedTxn) int { return cmp.Compare(a.First, b.First) })
		skip := map[int64]bool{}
		err = record.Each(b, func(h record.Header, b []byte) error {
			for len(list) > 0 && list[0].First <= h.LastOffset() {
				skip[list[0].ProducerID] = true
				list = list[1:]
			}
			if h.IsControl() {
				if m, err := record.ParseMarker(b); err != nil || m.Commit {
					return err
				}
				delete(skip, h.ProducerID)
				return nil
			}
			if h.IsTransactional() && skip[h.ProducerID] {
				return nil
			}
			return record.Records(b, 1<<20, func(r record.Record) error {
				off := h.BaseOffset + int64(r.OffsetDelta)
				if was := w.recs[off]; was.key != string(r.Key) || was.value != string(r.Value) {
					return fmt.Errorf("offset %d holds %s=%s, written was %+v", off, r.Key, r.Value, was)
				}
				if off >= at {
					set(values, string(r.Key), string(r.Value))
				}
				return nil
			})
		})
		if err != nil {
			return nil, err
		}
		at = next
	}
	return values, nil
}

// check compares what clients find in a log with what was committed, and the list of aborted
// transactions with the markers in the log.
func (w *txnWorld) check(l *Log, what string) {
	w.t.Helper()
	end := l.EndOffset()
	size := []int{1, 600, 1 << 20}[w.rng.IntN(3)]
	want := w.committed(end)
	got, err := w.client(l, size)
	if err != nil {
		w.t.Fatalf("%s: %v", what, err)
	}
	if !maps.Equal(got, want) {
		w.t.Fatalf("%s: a client that reads %d bytes at a time finds\n%v, committed was\n%v", what, size, got, want)
	}
	var all []AbortedTxn
	for at := w.start; at < end; {
		b, next, err := l.ReadNext(at, end, 1<<20, false, nil)
		if err != nil {
			w.t.Fatalf("%s: %v", what, err)
		}
		all, at = append(all, l.abortedOf(b)...), next
	}
	for range 5 {
		to := w.start + w.rng.Int64N(w.stable(end)-w.start+1)
		from := w.start + w.rng.Int64N(to-w.start+1)
		wanted := slices.DeleteFunc(slices.Clone(all), func(x AbortedTxn) bool { return from == to || x.First >= to || x.Last < from })
		if got, err := l.Aborted(from, to); err != nil || !slices.Equal(got, wanted) {
			w.t.Fatalf("%s: aborted in [%d, %d): %v, %v, the log has %v", what, from, to, got, err, wanted)
		}
	}
}

// options are those of a pass over l. Markers go once the other replica has compacted as far.
func (w *txnWorld) options(l, other *Log) compact.Options {
	return compact.Options{
		Limit: w.stable(l.EndOffset()), Now: w.clk.Now(), DeleteRetention: w.keep, MaxInflated: 1 << 20,
		KeepTombstones: min(l.CleanPoint().Clean, other.CleanPoint().Clean),
		Map:            compact.NewOffsetMap(int64(2+w.rng.IntN(30)) * compact.EntryBytes * 2),
		KeepBatch:      func(h record.Header) bool { at, ok := w.last[h.ProducerID]; return ok && at == h.BaseOffset },
	}
}

// follow lets the follower f fetch the batches that it lacks from l, as replicas do.
func (w *txnWorld) follow(l, f *Log) {
	w.t.Helper()
	try := func(err error) {
		if err != nil {
			w.t.Fatal(err)
		}
	}
	try(f.AllowHoles(l.CleanPoint().Holes, 0))
	for end := l.EndOffset(); f.EndOffset() < end; {
		b, next, err := l.ReadNext(f.EndOffset(), end, 900, false, nil)
		try(err)
		try(f.AppendDoubtful(b))
		try(f.Advance(next))
	}
}

// rebuild writes random segments again, from its own batches.
func (w *txnWorld) rebuild(l *Log) {
	w.t.Helper()
	from := w.rng.Int64N(l.EndOffset())
	r, err := l.Rebuild(from, from+1+w.rng.Int64N(l.EndOffset()-from))
	for err == nil && !r.Full() {
		var b []byte
		if b, err = l.ReadRetained(r.Next(), r.end, 600, nil); len(b) == 0 {
			r.Skip(r.end)
		} else {
			err = r.Append(b)
		}
	}
	if err == nil {
		err = r.Commit()
	}
	if err != nil {
		w.t.Fatal(err)
	}
}

// TestClientsSeeCommittedRecordsOnly compares what read_committed clients find with a map, in
// random histories: with transactions that interleave, compaction with little memory, restarts,
// repairs, and a follower that lags behind. A power cut is tried before operations of all of these.
func TestClientsSeeCommittedRecordsOnly(t *testing.T) {
	long.OneThread(t)
	markers := int64(0)
	for seed := range compactSeeds() * 2 {
		w := newTxnWorld(t, seed)
		l, f := w.openLog(w.mem, "t-0"), w.openLog(w.mem, "f-0")
		for round := range 10 {
			what := fmt.Sprintf("seed %d round %d", seed, round)
			n, every := 0, 5+w.rng.IntN(10)
			w.mem.SetHook(func(op vfs.Op, name string, _ time.Duration) {
				if op&vfs.OpChanges == 0 {
					return
				}
				if n++; n%every != 0 {
					return
				}
				after := w.openLog(w.mem.CrashClone(seed<<32+uint64(n)), "t-0")
				defer closeLog(t, after)
				if after.Damage() != nil || after.EndOffset() < l.flushedOffset() {
					t.Fatalf("%s, cut before %v %s: ends at %d of %d; %v", what, op, name, after.EndOffset(), l.flushedOffset(), after.Damage())
				}
				if after.StartOffset() == 0 { // otherwise nothing was flushed yet, and the first file is gone
					w.check(after, fmt.Sprintf("%s, cut before operation %d, %v %s", what, n, op, name))
				}
			})
			for range 5 + w.rng.IntN(40) {
				if err := l.Append(w.step()); err != nil {
					t.Fatal(err)
				}
			}
			flush(t, l)
			w.check(l, what)
			if w.rng.IntN(3) == 0 {
				w.follow(l, f)
				w.check(f, what+", the follower")
				flush(t, f)
				markers += clean(t, f, w.options(f, l)).Markers
				w.check(f, what+", the follower, compacted")
			}
			w.clk.Advance(time.Duration(w.rng.IntN(90)) * time.Second)
			for range 1 + w.rng.IntN(3) {
				markers += clean(t, l, w.options(l, f)).Markers
				w.check(l, what+", compacted")
			}
			if w.rng.IntN(4) == 0 {
				w.rebuild(l)
				w.check(l, what+", repaired")
			}
			w.mem.SetHook(nil)
			switch w.rng.IntN(4) {
			case 0:
				closeLog(t, l)
				l = w.openLog(w.mem, "t-0")
			case 1:
				flush(t, f)
				for range w.rng.IntN(20) {
					if err := l.Append(w.step()); err != nil {
						t.Fatal(err)
					}
				}
				w.mem.Crash(seed*100 + uint64(round))
				l, f = w.openLog(w.mem, "t-0"), w.openLog(w.mem, "f-0")
				w.cut(l.EndOffset())
			}
			w.check(l, what+", reopened")
		}
		closeLog(t, l)
		closeLog(t, f)
	}
	if markers < 100 {
		t.Errorf("only %d markers were removed", markers)
	}
}

// A marker stays while its transaction has batches, and then until its delete horizon. The
// transaction leaves the list with it.
func TestMarkersStayUntilTheirHorizon(t *testing.T) {
	o := opener{t: t, fs: vfs.NewMem(1), dir: "/data/t-0", cfg: small, start: 0}
	l := &txnLog{Log: o.open(), t: t}
	defer closeLog(t, l.Log)
	l.records(1, "a", "b")            // offsets 0 and 1
	l.records(2, "b", "c")            // 2 and 3
	l.end(2, 2, false)                // 4
	l.end(1, 0, true)                 // 5
	l.end(3, l.records(3, "b"), true) // 6 and 7
	l.records(4, "d")
	l.end(4, 8, true)
	sealActive(t, l.Log)
	m, keys := compactModel{keep: time.Minute}, compact.NewOffsetMap(1<<16)
	begin := time.UnixMilli(t0).Add(time.Hour)
	pass := func(after time.Duration, hold int64, deleteAt time.Duration, left ...int64) {
		t.Helper()
		opts := m.options(begin.Add(after), keys)
		opts.KeepTombstones, opts.KeepBatch = hold, nil
		clean(t, l.Log, opts)
		wantOffsets(t, l.Log, left...)
		want := int64(-1)
		if deleteAt >= 0 {
			want = begin.Add(deleteAt).UnixMilli()
		}
		if p := l.CleanPoint(); p.DeleteAt != want {
			t.Errorf("%v later: %+v, want %d", after, p, want)
		}
		l.want(0, l.EndOffset())
	}
	// The aborted records go, and do not replace the committed ones before them.
	pass(0, 100, time.Minute, 0, 4, 5, 6, 7, 8, 9)
	pass(59*time.Second, 100, time.Minute, 0, 4, 5, 6, 7, 8, 9)
	pass(time.Hour, 4, time.Minute, 0, 4, 5, 6, 7, 8, 9) // a follower has not compacted so far
	l.aborted = nil
	pass(time.Hour, 100, -1, 0, 5, 6, 7, 8, 9)
	l.end(5, l.records(5, "a"), true) // 10 and 11
	sealActive(t, l.Log)
	pass(2*time.Hour, 100, 2*time.Hour+time.Minute, 5, 6, 7, 8, 9, 10, 11)
	pass(3*time.Hour, 100, -1, 6, 7, 8, 9, 10, 11)
}
