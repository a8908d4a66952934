package partition

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/vfs"
)

// repairedFirstFile returns an only replica whose first file a repair has written again, without
// the records below the log start, 5. backup is the file as it was before.
func repairedFirstFile(t *testing.T) (c *cluster, name string, backup []byte) {
	c, _ = newTransactional(t, 1)
	nd := c.nodes[0]
	c.write("first", make([]byte, 100))
	c.sendTxn(batchSpec{producer: 5, value: "aborted"})
	c.flow()
	if _, err := c.end(Ending{ProducerID: 5, Number: 1, CoordinatorEpoch: 1}); err != nil {
		t.Fatal(err)
	}
	for i := range 60 {
		if c.write(fmt.Sprint(i), make([]byte, 100)); i == 0 || i == 4 {
			c.advance(10 * time.Second)
			c.restartWith(func(vfs.FS) error { return nil }) // another leader epoch
		}
	}
	name, _ = nd.position(0)
	nd.p.DeleteRecords(5, func(int64, error) {})
	c.flow()
	c.advance(10 * time.Second)
	backup = nd.backUp(name)
	c.restartWith(func(disk vfs.FS) error { return vfs.WriteFileAtomic(disk, name, changedAt(backup, 100)) })
	nd.scrub()
	c.advance(10 * time.Second)
	if n := len(nd.backUp(name)); nd.unfit || n >= len(backup) {
		t.Fatalf("%d of %d bytes are left; damage: %+v", n, len(backup), nd.p.Damage())
	}
	return c, name, backup
}

// changedAt returns a copy of a file with one changed bit.
func changedAt(file []byte, at int) []byte {
	file = slices.Clone(file)
	file[at] ^= 1
	return file
}

// A repair is neither a write nor a compaction, so an earlier backup of the file must stay usable.
func TestABackupFromBeforeARepairIsRestored(t *testing.T) {
	for _, fault := range []string{"changed", "cut", "lost", "unnoticed", "damaged backup", "torn tail"} {
		t.Run(fault, func(t *testing.T) {
			c, name, backup := repairedFirstFile(t)
			nd := c.nodes[0]
			want, repaired := nd.values(), nd.backUp(name)
			if fault != "unnoticed" {
				c.restartWith(func(disk vfs.FS) error {
					switch fault {
					case "lost":
						return disk.Remove(name)
					case "cut":
						return vfs.WriteFileAtomic(disk, name, repaired[:200])
					}
					return vfs.WriteFileAtomic(disk, name, changedAt(repaired, 100))
				})
				nd.scrub()
			}
			switch fault {
			case "damaged backup":
				nd.restore(name, changedAt(backup, 100))
				nd.scrub()
				if c.advance(10 * time.Second); nd.unfit || !maps.Equal(nd.values(), want) {
					t.Fatalf("damage: %+v", nd.p.Damage())
				}
			case "torn tail":
				backup = append(backup, make([]byte, 30)...)
			}
			for range 2 {
				wantRestored(c, name, backup)
				if got := nd.values(); !maps.Equal(got, want) {
					t.Fatalf("%d of %d records", len(got), len(want))
				}
			}
		})
	}
}

// The backup's other batches must be those of the repaired file.
func TestABackupFromBeforeARepairMustHaveTheSameBatches(t *testing.T) {
	c, name, backup := repairedFirstFile(t)
	backup = changedAt(backup, batchStart(backup, len(backup)-1)+15) // the last leader epoch
	c.restartWith(func(disk vfs.FS) error { return vfs.WriteFileAtomic(disk, name, backup) })
	if len(c.nodes[0].p.Damage()) == 0 {
		t.Error("no damage is reported")
	}
}

// Compaction has removed only the file's first batch, and that lies above the log start.
func TestABackupFromBeforeACompactionOfTheFirstBatchIsRefused(t *testing.T) {
	c := newCluster(t, 1, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true} })
	c.elect(0, false)
	nd := c.nodes[0]
	for i := range 40 {
		c.write(fmt.Sprint(max(i, 1)), make([]byte, 100))
	}
	c.advance(10 * time.Second)
	name, _ := nd.position(0)
	backup := nd.backUp(name)
	if done := nd.clean(); done.Records != 1 {
		t.Fatalf("compaction: %+v", done)
	}
	c.advance(10 * time.Second)
	if nd.restore(name, backup); len(nd.p.Damage()) == 0 {
		t.Error("no damage is reported")
	}
}
