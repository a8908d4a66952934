package segment

import (
	"bytes"
	"errors"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/storage/extent"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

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

// The write-ahead log may still need the bytes behind the segment's end.
func TestNoSegmentWritesToAnExtentThatHasNotEnded(t *testing.T) {
	h, other := history(4, 1), history(4, 9)
	for name, work := range map[string]func(*replica, extent.Location) [][]byte{
		"catch-up": func(r *replica, _ extent.Location) [][]byte { check(r.AppendFetched(other[2], 0)); return other[2:3] },
		"gap": func(r *replica, _ extent.Location) [][]byte {
			r.AllowHoles(6, 0)
			check(errors.Join(r.AppendFetched(nil, 6), r.AppendFetched(other[3], 0)))
			return other[3:]
		},
		"roll": func(r *replica, next extent.Location) [][]byte {
			check(r.roll().Append(h[2], next, false))
			return h[2:3]
		},
		"repair": func(r *replica, next extent.Location) [][]byte {
			check(errors.Join(complete(must(r.Repair(0))), r.Append(h[2], next, false)))
			return h[2:3]
		},
	} {
		r := newReplica(tiny, 0)
		x := r.extent(h, 2)
		m := newModel(0, slices.Concat(h[:2], work(r, extent.Location{File: x, Off: r.Size()})))
		if err := m.sound(r.checkpoint().afterPowerCut()); err != nil || !bytes.Equal(r.disk.get(x.Name()), slices.Concat(h...)) {
			t.Errorf("%s: the extent or the log has changed: %v", name, err)
		}
	}
}

// The write-ahead log would take the entries that it reads for a follower to be corrupt.
func TestAReleasedExtentIsNotCutWhileItIsRead(t *testing.T) {
	h, r := history(4, 1), newReplica(tiny, 0)
	x := r.extent(h, 2)
	check(x.End())
	x.BeginRead()
	r.pool.Release([]*extent.File{x})
	if r.append(h[2]).checkpoint(); !bytes.Equal(r.disk.get(x.Name()), slices.Concat(h...)) {
		t.Error("the extent has changed")
	}
	x.EndRead()
	check(errors.Join(r.checkpoint().tidy(), newModel(0, h[:3]).sound(r)))
}

// The extent is written over another partition's batches with the same offsets, and a new leader
// replaces its last ones. Kafka's tools would read both.
func TestNothingStaysBehindTheCommittedBatchesOfAnExtent(t *testing.T) {
	long.OneThread(t)
	h, other := history(6, 1), history(30, 2)
	for seed := range uint64(40) {
		r := newReplica(tiny, 0)
		r.disk.put(oldFile, slices.Concat(other...))
		x := r.extent(slices.Concat(h[:3], other[3:5]), 3)
		if r.checkpoint(); !x.OverOld() {
			t.Fatal("the old file is not reused")
		}
		check(errors.Join(x.End(), x.Cut(r.Size())))
		if seed%2 == 0 {
			r.restart()
		}
		r.extent(h[3:], 2)
		r = open(r.checkpoint().disk.CrashClone(seed), r.saved)
		if err := errors.Join(newModel(0, h[:5]).sound(r), r.tidy()); err != nil {
			t.Errorf("seed %d: %v", seed, err)
		}
	}
}

func TestAnExtentEndsWhereASegmentWould(t *testing.T) {
	cfg := Config{SegmentBytes: 1000, SegmentAge: time.Minute}
	began := time.UnixMilli(t0)
	filling := BeginFilling(TimesOf(must(stamped(t0).Build())), began)

	next := must(stamped(t0 + 60_000).Build())
	late := must(stamped(t0 + 60_001).Build())
	untimed := must(stamped(-1).Build())

	for _, c := range []struct {
		name    string
		batches []byte
		size    int64
		after   time.Duration
		want    bool
	}{
		{"at both limits", next, 1000, 0, true},
		{"beyond segment.bytes", next, 1001, 0, false},
		{"beyond segment.ms", late, 100, 0, false},
		{"the last batch is late", slices.Concat(next, late), 100, 0, false},
		{"the first batch is late", slices.Concat(late, next), 100, 0, false},
		{"timestamps count, and not the clock", next, 100, time.Hour, true},
		{"a batch without a timestamp in time", slices.Concat(next, untimed), 100, time.Minute, true},
		{"a batch without a timestamp too late", slices.Concat(next, untimed), 100, time.Hour, false},
		{"a part of a header", next[:9], 100, 0, false},
		{"a part of a batch", slices.Concat(next, next[:len(next)-1]), 100, 0, false},
	} {
		if got := filling.Takes(TimesOf(c.batches), c.size, cfg, began.Add(c.after)); got != c.want {
			t.Errorf("%s: takes them: %v, want %v", c.name, got, c.want)
		}
	}

	if !filling.Takes(TimesOf(late), 100, Config{}, began) {
		t.Error("the default limits do not apply")
	}
}
