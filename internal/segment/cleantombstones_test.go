package segment

import (
	"encoding/binary"
	"hash/crc32"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/segment/compact"
	"github.com/chronik-go/chronik/internal/vfs"
)

// A node with little memory can't open a batch that a larger leader has accepted. Consumers can, so
// the later tombstones must stay with the batch.
func TestTombstonesStayBehindABatchThatIsTooLarge(t *testing.T) {
	o := opener{t: t, fs: vfs.NewMem(1), dir: "/data/t-0", cfg: small, start: 0}
	l, m := compacted(t, o, "-early")
	defer closeLog(t, l)
	large, tombstone := record.NewBuilder(), record.NewBuilder()
	large.Codec = record.Zstd
	large.Add(t0, []byte("gone"), make([]byte, 1<<20))
	tombstone.Add(t0, []byte("gone"), nil)
	for _, builder := range []*record.Builder{large, tombstone} {
		builder.BaseOffset, builder.LeaderEpoch = l.EndOffset(), 1
		b, err := builder.Build()
		if err == nil {
			err = l.Append(b)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	sealActive(t, l)
	for hours := range time.Duration(2) {
		opts := m.options(time.UnixMilli(t0).Add(hours*time.Hour), compact.NewOffsetMap(1<<16))
		opts.MaxInflated = 64 << 10
		clean(t, l, opts)
	}
	wantOffsets(t, l, 1, 2)
	if p := l.CleanPoint(); p.DeleteAt != -1 {
		t.Errorf("%+v: the tombstone would cause one useless pass after another", p)
	}
}

// A higher min.compaction.lag.ms, or a clock that was set back, keeps a pass away from compacted
// segments. Their tombstones must still go later, also if nothing more is written.
func TestTombstonesGoAfterTheyWereTooYoungForAPass(t *testing.T) {
	o := opener{t: t, fs: vfs.NewMem(1), dir: "/data/t-0", cfg: small, start: 0}
	l, m := compacted(t, o, "a", "-a", "b")
	defer closeLog(t, l)
	keys, begin := compact.NewOffsetMap(1<<16), time.UnixMilli(t0)
	clean(t, l, m.options(begin, keys))
	for _, now := range []time.Time{begin.Add(time.Hour), begin.Add(3 * time.Hour)} {
		opts := m.options(now, keys)
		opts.MinLag = 2 * time.Hour
		able, err := l.Cleanable(math.MaxInt64, now, opts.MinLag)
		if err != nil {
			t.Fatal(err)
		}
		if able.DeleteAt >= 0 && now.UnixMilli() >= able.DeleteAt {
			clean(t, l, opts)
		}
	}
	if slices.Contains(offsets(t, l), 1) {
		t.Errorf("the tombstone stays, and no pass is due: %+v", l.CleanPoint())
	}
}

// deletedAroundUnreadable returns a log with a record, a batch that deletes it and writes another
// key, and the tombstone of that key. The batch is large, or lacks its last record.
func deletedAroundUnreadable(t *testing.T, malformed bool) (opener, *Log, *compactModel) {
	o := opener{t: t, fs: vfs.NewMem(1), dir: "/data/t-0", cfg: small, start: 0}
	l, m := compacted(t, o, "early")
	unreadable, tombstone := record.NewBuilder(), record.NewBuilder()
	unreadable.Codec = record.Zstd
	unreadable.Add(t0, []byte("early"), nil).Add(t0, []byte("gone"), make([]byte, 128<<10))
	tombstone.Add(t0, []byte("gone"), nil)
	for _, builder := range []*record.Builder{unreadable, tombstone} {
		builder.BaseOffset, builder.LeaderEpoch = l.EndOffset(), 1
		b, err := builder.Build()
		if err != nil {
			t.Fatal(err)
		}
		if malformed && builder == unreadable {
			b[26]++                     // the last offset delta
			b[record.BatchOverhead-1]++ // the count of records
			binary.BigEndian.PutUint32(b[17:], crc32.Checksum(b[21:], crc32.MakeTable(crc32.Castagnoli)))
		}
		if err := l.Append(b); err != nil {
			t.Fatal(err)
		}
	}
	sealActive(t, l)
	return o, l, m
}

func TestDeletedRecordsGoWhenANodeGetsMoreMemory(t *testing.T) {
	o, l, m := deletedAroundUnreadable(t, false)
	keys, begin := compact.NewOffsetMap(1<<16), time.UnixMilli(t0)
	opts := m.options(begin, keys)
	opts.MaxInflated = 64 << 10
	clean(t, l, opts)
	if p := l.CleanPoint(); p.Clean > 1 {
		t.Errorf("%+v: the other replicas would remove the tombstones", p)
	}
	if able, err := l.Cleanable(math.MaxInt64, begin, 0); err != nil || able.Dirty > 0 {
		t.Errorf("%+v, %v: the batch would cause one useless pass after another", able, err)
	}
	closeLog(t, l)
	l = o.open()
	defer closeLog(t, l)
	for hours := range time.Duration(2) {
		clean(t, l, m.options(begin.Add((1+hours)*time.Hour), keys))
	}
	wantOffsets(t, l)
}

// Consumers get the records before the malformed one.
func TestTombstonesStayBehindAMalformedBatch(t *testing.T) {
	_, l, m := deletedAroundUnreadable(t, true)
	defer closeLog(t, l)
	for hours := range time.Duration(2) {
		p := clean(t, l, m.options(time.UnixMilli(t0).Add(hours*time.Hour), compact.NewOffsetMap(1<<16)))
		if p.Opaque != 1 || p.Tombstones != 0 {
			t.Errorf("%+v: want one unreadable batch, and no tombstone removed", p)
		}
	}
}

// A consumer can read the deleted record until a pass can read its batch. The time of the tombstone
// must not begin before that pass.
func TestTombstonesBehindAnUnreadableBatchGetTheirFullTime(t *testing.T) {
	o, l, m := deletedAroundUnreadable(t, false)
	keys, begin := compact.NewOffsetMap(1<<16), time.UnixMilli(t0)
	opts := m.options(begin, keys)
	opts.MaxInflated = 64 << 10
	clean(t, l, opts)
	closeLog(t, l)
	l = o.open()
	defer closeLog(t, l)
	wantOffsets(t, l, 0, 1, 2, 3)
	for seconds := range time.Duration(2) {
		opts := m.options(begin.Add(time.Hour+seconds*time.Second), keys)
		opts.KeepTombstones = l.CleanPoint().Clean
		clean(t, l, opts)
	}
	wantOffsets(t, l, 1, 3)
}

func TestPassesWithAFullMapGetPastAnUnreadableBatch(t *testing.T) {
	o, l, m := deletedAroundUnreadable(t, true)
	const distinct = 100
	for range 2 {
		builder := record.NewBuilder()
		builder.BaseOffset, builder.LeaderEpoch = l.EndOffset(), 1
		for key := range byte(distinct) {
			builder.Add(t0, []byte{key}, []byte("v"))
		}
		b, err := builder.Build()
		if err == nil {
			err = l.Append(b)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	sealActive(t, l)
	for _, want := range []int64{distinct, 0} { // after a restart the passes begin again
		var to, removed, passes int64
		for ; to < l.EndOffset(); passes++ {
			p := clean(t, l, m.options(time.UnixMilli(t0), compact.NewOffsetMap(1<<10)))
			if p.To <= to {
				t.Fatalf("%+v: the pass before came to %d", p, to)
			}
			to, removed = p.To, removed+p.Records
		}
		if removed != want || passes < 2 {
			t.Errorf("%d passes removed %d records, want several passes and %d", passes, removed, want)
		}
		closeLog(t, l)
		l = o.open()
	}
	closeLog(t, l)
}

// A batch that can be read may be too large to be written again. A later pass has other keys, and
// finds nothing to remove from it. The tombstone must stay as long as that batch does.
func TestTombstonesStayBehindABatchThatCannotBeRewritten(t *testing.T) {
	o := opener{t: t, fs: vfs.NewMem(1), dir: "/data/t-0", cfg: small, start: 0}
	l, m := compacted(t, o, "early")
	defer closeLog(t, l)
	now := time.UnixMilli(t0)
	passes := func() {
		for range 3 {
			now = now.Add(time.Hour)
			opts := m.options(now, compact.NewOffsetMap(1<<16))
			opts.MaxInflated, opts.KeepTombstones = 64<<10, l.CleanPoint().Clean
			clean(t, l, opts)
		}
	}
	for _, key := range []string{"a", "b"} {
		addSealed(t, l, record.NewBuilder().Add(t0, []byte(key), []byte("old")).Add(t0, []byte("large"+key), make([]byte, 128<<10)))
	}
	addSealed(t, l, record.NewBuilder().Add(t0, []byte("a"), nil).Add(t0, []byte("b"), nil))
	passes()
	wantOffsets(t, l, 0, 1, 2, 3, 4, 5, 6)
	for _, step := range []struct {
		start int64
		left  []int64
	}{{3, []int64{3, 4, 5, 6}}, {5, nil}} {
		l.SetStartOffset(step.start)
		if err := l.RemoveBelow(step.start); err != nil {
			t.Fatal(err)
		}
		passes()
		wantOffsets(t, l, step.left...)
	}
}

// Newer records may replace most or all of a batch that could not be rewritten. It then holds back
// no tombstone any more, even if the pass that has made it smaller ends early.
func TestTombstonesGoOnceABatchCanBeRewritten(t *testing.T) {
	for _, tc := range []struct {
		name  string
		keys  []string // that are written again
		abort bool
		left  []int64
	}{
		{"smaller", []string{"large"}, false, []int64{2, 5}},
		{"smaller, and the pass ends early", []string{"large"}, true, []int64{2, 5}},
		{"removed", []string{"a", "b", "large"}, false, []int64{5, 6, 7}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			o := opener{t: t, fs: vfs.NewMem(1), dir: "/data/t-0", cfg: small, start: 0}
			l, m := compacted(t, o, "a")
			defer closeLog(t, l)
			now := time.UnixMilli(t0)
			options := func() compact.Options {
				now = now.Add(time.Hour)
				opts := m.options(now, compact.NewOffsetMap(1<<16))
				opts.MaxInflated, opts.KeepTombstones = 64<<10, l.CleanPoint().Clean
				return opts
			}
			batch := record.NewBuilder().Add(t0, []byte("a"), []byte("old")).Add(t0, []byte("b"), []byte("old"))
			addSealed(t, l, batch.Add(t0, []byte("large"), make([]byte, 128<<10)))
			addSealed(t, l, record.NewBuilder().Add(t0, []byte("a"), nil))
			clean(t, l, options())
			wantOffsets(t, l, 1, 2, 3, 4)

			for _, key := range tc.keys {
				addSealed(t, l, record.NewBuilder().Add(t0, []byte(key), []byte("new")))
			}
			if tc.abort {
				pass, err := l.Clean(options())
				for err == nil && len(offsets(t, l)) == 5 {
					_, err = pass.Step(1)
				}
				if err != nil {
					t.Fatal(err)
				}
				pass.Abort()
			}
			for range 4 {
				clean(t, l, options())
			}
			wantOffsets(t, l, tc.left...)
			if p := l.CleanPoint(); p.Clean != l.EndOffset() {
				t.Fatalf("the other replicas keep their tombstones: %+v", p)
			}
		})
	}
}

// addSealed appends a batch, and ends its segment.
func addSealed(t *testing.T, l *Log, builder *record.Builder) {
	t.Helper()
	builder.BaseOffset, builder.LeaderEpoch = l.EndOffset(), 1
	b, err := builder.Build()
	if err == nil {
		err = l.Append(b)
	}
	if err != nil {
		t.Fatal(err)
	}
	sealActive(t, l)
}
