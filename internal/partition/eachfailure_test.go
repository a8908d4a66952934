package partition

import (
	"fmt"
	"maps"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/long"
	"github.com/chronik-go/chronik/internal/segment"
	"github.com/chronik-go/chronik/internal/vfs"
)

// A replica has one piece of damage, and each disk operation of one of its tasks fails in turn.
// Afterwards both replicas must become sound, with every record at its offset.
func TestEachFailedOperationBesideDamageLosesNothing(t *testing.T) {
	long.Test(t)
	for name, task := range failingTasks {
		for _, damage := range []string{"none", "offset", "epoch", "length", "value", "index", "time", "txn", "lost"} {
			t.Run(name+"/"+damage, func(t *testing.T) {
				t.Parallel()
				for _, fault := range []vfs.Fault{{Err: syscall.EIO}, {Ops: vfs.OpRead | vfs.OpOpen, Err: syscall.ENOMEM}, {Ops: vfs.OpChanges, Err: syscall.ENOSPC}} {
					for fired := true; fired; fault.Skip++ {
						fired = false
						t.Run(fmt.Sprint(fault.Err, "/", fault.Skip), func(t *testing.T) { fired = failBesideDamage(t, damage, task, fault) })
					}
				}
			})
		}
	}
}

var failingTasks = map[string]func(nd *node){
	"fetch":      func(nd *node) { _ = nd.fetchCommitted(4) },
	"compaction": func(nd *node) { nd.tryToClean() },
	"source":     func(nd *node) { nd.c.nodes[1].damageAt(1) },
	"scrub": func(nd *node) {
		for s := nd.p.Scrub(); ; {
			if out, err := s.Step(64 << 10); err != nil || out.Done {
				return
			}
		}
	},
	"retention": func(nd *node) {
		keep := segment.Config{RetentionAge: time.Hour, RetentionBytes: -1}
		if start, _ := nd.p.health.RetentionStart(nd.p.current().Log, nd.c.clk.Now(), keep); start > 0 {
			nd.c.t.Fatalf("retention deletes the records below %d", start)
		}
	},
}

// failBesideDamage runs one case, and reports whether its fault has fired.
func failBesideDamage(t *testing.T, damage string, task func(*node), fault vfs.Fault) bool {
	c := withGapsAndAnAbort(t)
	nd := c.nodes[0]
	values, keys := nd.values(), nd.committedByKey()
	nd.restartWith(damage)
	stopped := func() bool { return nd.fatal != nil || nd.fenced || nd.p.fault.Load() != nil }
	injected := nd.fs.Inject(fault)
	task(nd)
	for i := 0; i < 3 && !stopped(); i++ {
		c.leap(6 * time.Second)
	}
	injected.Remove()
	for range 2 { // the second time after a compaction and a power cut
		for minute := range 6 {
			if c.leap(61 * time.Second); stopped() {
				nd.crash(1, true)
				c.elect(0, false)
			}
			if minute%3 == 2 {
				c.flow()
				nd.scrub()
				c.nodes[1].scrub()
			}
		}
		for _, nd := range c.nodes {
			if d := nd.p.Damage(); len(d) > 0 {
				t.Fatalf("node %d is still damaged: %+v", nd.id, d)
			}
			for offset, value := range nd.values() {
				if value != values[offset] {
					t.Fatalf("node %d has %q at offset %d", nd.id, value, offset)
				}
			}
			if got := nd.committedByKey(); !maps.Equal(got, keys) {
				t.Fatalf("node %d has %v, want %v", nd.id, got, keys)
			}
			nd.clean()
		}
		nd.crash(1, false)
		c.elect(0, false)
	}
	return injected.Fired() > 0
}

// withGapsAndAnAbort returns two replicas with two leader epochs, a gap at each fourth offset below
// 23, an abort marker at 25, and more to compact.
func withGapsAndAnAbort(t *testing.T) *cluster {
	x := &coordinator{number: 1}
	c := newCluster(t, 2, func(c *cluster) {
		c.join, c.cfg.Compaction = x.join, Compaction{Enabled: true, DeleteRetention: 24 * time.Hour}
		c.cfg.Segment.SegmentBytes, c.cfg.Segment.IndexIntervalBytes, c.limits.DeltaChunkBytes = 1500, 300, 4096
	})
	write := func(keys string) {
		for _, key := range keys {
			offset := c.leader.p.EndOffset()
			c.writeStamped(c.clk.Now().UnixMilli()+offset, string(key), fmt.Appendf(nil, "%080d", offset))
			c.flow()
		}
		c.leap(10 * time.Second)
		c.leap(10 * time.Second)
	}
	for _, keys := range []string{"abc-def-ghi-j", "kl-mno-pqr-"} {
		c.elect(0, false)
		write(keys)
	}
	for _, nd := range c.nodes {
		nd.clean()
	}
	c.sendTxn(batchSpec{producer: 5, value: "aborted"})
	c.flow()
	c.end(Ending{ProducerID: 5, Number: 1, CoordinatorEpoch: 1})
	c.flow()
	write("bstuvwxyz")
	c.flushAll()
	return c
}

// restartWith stops the leader of withGapsAndAnAbort, damages its files, and lets it lead again.
func (nd *node) restartWith(damage string) {
	first, at := nd.position(2)
	second, _ := nd.position(nd.p.current().Bases(0, 100)[1])
	aborted, _ := nd.position(25)
	nd.down(1, true)
	var err error
	switch base := strings.TrimSuffix(first, ".log"); damage {
	case "offset":
		nd.flip(first, at+7, 0)
	case "epoch":
		nd.flip(second, 15, 4)
	case "length":
		nd.flip(first, at+11, 4)
	case "value":
		nd.flip(first, at+90, 4)
	case "index":
		nd.flip(base+".index", 7, 4)
	case "time":
		var info vfs.FileInfo
		info, err = nd.fs.Stat(base + ".timeindex")
		nd.flip(base+".timeindex", info.Size-10, 0)
	case "txn":
		nd.flip(strings.TrimSuffix(aborted, ".log")+".txnindex", 9, 1)
	case "lost":
		err = nd.fs.Remove(second)
	}
	if err != nil {
		nd.c.t.Fatal(err)
	}
	nd.open()
	nd.c.elect(0, false)
	nd.c.flow()
}
