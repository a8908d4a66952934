package partition

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/partition/integrity"
	"github.com/chronik-go/chronik/internal/segment"
	"github.com/chronik-go/chronik/internal/vfs"
)

// backUp returns the contents of a file.
func (nd *node) backUp(name string) []byte {
	nd.c.t.Helper()
	b, err := vfs.ReadFile(nd.fs, name, 1<<20)
	if err != nil {
		nd.c.t.Fatal(err)
	}
	return b
}

// restartWith restarts the only replica after a change of its files. No background work runs.
func (c *cluster) restartWith(change func(disk vfs.FS) error) {
	c.t.Helper()
	nd := c.nodes[0]
	nd.down(1, true)
	if err := change(nd.fs); err != nil {
		c.t.Fatal(err)
	}
	nd.open()
	c.elect(0, false)
}

// servesAsCommitted says whether a consumer gets the record at an offset as a committed one.
func (nd *node) servesAsCommitted(offset int64) bool {
	res, err := nd.p.Fetch(FetchRequest{Offset: offset, MaxBytes: 1, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1, Committed: true})
	return err == nil && len(res.Aborted) == 0 && lastOffset(nd.c.t, res.Records) == offset
}

// The active file is lost or cut, and the log goes on in a new one at the checkpoint's end. The
// restored file also has the batches behind the checkpoint, which must disturb no reader.
func TestARestoredFileThatReachesIntoTheNextOne(t *testing.T) {
	for _, before := range []int{0, 25} {
		for _, left := range []int{0, 200} { // bytes of the file
			t.Run(fmt.Sprint(before, left), func(t *testing.T) { restoreALongerFile(t, before, left) })
		}
	}
}

func restoreALongerFile(t *testing.T, before, left int) {
	x := &coordinator{number: 1}
	c := newCluster(t, 1, func(c *cluster) { c.join, c.cfg.Compaction = x.join, Compaction{Enabled: true} })
	c.elect(0, false)
	nd := c.nodes[0]
	fill := func(n int) {
		for range n {
			c.write(fmt.Sprint(nd.p.HighWatermark()), make([]byte, 100))
		}
	}
	fill(before)
	first := nd.p.HighWatermark()
	c.sendTxn(batchSpec{producer: 5, value: "aborted"})
	c.flow()
	if _, err := c.end(Ending{ProducerID: 5, Number: 1, CoordinatorEpoch: 1}); err != nil {
		t.Fatal(err)
	}
	fill(2)
	c.advance(10 * time.Second)
	fill(3)
	want := nd.values()
	name, _ := nd.position(first)
	backup := nd.backUp(name)
	c.restartWith(func(disk vfs.FS) error {
		if left == 0 {
			return disk.Remove(name)
		}
		return vfs.WriteFileAtomic(disk, name, backup[:left])
	})
	c.advance(10 * time.Second)
	nd.restore(name, backup)
	for range 2 {
		if err := nd.fetchCommitted(first); err != nil || nd.servesAsCommitted(first) {
			t.Fatalf("a reader of committed records: %v", err)
		}
		if _, _, _, err := nd.p.ListOffset(context.Background(), 0, -1, false); err != nil {
			t.Fatalf("a lookup by time: %v", err)
		}
		nd.scrub()
		if got := nd.values(); !maps.Equal(got, want) || nd.unfit {
			t.Fatalf("%d of %d records; damage: %+v", len(got), len(want), nd.p.Damage())
		}
		c.advance(10 * time.Second)
		c.restartWith(func(vfs.FS) error { return nil })
	}
	if done := nd.clean(); done.Records != 1 {
		t.Errorf("compaction: %+v", done)
	}
}

