package segment

import (
	"bytes"
	"errors"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/extent"
	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

func TestBatchesThatDoNotContinueTheLogAreRefused(t *testing.T) {
	h := history(4, 1)
	r := newReplica(tiny, 0).append(h[0])
	for i, b := range [][]byte{h[0], h[2], slices.Concat(h[1], h[3]), slices.Concat(h[1], h[2][:70]), {1}} {
		if r.Append(b, extent.Place{}, false) == nil || r.AppendFetched(b, 0) == nil {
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

func TestAnExtentIsWrittenOnceAndNeverChanged(t *testing.T) {
	h := history(5, 1)
	for name, c := range map[string]struct {
		committed, segments int
		ended, noLinks      bool
	}{
		"taken over": {3, 1, true, false}, "still written": {3, 2, false, false}, "with a tail": {2, 2, true, false}, "no links": {3, 1, false, true},
	} {
		r := newReplica(tiny, 0)
		if c.noLinks {
			r.disk.Inject(vfs.Fault{Ops: vfs.OpLink, Err: syscall.EXDEV})
		}
		content := slices.Concat(h[:c.committed], h[:3-c.committed]) // the tail is never committed
		x := r.extent(content, c.committed)
		if once := r.disk.Stats().BytesWritten == uint64(x.Size()); once == c.noLinks {
			t.Errorf("%s: written once: %v", name, once)
		}
		if c.ended {
			check(x.End())
		}
		r.append(h[c.committed:]...).checkpoint()
		if len(r.segs) != c.segments || !bytes.HasPrefix(r.disk.get(x.Name()), slices.Concat(content...)) {
			t.Errorf("%s: %d segments, or the extent has changed", name, len(r.segs))
		}
		after := r.afterPowerCut()
		check(errors.Join(newModel(0, h).sound(after), after.tidy()))
		if !c.ended {
			check(x.End())
		}
		r.pool.Release([]*extent.File{x})
		check(r.checkpoint().tidy())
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
