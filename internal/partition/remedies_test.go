package partition

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/long"
	"github.com/chronik-go/chronik/internal/partition/integrity"
	"github.com/chronik-go/chronik/internal/segment/compact"
	"github.com/chronik-go/chronik/internal/vfs"
)

// abortedAt is the offset of the marker in the log of withAnAbort.
const abortedAt = 7

// withAnAbort returns a cluster whose log has an aborted transaction in its first file. The
// records at even offsets replace each other.
func withAnAbort(t *testing.T, nodes, records int, compacted bool) *cluster {
	x := &coordinator{number: 1}
	c := newCluster(t, nodes, func(c *cluster) {
		c.join, c.cfg.Compaction = x.join, Compaction{Enabled: true, DeleteRetention: 24 * time.Hour}
	})
	c.elect(0, false)
	for i := range records {
		switch i {
		case 2:
			c.sendTxn(batchSpec{producer: 5, value: "aborted"})
		case abortedAt:
			if _, err := c.end(Ending{ProducerID: 5, Number: 1, CoordinatorEpoch: 1}); err != nil {
				t.Fatal(err)
			}
		default:
			c.write(fmt.Sprint(i%2*i), fmt.Appendf(nil, "%0100d", i))
		}
		c.flow()
	}
	c.advance(10 * time.Second)
	if compacted {
		for _, nd := range c.nodes {
			nd.clean()
		}
		c.advance(10 * time.Second)
	}
	return c
}

// fetchCommitted fetches committed records at an offset.
func (nd *node) fetchCommitted(offset int64) error {
	_, err := nd.p.Fetch(FetchRequest{Offset: offset, MaxBytes: 1 << 10, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1, Committed: true, Follower: true})
	return err
}

// tryToClean runs a pass of compaction, which may meet damage.
func (nd *node) tryToClean() {
	pass, err := nd.p.Clean(compact.NewOffsetMap(1<<16), nd.c.clk.Now())
	for done := false; !done && err == nil; {
		done, err = pass.Step(1 << 10)
	}
}

// A reader of committed records needs a damaged marker, and tries again and again. The sound
// records at its offset must stay readable for others.
func TestAReaderThatNeedsADamagedMarkerHoldsUpNoOther(t *testing.T) {
	c := withAnAbort(t, 1, 15, false)
	nd := c.nodes[0]
	nd.damageAt(abortedAt)
	nd.crash(1, true)
	c.elect(0, false)
	for range 3 {
		c.advance(time.Minute)
		if nd.fetchCommitted(0) == nil {
			t.Fatal("the aborted record was served without its marker")
		}
		c.advance(time.Second)
		if got := nd.unreadable(); !slices.Equal(got, []int64{abortedAt}) {
			t.Fatalf("%v can't be read", got)
		}
	}
}

// A reader of committed records meets a damaged marker in a later file than its records. That file
// must be repaired, without waiting for the scrubber.
func TestADamagedMarkerInALaterFileIsRepaired(t *testing.T) {
	c, _ := newTransactional(t, 3)
	c.sendTxn(batchSpec{producer: 5, value: "aborted"})
	c.flow()
	for i := range 30 {
		c.write(fmt.Sprint(i), fmt.Appendf(nil, "%0100d", i))
	}
	marker, err := c.end(Ending{ProducerID: 5, Number: 1, CoordinatorEpoch: 1})
	if err != nil {
		t.Fatal(err)
	}
	c.advance(10 * time.Second)
	nd := c.nodes[0]
	name, at := nd.position(marker)
	if err := nd.fs.FlipBit(name, at+64, 3); err != nil {
		t.Fatal(err)
	}
	nd.crash(1, true)
	c.elect(0, false)
	if nd.fetchCommitted(0) == nil {
		t.Fatal("the aborted record was served without its marker")
	}
	c.advance(10 * time.Second)
	if err := nd.fetchCommitted(0); err != nil {
		t.Error(err)
	}
}

