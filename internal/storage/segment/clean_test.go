package segment

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment/compact"
	"github.com/chronik-go/chronik/internal/storage/segment/manifest"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// pairs gives each segment two batches of replica.write.
var pairs = Config{SegmentBytes: 200}

// rules are those of a pass at the time d after t0. Tombstones stay for a minute.
func rules(d time.Duration) compact.Options {
	return compact.Options{Limit: all, Now: at(d), DeleteRetention: time.Minute, KeepTombstones: all, Map: compact.NewOffsetMap(4 << 20), MaxInflated: 1 << 20}
}

// compact runs a pass, and makes it durable.
func (r *replica) compact(o compact.Options) compact.Progress {
	p := r.Clean(o)
	check(finish(p))
	r.checkpoint()
	return p.Progress()
}

func TestTombstonesStayUntilTheirHorizon(t *testing.T) {
	r := inMemory(small).write("a b -a c").roll()
	r.compact(rules(0))
	r.wantOffsets(t, 1, 2, 3)
	want := manifest.Cleaning{Holes: 4, Clean: 4, DeleteAt: t0 + 60_000}
	if horizon, set := header(r.fetch(2)).DeleteHorizon(); !set || horizon != want.DeleteAt {
		t.Errorf("the horizon is %d, %v", horizon, set)
	}
	held := rules(time.Hour)
	held.KeepTombstones = 2 // another replica has not compacted so far
	for _, o := range []compact.Options{rules(59 * time.Second), held} {
		r.compact(o)
		if r.restart().wantOffsets(t, 1, 2, 3); r.State().Cleaning != want {
			t.Errorf("%+v, want %+v", r.State(), want)
		}
	}
	r.compact(rules(time.Minute))
	if r.wantOffsets(t, 1, 3); r.State().DeleteAt != -1 {
		t.Errorf("%+v", r.State())
	}
}

// A higher min.compaction.lag.ms, or a clock that was set back, keeps a pass away from clean
// segments. Their tombstones must go later, also if nothing more is written.
func TestTombstonesGoAfterTheyWereTooYoungForAPass(t *testing.T) {
	r := inMemory(small).write("a -a b").roll()
	r.compact(rules(0))
	for _, o := range []compact.Options{rules(time.Hour), rules(3 * time.Hour)} {
		o.MinLag = 2 * time.Hour
		if due := r.Cleanable(all, o.Now, o.MinLag).DeleteAt; due >= 0 && o.Now.UnixMilli() >= due {
			r.compact(o)
		}
	}
	r.wantOffsets(t, 2)
}

// A marker stays while its transaction has batches, and then until its horizon. An aborted
// transaction is listed as long as its marker stays.
func TestMarkersStayUntilTheirHorizon(t *testing.T) {
	r := inMemory(Config{}).begin(1, "a b").begin(2, "b c").end(2, 2, false).end(1, 0, true)
	r.begin(3, "b").end(3, 6, true).begin(4, "d").end(4, 8, true).roll()
	pass := func(d time.Duration, keep, deleteAt int64, left ...int64) {
		t.Helper()
		o := rules(d)
		o.KeepTombstones = keep
		r.compact(o)
		r.wantOffsets(t, left...)
		if list := must(r.Aborted(0, 10)); r.State().DeleteAt != deleteAt || (len(list) == 1) != slices.Contains(left, 4) {
			t.Errorf("%+v, aborted: %v", r.State(), list)
		}
	}
	pass(0, all, t0+60_000, 0, 4, 5, 6, 7, 8, 9)
	pass(59*time.Second, all, t0+60_000, 0, 4, 5, 6, 7, 8, 9)
	pass(time.Hour, 4, t0+60_000, 0, 4, 5, 6, 7, 8, 9)
	pass(time.Hour, all, -1, 0, 5, 6, 7, 8, 9)
	r.begin(5, "a").end(5, 10, true).roll()
	pass(2*time.Hour, all, t0+121*60_000, 5, 6, 7, 8, 9, 10, 11)
	pass(3*time.Hour, all, -1, 6, 7, 8, 9, 10, 11)
}

// A pass leaves out the active segment, and those that end above the limit or are too young.
func TestCleaningStopsWhereItMust(t *testing.T) {
	r := inMemory(pairs).write(strings.Repeat("a ", 12))
	for limit := range int64(14) {
		if able := r.Cleanable(limit, at(0), 0); able.To != min(limit&^1, 10) {
			t.Errorf("below %d: %+v", limit, able)
		}
	}
	if able := r.Cleanable(all, at(100*time.Millisecond), 50*time.Millisecond); able.To != 6 {
		t.Errorf("with a lag: %+v", able)
	}
	check(finish(r.pass(9)))
	r.wantOffsets(t, 7, 8, 9, 10, 11)
	if able := r.Cleanable(all, at(time.Hour), 0); able.From != 8 || able.Ratio() != 2.0/3 || able.Oldest != t0+80 {
		t.Errorf("after a pass: %+v", able)
	}
}

// They are as old as their append. A pass that writes them again does not make them younger.
func TestRecordsWithoutTimestampsWaitForTheMinLag(t *testing.T) {
	r := inMemory(small).add(stamped(-1)).add(stamped(-1)).roll().add(stamped(t0))
	pass := func(later time.Duration, left ...int64) {
		t.Helper()
		r.clock.Advance(later)
		o := rules(0)
		o.Now, o.MinLag = r.clock.Now(), time.Hour
		r.compact(o)
		r.wantOffsets(t, left...)
	}
	pass(0, 0, 1, 2)
	pass(2*time.Hour, 1, 2)
	r.roll()
	pass(0, 2)
}

