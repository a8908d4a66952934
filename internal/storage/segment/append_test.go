package segment

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/storage/extent"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

func TestBatchesThatDoNotContinueTheLogAreRefused(t *testing.T) {
	h := history(4, 1)
	r := newReplica(tiny, 0).append(h[0])
	for i, b := range [][]byte{h[0], h[2], slices.Concat(h[1], h[3]), slices.Concat(h[1], h[2][:70]), {1}} {
		if r.Append(b, extent.Location{}, false) == nil || r.AppendFetched(b, 0) == nil {
			t.Errorf("case %d is accepted", i)
		}
	}
	var refused *SequenceError
	if err := r.AppendFetched(h[1], 5); !errors.As(err, &refused) {
		t.Errorf("a gap without AllowHoles: %v", err)
	}
	check(newModel(0, h[:1]).sound(r))
}

func TestACopyMayBeginAndEndAtEveryOffset(t *testing.T) {
	h := history(27, 1)
	source := newReplica(tiny, 0).append(h...)
	check(finish(source.pass(all)))
	m := modelOf(source)
	for start := range m.end {
		r := newReplica(tiny, start)
		for _, b := range h {
			check(catchUp(r, source, endOf(b)))
		}
		want := newModel(start, slices.DeleteFunc(slices.Clone(m.batches), func(b []byte) bool { return endOf(b) <= start }))
		if err := want.sound(r.checkpoint().afterPowerCut()); err != nil {
			t.Fatalf("from %d: %v", start, err)
		}
	}
}

func TestASegmentWithoutTimestampsAgesByTheClock(t *testing.T) {
	r := newReplica(tiny, 0).append(must(record.NewBuilder().Add(-1, nil, nil).Build())).checkpoint().restart()
	cfg := Config{SegmentAge: time.Minute, RetentionAge: time.Minute, RetentionBytes: -1}
	r.SetConfig(cfg)
	for _, after := range []time.Duration{time.Second, time.Hour} {
		now, old := time.UnixMilli(t0).Add(after), after > time.Minute
		if r.CloseOld(now) != old || (r.RetentionStart(now, cfg) == 1) != old || (r.Cleanable(all, now, time.Minute).Oldest == t0) != old {
			t.Errorf("after %v the segment must be old: %v", after, old)
		}
	}
}

// Apache Kafka 4.3.1 has written the file: 300 batches of franz-go, with the codecs in turn and
// timestamps out of order.
func TestAppendingKafkasBatchesMakesKafkasFiles(t *testing.T) {
	long.OneThread(t)
	const name = "/00000000000000000000.log"
	want, r := must(os.ReadFile("testdata/kafka-4.3.1"+name)), newReplica(tiny, 0)
	r.SetConfig(Config{})
	for _, b := range batchesOf(want) {
		r.append(b)
	}
	if r = r.checkpoint().afterPowerCut(); !bytes.Equal(r.disk.get(dir+name), want) || r.State().End != 759 {
		t.Fatalf("other bytes: %+v", r.State())
	}
	check(modelOf(r).sound(r))
}

func TestOneAppendMaySpanSegments(t *testing.T) {
	h := history(30, 1)
	one, many := inMemory(small).append(slices.Concat(h...)), inMemory(small).append(h...)
	if !slices.Equal(one.paths(), many.paths()) || len(one.paths()) < 5 || one.Size() != int64(len(slices.Concat(h...))) {
		t.Errorf("%d bytes in %v, want %v", one.Size(), one.paths(), many.paths())
	}
	check(newModel(0, h).sound(one))
}

func TestASegmentEndsByTheTimestampsOfItsBatches(t *testing.T) {
	r := inMemory(Config{SegmentAge: time.Minute})
	for _, c := range []struct{ ms, base int64 }{{0, 0}, {60_000, 0}, {60_001, 2}, {-90_000, 2}, {130_000, 4}} {
		if st := r.add(stamped(t0 + c.ms)).checkpoint().restart().State(); st.ClosedEnd != c.base {
			t.Fatalf("%+v: %+v", c, st)
		}
	}
	if r.clock.Advance(time.Hour); r.add(stamped(-1)).State().ClosedEnd != 5 {
		t.Error("without a timestamp the clock must count")
	}
}

func TestJitterSpreadsTheEndsOfSegments(t *testing.T) {
	for jitter, shortest := range map[time.Duration]int64{10 * time.Minute: 50, 10 * time.Hour: 1} {
		r := inMemory(Config{SegmentAge: time.Hour, SegmentJitter: jitter})
		r.env.NewID = rand.NewPCG(1, 2).Uint64
		for minute := range int64(1200) {
			r.add(stamped(t0 + minute*60_000))
		}
		var minutes []int64
		for _, s := range r.segs[:len(r.segs)-1] {
			minutes = append(minutes, s.row.End.Offset-s.row.Base)
		}
		slices.Sort(minutes)
		if minutes = slices.Compact(minutes); len(minutes) < 6 || minutes[0] < shortest || slices.Max(minutes) > 60 {
			t.Errorf("with %v the segments last %v minutes", jitter, minutes)
		}
	}
}

// It would never be compacted otherwise.
func TestATimestampInTheFutureDoesNotKeepASegmentActive(t *testing.T) {
	r := inMemory(Config{SegmentAge: 10 * time.Minute}).add(stamped(t0 + 50*60_000)).add(stamped(t0))
	if r.CloseOld(at(9*time.Minute)) || !r.CloseOld(at(11*time.Minute)) {
		t.Error("the segment must end after ten minutes")
	}
}