// All replicas have lost the same batch. Each remedy of docs/damage.md must make all of them sound,
// and cost no other record.
func TestRemediesForABatchThatAllReplicasHaveLost(t *testing.T) {
	long.OneThread(t)
	for _, nodes := range []int{1, 3} {
		for _, records := range []int{15, 100} {
			for _, compacted := range []bool{false, true} {
				for _, offset := range []int64{5, abortedAt} {
					for _, field := range []int64{7, 10, 64} { // offset, length, record
						for _, remedy := range []string{"trim", "trim unnoticed", "restore"} {
							t.Run(fmt.Sprint(nodes, records, compacted, offset, field, " ", remedy), func(t *testing.T) {
								tryRemedy(withAnAbort(t, nodes, records, compacted), offset, field, remedy)
							})
						}
					}
				}
			}
		}
	}
}

func tryRemedy(c *cluster, offset, field int64, remedy string) {
	t, last := c.t, c.nodes[len(c.nodes)-1]
	want := last.values()
	name, at := last.position(offset)
	backup, err := vfs.ReadFile(last.fs, name, 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	for _, nd := range c.nodes {
		if err := nd.fs.FlipBit(name, at+field, 3); err != nil {
			t.Fatal(err)
		}
		nd.crash(1, true)
	}
	c.elect(0, false)
	if remedy != "trim unnoticed" {
		for _, nd := range c.nodes {
			nd.scrub()
		}
	}
	c.advance(10 * time.Second)
	if remedy == "restore" {
		last.restore(name, backup)
	} else {
		maps.DeleteFunc(want, func(at int64, _ string) bool { return at <= offset })
		c.leader.startsAt(slices.Min(slices.Collect(maps.Keys(want))))
	}
	for range 4 {
		for _, nd := range c.nodes {
			_ = nd.fetchCommitted(nd.p.LogStart())
			nd.tryToClean()
		}
		c.advance(2 * time.Minute)
	}
	for _, nd := range c.nodes {
		if err := nd.fetchCommitted(nd.p.LogStart()); err != nil || nd.unfit {
			t.Fatalf("node %d: %v, damage: %+v", nd.id, err, nd.p.Damage())
		}
		got := nd.values()
		for at, value := range want {
			if at%2 == 1 && got[at] != value {
				t.Errorf("node %d has %q at offset %d", nd.id, got[at], at)
			}
		}
	}
}

// After a trim past damage on all replicas, a repair copies its own batch at the log start. A
// verdict that this batch is wrong must not be forgotten together with the damage.
func TestAVerdictOnTheBatchAtTheLogStartIsNotLost(t *testing.T) {
	const start = 6
	for moment, op := range map[string]vfs.Op{"copy": vfs.OpWrite, "commit": vfs.OpRename} {
		t.Run(moment, func(t *testing.T) {
			c := withAnAbort(t, 3, 15, false)
			bad := c.nodes[0] // it takes the first steps, so that no other replica is repaired before
			want := bad.values()[start]
			bad.forge(start)
			name, at := bad.position(start - 1)
			c.leader.startsAt(start)
			c.advance(10 * time.Second)
			for _, nd := range c.nodes {
				if err := nd.fs.FlipBit(name, at+10, 3); err != nil { // the length
					t.Fatal(err)
				}
				nd.crash(1, true)
			}
			c.elect(1, false)
			told := false
			bad.fs.SetHook(func(got vfs.Op, name string, _ time.Duration) {
				if !told && got == op && strings.Contains(name, ".log.") {
					told = true
					bad.p.health.Report(integrity.Damage{From: start, To: start + 1, Diverged: true})
				}
			})
			for _, nd := range c.nodes { // as if reads had met the trimmed batch
				nd.p.health.Report(integrity.Damage{From: start, To: start + 1, Rough: true})
			}
			c.advance(2 * time.Minute)
			if !told || bad.unfit {
				t.Fatalf("told %v, damage: %+v", told, bad.p.Damage())
			}
			if got := bad.values()[start]; got != want {
				t.Errorf("the replica has %q, want %q", got, want)
			}
			if n := bad.m.Health().Repaired; op == vfs.OpWrite && n != 1 {
				t.Errorf("%d files were put in place, one of them with the wrong batch", n)
			}
		})
	}
}
