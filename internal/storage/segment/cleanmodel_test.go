package segment

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment/compact"
	"github.com/chronik-go/chronik/internal/storage/segment/index"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/testenv"
)

// world is a random history of two replicas, and knows what their clients must find.
type world struct {
	t    *testing.T
	rng  *rand.Rand
	mix  mix
	keys int
	now  time.Duration // since t0
	keep time.Duration // delete.retention.ms

	leader, follower *replica

	start   int64
	batches [][]byte
	records []written              // by offset
	open    map[int64]*transaction // by producer
	last    map[int64]int64        // the base offset of each producer's last batch
	met     []time.Duration        // by offset: when a pass may first have met the record
	seen    *events
}

// mix says what histories have besides passes with little memory, repairs and power cuts.
type mix struct{ transactions, deletions bool }

// events are counted, so that a test knows that its histories had them.
type events struct{ cuts, deletions, tombstones, markers int64 }

type written struct {
	key, value string // a tombstone has no value, and a marker no key
	ts         int64
	txn        *transaction // or nil
}

type transaction struct {
	first, marker int64 // offsets; marker is all while it is open
	commit        bool
}

func (x written) committed() bool { return x.key != "" && (x.txn == nil || x.txn.commit) }

func (w *world) oneIn(n int) bool { return w.rng.IntN(n) == 0 }

// stable returns the last stable offset of a log that ends at an offset.
func (w *world) stable(end int64) int64 {
	if i := slices.IndexFunc(w.records[:end], func(x written) bool { return x.txn != nil && x.txn.marker >= end }); i >= 0 {
		return int64(i)
	}
	return end
}

// next returns the batch at the offset base: records, or a marker.
func (w *world) next(base int64) []byte {
	producer := w.rng.Int64N(5)
	txn := w.open[producer]
	if txn != nil && w.oneIn(3) {
		txn.marker, txn.commit = base, w.oneIn(2)
		w.records, w.open[producer] = append(w.records, written{txn: txn}), nil
		return must((&record.Marker{ProducerID: producer, Commit: txn.commit, First: txn.first, Stable: w.stable(base + 1)}).Batch(t0 + 10*base))
	}
	b := record.NewBuilder()
	if txn != nil || !w.oneIn(4) {
		if txn == nil && w.mix.transactions {
			txn = &transaction{first: base, marker: all}
		}
		b.ProducerID, b.ProducerEpoch, b.BaseSequence, b.Transactional = producer, 0, int32(base), txn != nil
		w.open[producer], w.last[producer] = txn, base
	}
	for range 1 + w.rng.IntN(4) {
		var value []byte
		if !w.oneIn(4) {
			value = fmt.Append(nil, len(w.records))
		}
		key, ts := fmt.Append(nil, w.rng.IntN(w.keys)), t0+10*base+w.rng.Int64N(80)
		b.Add(ts, key, value, record.RecordHeader{Key: key, Value: key})
		w.records = append(w.records, written{string(key), string(value), ts, txn})
	}
	if w.oneIn(4) {
		b.Codec = record.Codec(w.rng.IntN(5))
	}
	return must(b.Build())
}

