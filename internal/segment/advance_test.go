package segment

import (
	"bytes"
	"syscall"
	"testing"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

// A follower's last segment is in an extent that the write-ahead log still needs. The follower
// falls behind, and compaction has removed all batches that it lacks. So the leader sends no
// batches, but only the offset at which the log ends.
func TestALogAdvancesBehindAnExtentThatHasNotEnded(t *testing.T) {
	for name, end := range map[string]func(*filled){
		"it is being written":        func(*filled) {},
		"it has uncommitted batches": func(d *filled) { _ = d.place.File.End() },
	} {
		t.Run(name, func(t *testing.T) {
			d := newFilled(t, 0, 10)
			defer closeLog(t, d.l)
			end(d)
			want := bytes.Join(d.batches[:6], nil)
			d.commit(6)
			left := d.bytesOf(d.place.File.Name())
			if err := d.l.AllowHoles(40, 0); err != nil {
				t.Fatal(err)
			}
			if err := d.l.Advance(40); err != nil {
				t.Fatal(err)
			}
			next := batchAt(t, 40, 1, 2, 300, record.None)
			if err := d.l.AppendDoubtful(next); err != nil {
				t.Fatal(err)
			}
			if got := readAll(t, d.l, 0, 12, 1<<20); !bytes.Equal(got, want) || d.l.EndOffset() != 42 {
				t.Errorf("the log ends at %d, and has %d bytes, want %d", d.l.EndOffset(), len(got), len(want))
			}
			if !bytes.Equal(left, d.bytesOf(d.place.File.Name())) {
				t.Error("the extent has changed")
			}
		})
	}
}

// A follower learns that the log goes on behind a gap, and its disk is full at that moment. It
// tries again once there is space. A restart must know then where the log ends, also if the power
// cut has left an old recovery point.
func TestALogThatAdvancesAfterAFullDiskKeepsItsEnd(t *testing.T) {
	for _, match := range []string{"*.log", "*.index"} {
		d := newFilled(t, 0, 0)
		want := fill(t, d.l, 5, 1)
		flush(t, d.l)
		end := d.l.EndOffset() + 20
		if err := d.l.AllowHoles(end, 0); err != nil {
			t.Fatal(err)
		}
		full := d.disk.Inject(vfs.Fault{Ops: vfs.OpWrite | vfs.OpCreate, Match: match, Count: -1, Err: syscall.ENOSPC})
		if err := d.l.Advance(end); !DiskFull(err) {
			t.Fatalf("%s: %v", match, err)
		}
		full.Remove()
		if err := d.l.Advance(end); err != nil {
			t.Fatal(err)
		}
		flush(t, d.l)
		d.disk.CrashWith(vfs.LoseUnsynced())
		d.durable = end
		d.open()
		if d.l.Damage() != nil || d.l.EndOffset() != end {
			t.Errorf("%s: the log ends at %d, want %d; damage: %v", match, d.l.EndOffset(), end, d.l.Damage())
		} else {
			d.holds(want)
		}
		closeLog(t, d.l)
	}
}

// The disk fills up while a segment gets a file of its own. What was copied must not stay and take
// up the rest of the space.
func TestACopyThatDoesNotFitOnTheDiskIsRemoved(t *testing.T) {
	d := newFilled(t, 0, 40)
	defer closeLog(t, d.l)
	d.commit(30)
	flush(t, d.l)
	used := d.disk.Used()
	d.disk.SetCapacity(used + 4096)
	if err := d.l.AppendDoubtful(batchAt(t, 60, 2, 3, 100, record.None)); !DiskFull(err) {
		t.Fatal(err)
	}
	d.disk.SetCapacity(0)
	if now := d.disk.Used(); now > used {
		t.Errorf("%d bytes more are used", now-used)
	}
}
