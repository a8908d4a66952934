package partition

import (
	"errors"
	"fmt"
	"path"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/segment/compact"
	"github.com/chronik-go/chronik/internal/vfs"
)

// The first file is lost with the only abort marker. The marker must count once the operator has
// restored the file, although a recovery point was written without it.
func TestAnAbortInARestoredFirstFileCounts(t *testing.T) {
	for _, fault := range []string{"older point", "lost point", "checkpoint in the lost file"} {
		c, _ := newTransactional(t, 1)
		nd := c.nodes[0]
		c.sendTxn(batchSpec{producer: 5, value: "aborted"})
		c.flow()
		c.advance(10 * time.Second)
		point := path.Join(nd.p.current().Dir(), "recovery-point")
		older := nd.backUp(point)
		if _, err := c.end(Ending{ProducerID: 5, Number: 1, CoordinatorEpoch: 1}); err != nil {
			t.Fatal(err)
		}
		c.advance(10 * time.Second)
		for range 40 {
			c.write("k", make([]byte, 200))
		}
		if fault != "checkpoint in the lost file" { // else the start empties the log
			c.advance(10 * time.Second)
		}
		name, _ := nd.position(0)
		backup := nd.backUp(name)
		c.restartWith(func(disk vfs.FS) error {
			switch fault {
			case "older point": // as after a power cut
				return errors.Join(disk.Remove(name), vfs.WriteFileAtomic(disk, point, older))
			case "lost point":
				return errors.Join(disk.Remove(name), disk.Remove(point))
			}
			return disk.Remove(name)
		})
		c.write("k", nil)
		c.advance(10 * time.Second)
		c.restartWith(func(disk vfs.FS) error { return vfs.WriteFileAtomic(disk, name, backup) })
		c.advance(2 * time.Minute)
		nd.scrub()
		if nd.servesAsCommitted(0) {
			t.Errorf("%s: the aborted record is served as committed", fault)
		}
		if err := nd.fetchCommitted(0); err != nil || nd.unfit {
			t.Errorf("%s: %v, damage: %+v", fault, err, nd.p.Damage())
		}
	}
}

// A pass has allowed gaps, and a restart ends it before it has removed an aborted record. The file
// with the marker has lost its end. The marker must count as soon as that file is restored.
func TestAnAbortInTheRestoredEndOfAFileCounts(t *testing.T) {
	x := &coordinator{number: 1}
	c := newCluster(t, 1, func(c *cluster) { c.join, c.cfg.Compaction = x.join, Compaction{Enabled: true} })
	c.elect(0, false)
	nd := c.nodes[0]
	fill := func(n int) {
		for range n {
			c.write(fmt.Sprint(nd.p.HighWatermark()), make([]byte, 200))
		}
	}
	c.write("1", nil) // the pass replaces the first file
	fill(40)
	first := nd.p.HighWatermark()
	c.sendTxn(batchSpec{producer: 5, value: "aborted"})
	c.flow()
	marker, err := c.end(Ending{ProducerID: 5, Number: 1, CoordinatorEpoch: 1})
	if err != nil {
		t.Fatal(err)
	}
	fill(40)
	c.advance(10 * time.Second)
	pass, err := nd.p.Clean(compact.NewOffsetMap(1<<16), c.clk.Now())
	for err == nil && pass.Progress().Swaps == 0 {
		_, err = pass.Step(1 << 10)
	}
	name, at := nd.position(marker)
	if err != nil || at == 0 {
		t.Fatalf("the marker is at byte %d: %v", at, err)
	}
	pass.Abort()
	backup := nd.backUp(name)
	for _, content := range [][]byte{backup[:at], backup} {
		c.restartWith(func(disk vfs.FS) error { return vfs.WriteFileAtomic(disk, name, content) })
		for _, when := range []string{"before", "after"} {
			if nd.servesAsCommitted(first) {
				t.Errorf("%d of %d bytes, %s the inspection: the aborted record is served as committed", len(content), len(backup), when)
			}
			c.advance(2 * time.Minute)
		}
	}
	if err := nd.fetchCommitted(first); err != nil || nd.unfit {
		t.Errorf("%v, damage: %+v", err, nd.p.Damage())
	}
}