// consume reads as Kafka's client does with isolation.level=read_committed, and returns the offsets
// of the records that it delivers.
func (w *world) consume(r *replica, from, limit int64) (offsets []int64) {
	for size := []int{1, 600, 1 << 20}[w.rng.IntN(3)]; from < limit; {
		batches, next, err := r.Read(Request{Offset: from, Limit: limit, MaxBytes: size})
		check(err)
		aborted, skip := must(r.Aborted(from, next)), map[int64]bool{}
		slices.SortFunc(aborted, func(a, b index.Aborted) int { return cmp.Compare(a.First, b.First) })
		for h, b := range batchesOf(batches) {
			for ; len(aborted) > 0 && aborted[0].First <= h.LastOffset(); aborted = aborted[1:] {
				skip[aborted[0].ProducerID] = true
			}
			if h.IsControl() && !must(record.ParseMarker(b)).Commit {
				delete(skip, h.ProducerID)
			}
			if h.IsControl() || h.IsTransactional() && skip[h.ProducerID] {
				continue
			}
			check(record.Records(b, 1<<20, func(x record.Record) error {
				offset := h.BaseOffset + int64(x.OffsetDelta)
				want, got := w.records[offset], written{string(x.Key), string(x.Value), x.Timestamp, w.records[offset].txn}
				if got != want || !want.committed() || (x.Value == nil) != (want.value == "") || len(x.Headers) != 1 || !bytes.Equal(x.Headers[0].Value, x.Key) {
					w.t.Fatalf("offset %d has %+v, written was %+v in %+v", offset, x, want, want.txn)
				}
				if offset >= from {
					offsets = append(offsets, offset)
				}
				return nil
			}))
		}
		from = next
	}
	return offsets
}

// latest returns the offset of each key's last committed record in [from, to).
func (w *world) latest(from, to int64) map[string]int64 {
	latest := map[string]int64{}
	for ; from < to; from++ {
		if x := w.records[from]; x.committed() {
			latest[x.key] = from
		}
	}
	return latest
}

// check compares a replica with the history.
func (w *world) check(r *replica) {
	w.t.Helper()
	st := r.State()
	if r.scrub(); len(r.Damage()) > 0 {
		w.t.Fatal(r.Damage()[0].Cause)
	}
	stable, clean, found := w.stable(st.End), w.latest(st.Start, st.Clean), map[string]int64{}
	offsets := w.consume(r, st.Start, stable)
	for _, offset := range offsets {
		key := w.records[offset].key
		// The follower has never seen the records that the leader had removed before.
		if found[key] = offset; offset < clean[key] && (r == w.leader || slices.Contains(offsets, clean[key])) {
			w.t.Fatalf("offset %d is left, although %d replaces it: %+v", offset, clean[key], st)
		}
	}
	for key, want := range w.latest(st.Start, stable) {
		expired := w.records[want].value == "" && want < int64(len(w.met)) && w.now >= w.met[want]+w.keep
		if got, ok := found[key]; ok && got != want || !ok && !expired {
			w.t.Fatalf("offset %d, %+v, is gone; an older one is left: %v", want, w.records[want], ok)
		}
	}
	for producer, base := range w.last {
		if st.Start <= base && base < st.End && header(r.fetch(base)).BaseOffset != base {
			w.t.Fatalf("the last batch of producer %d at %d is gone", producer, base)
		}
	}
	must(checkSequence(r.consume(), record.Check, sequence{0, st.Start, st.End, st.Holes}))
}

// pass compacts r. Checkpoints and deletions come between its steps and during its reads, and a
// power cut is tried before some of the changes to the disk.
func (w *world) pass(r *replica) {
	o := rules(w.now)
	o.Limit, o.DeleteRetention = w.stable(r.State().End), w.keep
	o.KeepTombstones = min(w.leader.State().DurableClean, w.follower.State().DurableClean)
	o.Map = compact.NewOffsetMap((1 + w.rng.Int64N(60)) * compact.EntryBytes)
	o.KeepBatch = func(h record.Header) bool { base, ok := w.last[h.ProducerID]; return ok && base == h.BaseOffset }
	able := r.Cleanable(o.Limit, o.Now, 0)
	for int64(len(w.met)) < able.To {
		w.met = append(w.met, w.now)
	}
	meddle := func() {
		if segments := len(r.segs); w.mix.deletions && w.oneIn(15) {
			w.start = max(w.start, min(w.start+w.rng.Int64N(40), o.Limit))
			r.SetStart(w.start)
			w.seen.deletions += int64(segments - len(r.segs))
		}
		if r.changed.Load() && w.oneIn(2) {
			r.checkpoint()
		}
	}
	r.disk.SetHook(func(op vfs.Op, _ string, _ time.Duration) {
		if op == vfs.OpRead {
			meddle()
		} else if op&vfs.OpChanges != 0 && w.oneIn(12) {
			w.seen.cuts++
			w.check(open(r.disk.CrashClone(w.rng.Uint64()), r.saved))
		}
	})
	p := r.Clean(o)
	for !must(p.Step(1)) {
		meddle()
	}
	r.disk.SetHook(nil)
	done := p.Progress()
	if done.To <= able.From && able.From < able.To || r.State().Clean < done.To {
		w.t.Fatalf("no progress: %+v of %+v", done, able)
	}
	w.seen.tombstones, w.seen.markers = w.seen.tombstones+done.Tombstones, w.seen.markers+done.Markers
	w.check(r)
}

