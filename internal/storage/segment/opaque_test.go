package segment

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment/compact"
)

// unreadableBatches have the right CRC, but no records that can be read. Older releases have
// acknowledged such batches.
func unreadableBatches(ts int64) map[string][]byte {
	b := must(stamped(ts, ts, ts).Build())
	body := b[record.BatchOverhead:]
	zipped := build(record.Gzip, stamped(ts, ts, ts))[record.BatchOverhead:]
	// A frame of zstd with a window of 512 MiB, and one raw block (RFC 8878).
	wide := append([]byte{0x28, 0xb5, 0x2f, 0xfd, 0, 19 << 3, byte(len(body)<<3 | 1), byte(len(body) >> 5), 0}, body...)
	return map[string][]byte{
		"no gzip":       rebody(b, record.Gzip, 3, body),
		"no snappy":     rebody(b, record.Snappy, 3, body),
		"no lz4":        rebody(b, record.LZ4, 3, body),
		"no zstd":       rebody(b, record.Zstd, 3, body),
		"no records":    rebody(b, record.None, 3, zipped),
		"fewer records": rebody(b, record.Gzip, 7, zipped),
		"more records":  rebody(b, record.Gzip, 2, zipped),
		"cut short":     rebody(b, record.Gzip, 3, zipped[:len(zipped)/2]),
		"a huge window": rebody(b, record.Zstd, 3, wide),
	}
}

// The batch is served, kept and logged once. Lookups go by its header, because a client may be able
// to read it.
func TestABatchThatNobodyCanReadIsNoDamage(t *testing.T) {
	for name, b := range unreadableBatches(t0 + 500) {
		t.Run(name, func(t *testing.T) {
			r := inMemory(small)
			lines := r.logged()
			r.write("a b").place(claiming(b, -1)).write("b").add(keyed(t0+900, "c")).roll()
			for _, removed := range []int64{1, 0} {
				want := Found{2, t0 + 500, 1}
				if must(r.OffsetForTimestamp(t0+500, all)) != want || must(r.MaxTimestamp(endOf(b))) != want ||
					must(r.OffsetForTimestamp(t0+501, all)).Timestamp != t0+900 {
					t.Error("a lookup does not go by the header")
				}
				flagged := len(r.Damage()) > 0
				if p := r.compact(rules(0)); p.Opaque != 1 || p.Records != removed || p.To != r.State().End {
					t.Errorf("%+v", p)
				}
				if r.scrub(); flagged || len(r.Damage()) > 0 || !bytes.Equal(r.fetch(2), b) {
					t.Errorf("the batch has changed, or is damaged: %v", r.Damage())
				}
			}
			if strings.Count(lines.String(), "can't be read") != 1 {
				t.Errorf("want one warning:\n%s", lines)
			}
		})
	}
}

// tight returns the rules of an only replica that lacks the memory for a value of 128 KiB.
func (r *replica) tight(d time.Duration) compact.Options {
	o := rules(d)
	o.MaxInflated, o.KeepTombstones = 64<<10, r.State().DurableClean
	return o
}

// Consumers can open the batch, so the later tombstones must stay with it.
func TestTombstonesStayBehindAnUnreadableBatch(t *testing.T) {
	for _, b := range [][]byte{build(record.Zstd, keyed(t0, "+a")), malformed(must(keyed(t0, "a").Build()))} {
		r := inMemory(small).write("-early").place(b).write("-a").roll()
		for hours := range time.Duration(2) {
			o := r.tight(hours * time.Hour)
			o.KeepTombstones = all
			r.compact(o)
		}
		if !bytes.Equal(r.fetch(0), b) || header(r.fetch(endOf(b))).Count != 1 {
			t.Error("only the first tombstone must go")
		}
		if able := r.Cleanable(all, at(0), 0); able.DeleteAt != -1 || able.Dirty > 0 {
			t.Errorf("%+v would cause one useless pass after another", able)
		}
	}
}

// The time of the tombstones begins with the first pass that can read the batch.
func TestDeletedRecordsGoWhenANodeGetsMoreMemory(t *testing.T) {
	r := inMemory(small).write("a").place(build(record.Zstd, keyed(t0, "-a +b"))).write("-b").roll()
	if r.compact(r.tight(0)); r.State().Clean > 1 {
		t.Errorf("%+v: the other replicas would remove the tombstones", r.State())
	}
	r.restart().wantOffsets(t, 0, 1, 2, 3)
	r.compact(rules(time.Hour))
	r.compact(rules(time.Hour + time.Second))
	r.wantOffsets(t, 1, 3)
	r.compact(rules(2 * time.Hour))
	r.wantOffsets(t)
}

func TestPassesWithAFullMapGetPastAnUnreadableBatch(t *testing.T) {
	r, o := inMemory(small).write("a").place(malformed(distinct(2))).place(distinct(100)).place(distinct(100)).roll(), rules(0)
	o.Map = compact.NewOffsetMap(1 << 10)
	for _, want := range []int64{100, 0} { // after a restart the passes begin again
		var to, removed, passes int64
		for ; to < r.State().End; passes++ {
			p := r.compact(o)
			if p.To <= to {
				t.Fatalf("%+v: the pass before came to %d", p, to)
			}
			to, removed = p.To, removed+p.Records
		}
		if r.restart(); removed != want || passes < 2 {
			t.Errorf("%d passes removed %d records, want several and %d", passes, removed, want)
		}
	}
}

// A batch that can be read may be too large to be written again. A later pass has other keys, and
// finds nothing to remove from it.
func TestTombstonesStayBehindABatchThatCannotBeRewritten(t *testing.T) {
	r := inMemory(small).write("early").add(keyed(t0, "a +x")).add(keyed(t0, "b +y")).add(keyed(t0, "-a -b")).roll()
	var now time.Duration
	passes := func(start int64, left ...int64) {
		t.Helper()
		r.SetStart(start)
		for range 3 {
			now += time.Hour
			r.compact(r.tight(now))
		}
		r.wantOffsets(t, left...)
	}
	passes(0, 0, 1, 2, 3, 4, 5, 6)
	passes(3, 3, 4, 5, 6)
	passes(5)
}

// Newer records may replace most or all of such a batch. It holds nothing back then, even if the
// pass that has made it smaller ends early.
func TestTombstonesGoOnceABatchCanBeRewritten(t *testing.T) {
	for _, c := range []struct {
		newer string
		abort bool
		left  []int64
	}{{"x", false, []int64{2, 5}}, {"x", true, []int64{2, 5}}, {"a b x", false, []int64{5, 6, 7}}} {
		r := inMemory(small).write("a").add(keyed(t0, "a b +x")).write("-a").roll()
		r.compact(r.tight(0))
		r.wantOffsets(t, 1, 2, 3, 4)
		p := r.write(c.newer).roll().Clean(r.tight(0))
		for done := !c.abort; !done && len(r.offsets()) == 5; {
			done = must(p.Step(1))
		}
		p.Abort()
		for hours := range time.Duration(4) {
			r.compact(r.tight(hours * time.Hour))
		}
		if r.wantOffsets(t, c.left...); r.State().Clean != r.State().End {
			t.Errorf("%+v: the other replicas keep their tombstones", r.State())
		}
	}
}