func TestMergedSegmentsShrinkTheLog(t *testing.T) {
	r := inMemory(small)
	for i := range 300 {
		r.write(fmt.Sprint(i % 40))
	}
	segments, size := len(r.roll().segs), r.Size()
	p := r.compact(rules(0))
	if len(r.segs) > 8 || p.Segments != segments || p.Records != 260 || p.Before != size || p.After != r.Size() {
		t.Fatalf("%d of %d segments are left: %+v", len(r.segs), segments, p)
	}
	for i := 0; p.Written > 0 || p.Swaps > 0; i++ { // the next pass may merge segments that have shrunk
		if p = r.compact(rules(0)); i == 4 {
			t.Fatalf("a clean log is written again and again: %+v", p)
		}
	}
	for _, s := range r.segs {
		if s.row.End.Pos > small.SegmentBytes {
			t.Errorf("a segment has %d bytes", s.row.End.Pos)
		}
	}
	check(r.tidy())
}

// The last batch stays without records, so that no reader waits for an offset before the end.
func TestRecordsWithoutAKeyGo(t *testing.T) {
	r := inMemory(small).write("a")
	for range 3 {
		r.add(record.NewBuilder().Add(t0, nil, []byte("v")))
	}
	r.roll().compact(rules(0))
	r.wantOffsets(t, 0)
	if h := header(r.fetch(1)); h.LastOffset() != 3 || h.Count != 0 {
		t.Errorf("%+v", h)
	}
}

// A pass holds the keys of a small batch back until its end, and reads a large batch twice. Either
// way each key of an intact batch replaces older records, and no key of a malformed one does.
func TestKeysOfSmallAndLargeBatches(t *testing.T) {
	long.OneThread(t)
	for _, n := range []int64{2, 4095, 4096, 4097, 10_000} {
		b := distinct(n)
		for want, second := range map[int64][]byte{n: b, 0: malformed(b)} {
			if p := inMemory(small).place(b).place(second).write("a").roll().compact(rules(0)); p.Records != want {
				t.Errorf("%d of %d records were removed, want %d", p.Records, n, want)
			}
		}
	}
}

// distinct returns a batch with n keys.
func distinct(n int64) []byte {
	b := record.NewBuilder()
	for key := range n {
		b.Add(t0, fmt.Append(nil, key), []byte("v"))
	}
	return must(b.Build())
}

// A pass may take less than a byte for each record, because a batch of 1 MiB may have millions.
func TestABatchOfManyRecordsIsCompactedInLittleMemory(t *testing.T) {
	long.OneThread(t)
	long.Test(t)
	const records = 1_000_000
	b := build(record.Gzip, keyed(t0, strings.Repeat("-a -b ", records/2)))
	r, o := inMemory(small).write("c").place(b).roll().checkpoint(), rules(0)
	o.MaxInflated = 64 << 20
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	p := r.compact(o)
	runtime.ReadMemStats(&after)
	if took := int(after.TotalAlloc - before.TotalAlloc); took > 4*len(b)+records || p.Records != records-2 {
		t.Errorf("%d bytes of memory for a batch of %d: %+v", took, len(b), p)
	}
}

// With cleanup.policy=compact,delete retention deletes the oldest segment again and again. If that
// ended the pass, the log would never be compacted.
func TestAPassOutrunsRetention(t *testing.T) {
	for _, every := range []int{5, 7, 9, 12} {
		r := inMemory(pairs).write(strings.Repeat("a b ", 40)).roll()
		for p, steps := r.Clean(rules(0)), 1; !must(p.Step(1)); steps++ {
			if steps%every == 0 {
				r.SetStart(r.State().Start + 2)
				r.checkpoint()
			}
		}
		if st := r.State(); st.Clean != 80 || st.Start > 60 {
			t.Errorf("a deletion every %d steps: %+v", every, st)
		}
		r.wantOffsets(t, 78, 79)
		check(r.checkpoint().tidy())
	}
}

func TestTheCompactedFileOfAnEmptiedLogIsRemoved(t *testing.T) {
	r := inMemory(pairs).write("a b a b a b").roll()
	r.disk.SetHook(func(op vfs.Op, _ string, _ time.Duration) {
		if op == vfs.OpSync {
			r.SetStart(all)
		}
	})
	if r.compact(rules(0)); len(r.paths()) > 0 || r.State().End != 6 {
		t.Errorf("%v are left: %+v", r.paths(), r.State())
	}
}

// If the record counted as clean, it would outlive its tombstone.
func TestARecordThatARepairBringsBackDuringAPassIsDirty(t *testing.T) {
	const keys = "a b -a c d e"
	peer, r := inMemory(pairs).write(keys), inMemory(pairs).write(keys).roll()
	r.compact(rules(0))
	p := r.Clean(rules(time.Hour))
	flip(r.paths()[0], 30).do(r.disk)
	check(r.heal(peer))
	if err := finish(p); !errors.Is(err, ErrReplaced) {
		t.Error(err)
	}
	r.wantOffsets(t, 0, 1, 2, 3, 4, 5)
	r.compact(rules(time.Hour))
	r.wantOffsets(t, 1, 3, 4, 5)
}
