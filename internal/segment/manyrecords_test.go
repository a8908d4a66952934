package segment

import (
	"runtime"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/long"
	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/segment/compact"
	"github.com/chronik-go/chronik/internal/vfs"
)

// Compaction takes the memory of a batch a few times, and less than a byte for each of its records:
// a batch of 1 MiB may have 20 million.
func TestABatchOfManyRecordsIsCompactedInLittleMemory(t *testing.T) {
	long.OneThread(t)
	long.TestOrRace(t)
	const records = 1_000_000
	o := opener{t: t, fs: vfs.NewMem(1), dir: "/data/t-0", cfg: small, start: 0}
	l, m := compacted(t, o, "a")
	defer closeLog(t, l)
	b := record.NewBuilder()
	b.BaseOffset, b.LeaderEpoch, b.Codec = 1, 1, record.Gzip
	for i := range records {
		b.Add(t0, []byte{byte(i % 3)}, nil)
	}
	batch, err := b.Build()
	if err != nil {
		t.Fatal(err)
	}
	if err := l.Append(batch); err != nil {
		t.Fatal(err)
	}
	sealActive(t, l)
	opts := m.options(time.Now(), compact.NewOffsetMap(1<<16))
	opts.MaxInflated = 64 << 20
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	done := clean(t, l, opts)
	runtime.ReadMemStats(&after)
	if done.Records != records-3 || done.Opaque != 0 {
		t.Errorf("%+v", done)
	}
	if took := int(after.TotalAlloc - before.TotalAlloc); took > 4*len(batch)+records {
		t.Errorf("%d bytes of memory for a batch of %d bytes with %d records", took, len(batch), records)
	}
}
