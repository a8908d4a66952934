package segment

import (
	"bytes"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/clock"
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

// A start removes a segment behind the checkpoint, and the segment before it then grows beyond its
// base. If a power cut brought the removed one back, the next start would take the other for
// deleted as soon as the log starts there, as it does after a snapshot.
func TestAFlushMakesTheRemovalOfATailDurable(t *testing.T) {
	disk := vfs.NewMem(1)
	o := opener{t: t, fs: disk, dir: "/data/t-0", cfg: small, start: -1}
	l := o.open()
	fill(t, l, 5, 1)
	checkpoint := flush(t, l)
	for l.Segments() < 2 {
		fill(t, l, 1, 1)
	}
	removed := l.segs[1].base
	flush(t, l)
	disk.Kill()

	o.cfg.SegmentBytes *= 4 // as when the removed segment was an extent
	l = o.open()
	if err := l.CutTail(checkpoint); err != nil {
		t.Fatal(err)
	}
	for l.EndOffset() < removed {
		fill(t, l, 1, 1)
	}
	start := l.EndOffset()
	want := fill(t, l, 10, 1)
	end := flush(t, l)
	disk.CrashWith(vfs.LoseUnsynced())

	l, err := Open(NewFiles(disk, 64), clock.System{}, o.dir, o.cfg, start, end, quiet)
	if err != nil {
		t.Fatal(err)
	}
	defer closeLog(t, l)
	if lost := l.Lost(); len(lost) > 0 {
		t.Fatalf("flushed records are lost: %+v", lost)
	}
	if got := readAll(t, l, start, end, 1<<20); !bytes.Equal(got, want) {
		t.Errorf("%d bytes were read, and differ from the %d that were flushed", len(got), len(want))
	}
}

// A start cuts the tails of thousands of small logs, so each of them may cost few syncs only.
func TestCuttingASmallLogWritesNoIndex(t *testing.T) {
	disk := vfs.NewMem(1)
	o := opener{t: t, fs: disk, dir: "/data/t-0", cfg: small, start: -1}
	l := o.open()
	want := fill(t, l, 2, 1)
	checkpoint := flush(t, l)
	fill(t, l, 1, 1)
	disk.Kill()

	l = o.open()
	before := disk.Stats().Syncs
	if err := l.CutTail(checkpoint); err != nil {
		t.Fatal(err)
	}
	if n := disk.Stats().Syncs - before; n != 1 {
		t.Errorf("%d files were synced, not only the recovery point", n)
	}
	want = append(want, fill(t, l, 60, 1)...)
	flush(t, l)
	disk.CrashWith(vfs.LoseUnsynced())
	l = o.open()
	defer closeLog(t, l)
	if got := readAll(t, l, 0, l.EndOffset(), 1<<20); !bytes.Equal(got, want) {
		t.Errorf("%d bytes are there, not the %d that were appended", len(got), len(want))
	}
}
