package segment

import (
	"fmt"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/segment/compact"
	"github.com/chronik-go/chronik/internal/vfs"
)

// A pass holds the keys of a small batch back until its end, and reads a large batch twice. Either
// way each key of a sound batch replaces older records, and no key of a malformed batch does.
func TestKeysOfSmallAndLargeBatches(t *testing.T) {
	for _, records := range []int{2, 4095, 4096, 4097, 10_000} {
		for _, malformed := range []bool{false, true} {
			t.Run(fmt.Sprint(records, malformed), func(t *testing.T) {
				o := opener{t: t, fs: vfs.NewMem(1), dir: "/data/t-0", cfg: small, start: 0}
				l, m := compacted(t, o)
				defer closeLog(t, l)
				for i, keys := range []int{records, records, 1} {
					builder := record.NewBuilder()
					builder.BaseOffset, builder.LeaderEpoch = l.EndOffset(), 1
					for key := range keys {
						builder.Add(t0, fmt.Append(nil, i/2, key), []byte("v"))
					}
					b, err := builder.Build()
					if err != nil {
						t.Fatal(err)
					}
					if malformed && i == 1 {
						b = rebody(b, record.None, int32(keys+1), b[record.BatchOverhead:])
					}
					if err := l.Append(b); err != nil {
						t.Fatal(err)
					}
				}
				sealActive(t, l)
				want := int64(records)
				if malformed {
					want = 0
				}
				if p := clean(t, l, m.options(time.UnixMilli(t0), compact.NewOffsetMap(4<<20))); p.Records != want {
					t.Errorf("%d records were removed, want %d", p.Records, want)
				}
			})
		}
	}
}
