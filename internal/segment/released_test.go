package segment

import (
	"bytes"
	"testing"

	"github.com/chronik-go/chronik/internal/extent"
	"github.com/chronik-go/chronik/internal/record"
)

// The write-ahead log has carried a busy group forward, and released its extent. The last batches
// in the extent are not committed yet. From then on only the segment uses the file.
func TestAReleasedExtentIsTheSegmentsAlone(t *testing.T) {
	released := func() *filled {
		d := newFilled(t, 0, 100)
		d.commit(60)
		flush(t, d.l)
		if err := d.place.File.End(); err != nil {
			t.Fatal(err)
		}
		d.pool.Release([]*extent.File{d.place.File})
		for {
			if done, err := d.pool.Tidy(); err != nil {
				t.Fatal(err)
			} else if !done {
				return d
			}
		}
	}
	t.Run("what follows is written behind it", func(t *testing.T) {
		d := released()
		defer closeLog(t, d.l)
		before := d.disk.Stats().BytesWritten
		next := batchAt(t, 120, 2, 2, 300, record.None)
		if err := d.l.Append(next); err != nil {
			t.Fatal(err)
		}
		if n := d.disk.Stats().BytesWritten - before; n > uint64(d.l.Size())/2 {
			t.Errorf("%d bytes are written for %d: the whole segment is copied, while the partition stands still", n, len(next))
		}
	})
	t.Run("it goes with its records", func(t *testing.T) {
		d := released()
		defer closeLog(t, d.l)
		d.l.SetStartOffset(120)
		if err := d.l.RemoveOld(); err != nil {
			t.Fatal(err)
		}
		if d.l.Size() != 0 {
			t.Errorf("all records are deleted, and %d bytes of them stay as long as nothing is written", d.l.Size())
		}
	})
}

// The write-ahead log has released an extent while it still reads entries there, for a follower.
// The entries must still have their checksums: otherwise the log takes the replica's Raft group for
// damaged (wal.Group.entryDamaged).
func TestAnExtentIsNotCutWhileTheLogReadsIt(t *testing.T) {
	d := newFilled(t, 0, 10)
	defer closeLog(t, d.l)
	d.commit(6)
	flush(t, d.l)
	want := bytes.Join(d.batches, nil) // not committed yet
	x := d.place
	if err := x.File.End(); err != nil {
		t.Fatal(err)
	}
	x.File.BeginRead()
	defer x.File.EndRead()
	d.pool.Release([]*extent.File{x.File}) // the log has written these entries again
	if err := d.l.Append(d.batches[0]); err != nil {
		t.Fatal(err)
	}
	got := make([]byte, len(want))
	if n, err := x.File.ReadAt(got, x.Off); err != nil || !bytes.Equal(got, want) {
		t.Errorf("the log reads %d bytes of %d, and others than it has written (%v)", n, len(want), err)
	}
}
