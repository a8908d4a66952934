package segment

import (
	"bytes"
	"syscall"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

// A segment leaves its extent, and an unreadable page becomes damage in the copy. A fetch must not
// send that page because the original was checked.
func TestTheCopyOfAnExtentIsNotSentUnchecked(t *testing.T) {
	for _, when := range []string{"after a slow read", "after the rename"} {
		t.Run(when, func(t *testing.T) {
			d := newFilled(t, 0, 100)
			defer closeLog(t, d.l)
			g, all := &gapped{t: t, disk: d.disk, Log: d.l}, bytes.Join(d.batches, nil)
			d.commit(99)
			fetch := func() {
				var span Span
				defer span.Release()
				b, _, err := g.ReadOrSpan(0, 198, 1<<20, false, nil, &span)
				if span.File != nil {
					b = make([]byte, span.Size)
					_, err = span.File.ReadAt(b, span.Off)
				}
				if damageOf(err) == nil && (err != nil || !bytes.HasPrefix(all, b)) {
					t.Errorf("a fetch gets %d bytes that begin with %.16x: %v", len(b), b, err)
				}
			}
			catchUp := func() {
				d.disk.Inject(vfs.Fault{Ops: vfs.OpRead, Count: 2, Err: syscall.EIO}) // the chunk, and its first page
				g.must(g.AppendDoubtful(batchAt(t, 198, 2, 1, 100, record.None)))
			}
			before := func(want vfs.Op, f func()) {
				d.disk.SetHook(func(op vfs.Op, _ string, _ time.Duration) {
					if op == want {
						d.disk.SetHook(nil)
						f()
					}
				})
			}
			if when == "after a slow read" {
				before(vfs.OpRead, catchUp)
				_, _, err := g.ReadNext(0, 198, 1<<20, false, nil)
				g.must(err)
			} else {
				before(vfs.OpSyncDir, func() { evictAll(g.files); fetch() })
				catchUp()
			}
			fetch()
		})
	}
}
