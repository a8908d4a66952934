package segment

import (
	"bytes"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

// A process is killed after it has given a name to a segment's file, and before it has synced the
// directory. The next process appends to this file, and flushes. A power cut must keep the name.
func TestAFlushMakesTheNamesOfAKilledProcessDurable(t *testing.T) {
	roll := func(d *filled) {
		if rolled, err := d.l.RollOld(time.Now().Add(time.Hour), Config{SegmentAge: 1}); err != nil || !rolled {
			d.t.Fatal(rolled, err)
		}
	}
	for name, before := range map[string]func(d *filled){
		"an empty segment": roll,
		"an extent in the place of an empty segment": func(d *filled) {
			roll(d)
			flush(d.t, d.l)
			d.begin(d.l.EndOffset(), 2, 1)
			d.commit(2)
			d.disk.Kill()
			d.open()
			if err := d.l.CutTail(d.durable); err != nil {
				d.t.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			d := newFilled(t, 0, 0)
			want := fill(t, d.l, 60, 1)
			d.durable = flush(t, d.l)
			before(d)
			d.disk.Kill()
			d.open()
			more := batchAt(t, d.durable, 1, 2, 100, record.None)
			if err := d.l.Append(more); err != nil {
				t.Fatal(err)
			}
			d.durable = flush(t, d.l)
			d.disk.CrashWith(vfs.LoseUnsynced())
			d.open()
			defer closeLog(t, d.l)
			if lost := d.l.Lost(); len(lost) > 0 {
				t.Fatalf("flushed records are lost: %+v", lost)
			}
			d.holds(bytes.Join([][]byte{want, more}, nil))
		})
	}
}
