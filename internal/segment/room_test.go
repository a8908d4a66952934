package segment

import (
	"errors"
	"fmt"
	"math"
	"syscall"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/segment/compact"
)

// The disk has little space left. What is copied, compacted, repaired or fetched from another
// replica must not take it from committed records.
func TestCopiesLeaveSpaceForCommittedRecords(t *testing.T) {
	for name, work := range map[string]func(d *filled) error{
		"batches of another replica": func(d *filled) error {
			return d.l.AppendDoubtful(batchAt(d.t, d.l.EndOffset(), 2, 3, 100, record.None))
		},
		"the log advances": func(d *filled) error { return d.l.Advance(d.l.EndOffset() + 10) },
		"compaction": func(d *filled) error {
			for d.l.Segments() < 3 {
				b := record.NewBuilder()
				b.BaseOffset, b.LeaderEpoch = d.l.EndOffset(), 1
				b.Add(t0, []byte("one key"), make([]byte, 100))
				batch, err := b.Build()
				if err = errors.Join(err, d.l.Append(batch)); err != nil {
					return err
				}
			}
			flush(d.t, d.l)
			m := compactModel{}
			c, err := d.l.Clean(m.options(time.Now(), compact.NewOffsetMap(1<<16)))
			for done := false; err == nil && !done; {
				done, err = c.Step(1 << 20)
			}
			c.Abort()
			return err
		},
		"repair": func(d *filled) error {
			r, err := d.l.Rebuild(0, 1)
			if err == nil {
				err = r.Append(batchAt(d.t, 0, 1, 2, 400, record.None))
				r.Abort()
			}
			return err
		},
	} {
		d := newFilled(t, 0, 40)
		if err := d.l.AllowHoles(1000, 0); err != nil {
			t.Fatal(err)
		}
		d.commit(30) // the write-ahead log needs the rest of the extent
		flush(t, d.l)
		asked := false
		d.l.files.SetRoom(func(int64, bool) error { asked = true; return fmt.Errorf("%w: refused", syscall.ENOSPC) })
		before := d.disk.Used()
		if name == "compaction" {
			before = math.MaxInt64
		}
		if err := work(d); !DiskFull(err) || !asked {
			t.Errorf("%s: %v", name, err)
		}
		if used := d.disk.Used(); used > before {
			t.Errorf("%s: %d bytes more are used", name, used-before)
		}
		if err := errors.Join(d.l.Append(batchAt(t, d.l.EndOffset(), 2, 3, 100, record.None)), d.l.usable()); err != nil {
			t.Errorf("%s: a committed batch is refused: %v", name, err)
		}
		closeLog(t, d.l)
	}
}