// wantRestored puts a backup in its place. Then verify and the node must find the log sound.
func wantRestored(c *cluster, name string, backup []byte) {
	t, nd := c.t, c.nodes[0]
	t.Helper()
	c.advance(10 * time.Second)
	start, end := nd.p.LogStart(), nd.p.HighWatermark()
	c.restartWith(func(disk vfs.FS) error {
		if err := vfs.WriteFileAtomic(disk, name, backup); err != nil {
			return err
		}
		report, err := segment.VerifyDir(disk, path.Dir(name), start, end)
		if err == nil && !report.Sound() {
			t.Errorf("verify: %+v", report)
		}
		return err
	})
	c.advance(2 * time.Minute)
	_, _, _, err := nd.p.ListOffset(context.Background(), TimestampMax, -1, false)
	if nd.scrub(); err != nil || nd.unfit {
		t.Fatalf("%v, damage: %+v", err, nd.p.Damage())
	}
	nd.values()
}

// onlyReplica returns a cluster whose checkpoint covers the first batches, and not those behind.
func onlyReplica(t *testing.T, first, behind int) (*cluster, *node) {
	c := newCluster(t, 1, nil)
	c.elect(0, false)
	for i := range first + behind {
		if c.write(fmt.Sprint(i), make([]byte, 100)); i+1 == first {
			c.advance(10 * time.Second)
		}
	}
	return c, c.nodes[0]
}

// A start cuts the damaged active file at the checkpoint. Neither the sum that it reads there, nor
// the batches behind the checkpoint, may keep the backup from being used.
func TestAFileThatAStartHasCutIsRestored(t *testing.T) {
	for _, fault := range []string{"length", "checksum", "end", "end, and a second start"} {
		t.Run(fault, func(t *testing.T) {
			behind := map[string]int{"length": 3, "checksum": 3}[fault]
			if behind == 0 {
				behind = 30 // they reach into the next file
			}
			c, nd := onlyReplica(t, 5, behind)
			name, at := nd.position(1)
			backup := nd.backUp(name)
			c.restartWith(func(disk vfs.FS) error {
				switch fault {
				case "length":
					return nd.fs.FlipBit(name, at+11, 3)
				case "checksum":
					return nd.fs.FlipBit(name, at+18, 3)
				}
				return vfs.WriteFileAtomic(disk, name, backup[:at])
			})
			if fault == "end, and a second start" {
				c.restartWith(func(vfs.FS) error { return nil })
			}
			for range 30 {
				c.write("k", make([]byte, 100))
			}
			nd.scrub()
			if now := nd.backUp(name); len(now) > len(backup) { // the backup follows the last write
				backup = append(backup, now[len(backup):]...)
			}
			wantRestored(c, name, backup)
		})
	}
}

// One range of damage covers two files. The first is deleted, and the second restored.
func TestAFileIsRestoredBehindADeletedOne(t *testing.T) {
	c, nd := onlyReplica(t, 80, 0)
	bases := nd.p.current().Bases(0, 80)
	first, at := nd.position(3)
	second, _ := nd.position(bases[1])
	backup := nd.backUp(second)
	c.restartWith(func(disk vfs.FS) error {
		return errors.Join(vfs.WriteFileAtomic(disk, first, nd.backUp(first)[:at]), disk.Remove(second))
	})
	nd.startsAt(bases[1])
	wantRestored(c, second, backup)
}

// A start that has no recovery point reads the restored file. Its batches behind the old checkpoint
// were not committed, and must not replace the flushed ones of the next file.
func TestARestoredFileReplacesNoLaterOne(t *testing.T) {
	_, other := onlyReplica(t, 30, 3)
	name, _ := other.position(29)
	backup := other.backUp(name)
	c, nd := onlyReplica(t, 30, 0)
	c.restartWith(func(disk vfs.FS) error { return disk.Remove(name) })
	c.write("committed", nil)
	nd.flush()
	c.restartWith(func(disk vfs.FS) error {
		return errors.Join(vfs.WriteFileAtomic(disk, name, backup), disk.Remove(path.Join(path.Dir(name), "recovery-point")),
			disk.Remove(path.Join(path.Dir(name), "leader-epoch-checkpoint")))
	})
	c.advance(2 * time.Minute)
	if got := nd.values(); len(got) != 31 || got[30] != "committed=" {
		t.Errorf("%d records, the last is %.12q", len(got), got[30])
	}
}

