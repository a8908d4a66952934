package segment

import (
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
	seal(t, l)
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