// round replays what the leader has lost, writes more, and compacts.
func (w *world) round() {
	for range 5 + w.rng.IntN(40) {
		base := int64(len(w.records))
		b := w.next(base)
		record.SetOffset(b, base, int32(base/150))
		w.batches = append(w.batches, b)
	}
	r := w.leader
	r.append((&model{batches: w.batches}).between(r.State().End, all)).SetStart(w.start)
	if w.oneIn(2) {
		r.roll()
	}
	for range 1 + w.rng.IntN(3) {
		w.now += time.Duration(w.rng.IntN(60)) * time.Second
		w.pass(r)
	}
	if st := r.State(); st.Start < st.End && w.oneIn(4) {
		check(complete(must(r.Repair(st.Start + w.rng.Int64N(st.End-st.Start)))))
		w.check(r)
	}
	if w.oneIn(2) {
		if w.follower.SetStart(w.start); w.follower.State().End < w.start {
			w.follower = newReplica(tiny, w.start)
		}
		check(catchUp(w.follower, r, r.State().End))
		w.check(w.follower)
		w.pass(w.follower)
		check(w.follower.checkpoint().tidy())
	}
	if w.oneIn(3) {
		r.disk.Crash(w.rng.Uint64())
		w.check(r.restart())
	}
}

// histories runs a history for each seed.
func histories(t *testing.T, m mix, seeds uint64) (seen events) {
	for seed := range testenv.Seeds(0, seeds).All() {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 14))
			w := world{
				t: t, rng: rng, mix: m, keys: 5 + rng.IntN(60), keep: time.Duration(seed%3) * time.Minute, seen: &seen,
				leader: newReplica(index.Geometry{BlockBytes: 1 + rng.Int64N(500), PageEntries: 1 + rng.Int64N(4)}, 0), follower: newReplica(tiny, 0),
				open: map[int64]*transaction{}, last: map[int64]int64{},
			}
			w.leader.config.SegmentBytes = 500 + rng.Int64N(3000)
			w.leader.restart()
			for range 8 {
				w.round()
			}
			if err := errors.Join(modelOf(w.leader).sound(w.leader), w.leader.checkpoint().tidy()); err != nil {
				t.Error(err)
			}
		})
	}
	return seen
}

func TestCompactionKeepsTheLastValueOfEachKey(t *testing.T) {
	long.OneThread(t)
	if seen := histories(t, mix{}, long.Or[uint64](4, 20)); seen.cuts < 50 || seen.tombstones == 0 {
		t.Errorf("too little has happened: %+v", seen)
	}
}

func TestClientsSeeCommittedRecordsOnly(t *testing.T) {
	long.OneThread(t)
	if seen := histories(t, mix{transactions: true}, long.Or[uint64](4, 20)); seen.markers < 10 {
		t.Errorf("too little has happened: %+v", seen)
	}
}

func TestAPassGoesOnAfterDeletions(t *testing.T) {
	long.OneThread(t)
	if seen := histories(t, mix{transactions: true, deletions: true}, long.Or[uint64](4, 20)); seen.deletions < 10 {
		t.Errorf("too little has happened: %+v", seen)
	}
}