// The operator adds a file that the log never had. The damaged file in front of it has the only
// copy of some batches, and must keep them.
func TestAStrayFileCutsNoOther(t *testing.T) {
	c, nd := onlyReplica(t, 80, 0)
	name, at := nd.position(1)
	size := len(nd.backUp(name))
	c.restartWith(func(vfs.FS) error { return nd.fs.FlipBit(name, at+70, 3) })
	nd.scrub()
	c.advance(10 * time.Second)
	nd.p.health.Report(integrity.Damage{From: 2, To: 5})
	c.advance(time.Second)
	c.restartWith(func(disk vfs.FS) error {
		return vfs.WriteFileAtomic(disk, path.Join(path.Dir(name), fmt.Sprintf("%020d.log", 5)), nil)
	})
	nd.flush()
	c.advance(2 * time.Minute)
	c.restartWith(func(vfs.FS) error { return nil })
	if now := len(nd.backUp(name)); now != size {
		t.Errorf("%d of %d bytes are left", now, size)
	}
}

// Two lost files are restored in turn, and the second is lost again before anything is written. The
// start must notice that, or readers would miss its abort markers.
func TestARestoredFileThatIsLostAgainIsMissed(t *testing.T) {
	c, nd := onlyReplica(t, 100, 0)
	bases := nd.p.current().Bases(0, 100)
	first, _ := nd.position(bases[1])
	second, _ := nd.position(bases[2])
	backups := map[string][]byte{first: nd.backUp(first), second: nd.backUp(second)}
	c.restartWith(func(disk vfs.FS) error {
		return errors.Join(disk.Remove(first), disk.Remove(second), disk.Remove(path.Join(path.Dir(first), "segment-summaries")))
	})
	nd.scrub()
	c.settle()
	nd.restore(first, backups[first])
	c.write("k", nil)
	nd.flush()
	c.restartWith(func(disk vfs.FS) error { return vfs.WriteFileAtomic(disk, second, backups[second]) })
	if c.settle(); nd.unfit {
		t.Fatalf("damage: %+v", nd.p.Damage())
	}
	c.restartWith(func(disk vfs.FS) error { return disk.Remove(second) })
	if !nd.unfit {
		t.Error("the loss was not noticed")
	}
}

// A stray file begins exactly at a damaged batch. The bytes from there on are no torn tail: they
// hold the only copy of the later batches.
func TestAStrayFileThatBeginsAtDamageCutsNothing(t *testing.T) {
	faults := map[string]func(batch []byte){
		"zeros":   func(b []byte) { clear(b[:100]) },
		"offset":  func(b []byte) { b[4] ^= 1 },
		"records": func(b []byte) { b[70] ^= 1 },
	}
	for fault, damage := range faults {
		for _, point := range []bool{true, false} {
			t.Run(fmt.Sprint(fault, ", recovery point ", point), func(t *testing.T) {
				c, nd := onlyReplica(t, 80, 0)
				name, at := nd.position(5)
				file := nd.backUp(name)
				damage(file[at:])
				c.restartWith(func(disk vfs.FS) error {
					return errors.Join(vfs.WriteFileAtomic(disk, name, file), disk.Remove(path.Join(path.Dir(name), "segment-summaries")))
				})
				nd.scrub()
				c.advance(10 * time.Second)
				c.restartWith(func(disk vfs.FS) (err error) {
					if !point {
						err = disk.Remove(path.Join(path.Dir(name), "recovery-point"))
					}
					return errors.Join(err, vfs.WriteFileAtomic(disk, path.Join(path.Dir(name), fmt.Sprintf("%020d.log", 5)), nil))
				})
				c.advance(2 * time.Minute)
				c.restartWith(func(vfs.FS) error { return nil })
				if now := len(nd.backUp(name)); now != len(file) {
					t.Errorf("%d of %d bytes are left", now, len(file))
				}
			})
		}
	}
}

// The first file is lost, and the node stops before any repair has run. Only the mark tells the
// next start that the restored file may reach beyond the checkpoint.
func TestAFirstFileThatIsRestoredBeforeAnyRepair(t *testing.T) {
	c, nd := onlyReplica(t, 5, 30)
	name, _ := nd.position(0)
	backup := nd.backUp(name)
	if _, err := nd.p.current().Flush(); err != nil {
		t.Fatal(err)
	}
	c.restartWith(func(disk vfs.FS) error { return disk.Remove(name) })
	if _, err := nd.p.current().Flush(); err != nil {
		t.Fatal(err)
	}
	c.restartWith(func(disk vfs.FS) error { return vfs.WriteFileAtomic(disk, name, backup) })
	c.advance(5 * time.Minute)
	if got := nd.values(); len(got) != 35 || len(nd.p.Damage()) > 0 {
		t.Errorf("%d of 35 records; damage: %+v", len(got), nd.p.Damage())
	}
	if _, _, _, err := nd.p.ListOffset(context.Background(), 0, -1, false); err != nil {
		t.Errorf("a lookup by time: %v", err)
	}
}

// The log starts in a gap at the end of its first file, so no batch lies in the range that is lost
// with that file.
func TestARestoredFirstFileWhoseRecordsAreTrimmed(t *testing.T) {
	c := newCluster(t, 1, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true} })
	c.elect(0, false)
	nd := c.nodes[0]
	for i := range 120 {
		key := fmt.Sprint(i)
		if i >= 20 && i < 30 || i == 40 {
			key = "often"
		}
		c.write(key, make([]byte, 100))
	}
	name, _ := nd.position(0)
	c.advance(10 * time.Second)
	nd.clean()
	nd.p.DeleteRecords(21, func(int64, error) {})
	c.flow()
	c.advance(10 * time.Second)
	backup := nd.backUp(name)
	c.restartWith(func(disk vfs.FS) error { return disk.Remove(name) })
	if d := nd.p.Damage(); len(d) != 1 || d[0].From != 21 || d[0].To > 30 {
		t.Fatalf("damage: %+v", d)
	}
	if nd.restore(name, backup); len(nd.p.Damage()) > 0 {
		t.Errorf("still damaged: %+v", nd.p.Damage())
	}
}

// The start that finds the restored file also finds the active one short, behind the checkpoint. It
// reads all files and flushes. The overlap must not be counted as a part of the restored file.
func TestARestoredFileIsCutByAStartThatFlushes(t *testing.T) {
	for _, tail := range []int64{0, 1} { // batches that are left behind the checkpoint
		c, nd := onlyReplica(t, 30, 3)
		name, _ := nd.position(29)
		backup := nd.backUp(name)
		c.restartWith(func(disk vfs.FS) error { return disk.Remove(name) })
		c.advance(10 * time.Second)
		checkpoint := nd.p.HighWatermark()
		for range 3 {
			c.write("k", nil)
		}
		if _, err := nd.p.current().Flush(); err != nil {
			t.Fatal(err)
		}
		active, at := nd.position(checkpoint + tail)
		c.restartWith(func(disk vfs.FS) error {
			return errors.Join(vfs.WriteFileAtomic(disk, name, backup), vfs.WriteFileAtomic(disk, active, nd.backUp(active)[:at]))
		})
		c.advance(2 * time.Minute)
		if size := len(nd.backUp(name)); size == len(backup) || len(nd.values()) != 36 {
			t.Errorf("tail %d: %d of %d bytes are left; damage: %+v", tail, size, len(backup), nd.p.Damage())
		}
	}
}
