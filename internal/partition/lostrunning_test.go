package partition

import (
	"errors"
	"fmt"
	"maps"
	"path"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/partition/store"
	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/segment"
	"github.com/chronik-go/chronik/internal/segment/compact"
	"github.com/chronik-go/chronik/internal/wal"
)

// lose removes a file from the directory of a running replica. "" is the directory itself.
func (nd *node) lose(name string) {
	nd.c.t.Helper()
	if err := nd.fs.RemoveAll(path.Join(nd.p.current().Dir(), name)); err != nil {
		nd.c.t.Fatal(err)
	}
}

// No reader misses these files, and no repair brings them back. Compaction must not need them, or
// each of its attempts would report damage, until a restart.
func TestCompactionGoesOnWithoutALostSmallFile(t *testing.T) {
	for _, name := range []string{"00000000000000000000.index", "recovery-point"} {
		t.Run(name, func(t *testing.T) {
			c := overwritten(t, 2)
			f := c.nodes[1]
			f.clean()
			for i := range 40 {
				c.write(fmt.Sprint(i%7*5), fmt.Appendf(nil, "%0100d", i))
			}
			c.flow()
			c.advance(10 * time.Second)
			if name == "recovery-point" { // so that the file is not open
				f.stop()
				f.open()
				c.flow()
			}
			f.lose(name)
			if done := f.clean(); done.Swaps == 0 {
				t.Fatalf("%+v", done)
			}
			f.crash(1, false)
			f.scrub()
			if d := f.p.Damage(); len(d) > 0 {
				t.Errorf("after a power cut: %+v", d)
			}
		})
	}
}

// All records are sound. A fenced replica would serve none of them, and would be deleted.
func TestALostRecoveryPointDoesNotFenceAReplica(t *testing.T) {
	c := overwritten(t, 2)
	f := c.nodes[1]
	f.stop() // so that the file is not open
	f.open()
	c.flow()
	f.lose("recovery-point")
	c.write("key", []byte("value"))
	c.flow()
	c.advance(10 * time.Second)
	if err := f.p.fault.Load(); err != nil {
		t.Fatal(*err)
	}
	f.crash(1, false)
	c.flow()
	c.agree()
}

// The directory of one replica is lost while the node runs. The node must go on, and the replica
// must be fenced, so that another one takes its place.
func TestALostDirectoryFencesOnlyItsReplica(t *testing.T) {
	for name, notice := range map[string]func(*cluster, *node){
		"compaction": func(c *cluster, f *node) {
			pass, err := f.p.Clean(compact.NewOffsetMap(1<<16), c.clk.Now())
			for done := false; err == nil && !done; {
				done, err = pass.Step(1 << 10)
			}
		},
		"flush": func(c *cluster, _ *node) {
			c.elect(0, false) // a new epoch has to be written
			c.write("key", []byte("value"))
			c.flow()
		},
		"repair": func(_ *cluster, f *node) { f.scrub() },
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 2, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true, Only: true} })
			c.elect(0, false)
			for i := range 40 {
				c.write(fmt.Sprint(i), fmt.Appendf(nil, "%0100d", i))
			}
			c.flow()
			c.advance(10 * time.Second)
			f := c.nodes[1]
			if name == "repair" { // so that the sealed file is not open
				f.stop()
				f.open()
			}
			f.lose("")
			notice(c, f)
			c.advance(70 * time.Second)
			if fenced := f.p.fault.Load() != nil; f.fatal != nil || !fenced {
				t.Fatalf("fenced: %v; the node stops with: %v", fenced, f.fatal)
			}
			var unusable *store.UnusableError
			if err := *f.p.fault.Load(); !errors.As(err, &unusable) {
				t.Errorf("the node does not replace a replica for this error: %v", err)
			}
		})
	}
}

// A leader with lost files refuses writes, so it never applies another entry. Raft must learn of
// the loss without one.
func TestALeaderWithALostDirectoryGivesWay(t *testing.T) {
	c := newRealCluster(t, 3, 1, func(_ *wal.Options, _ *Limits, cfg *TopicConfig) {
		cfg.Segment.SegmentBytes = 4 << 10
	})
	for range 5 {
		c.mustProduce(0, batchSpec{records: 2, value: fmt.Sprintf("%01000d", 1)})
	}
	end := c.converge(0)
	n, p := c.leader(0)
	eventually(t, "a flush", func() bool { return !p.upkeep.dirty.Load() })
	n.dead.Store(true)
	if err := n.fs.RemoveAll(p.current().Dir()); err != nil {
		t.Fatal(err)
	}
	_ = p.current().AllowHoles(1, 0) // as a compaction does before it replaces files
	r, _ := n.svc.Lookup("r", 0)
	eventually(t, "Raft fences the replica", r.Fenced)
	eventually(t, "another leader", func() bool {
		next, _ := c.tryLeader(0)
		return next != nil && next != n
	})
	if at := c.mustProduce(0, batchSpec{records: 1}); at != end {
		t.Errorf("the next record has offset %d, want %d", at, end)
	}
}

// No write comes that would notice the lost directory, and the replica's files are still open. If
// it stayed a member, it would never compact again, and all replicas would keep their tombstones.
func TestAnIdleReplicaWithALostDirectoryIsFenced(t *testing.T) {
	for name, notice := range map[string]func(*node){
		"compaction": func(f *node) {
			pass, err := f.p.Clean(compact.NewOffsetMap(1<<16), f.c.clk.Now())
			for done := false; err == nil && !done; {
				done, err = pass.Step(1 << 10)
			}
		},
		"scrubber": (*node).scrub,
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 2, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true, Only: true} })
			c.elect(0, false)
			for i := range 40 {
				c.write("key", fmt.Appendf(nil, "%0100d", i))
			}
			c.flow()
			c.advance(10 * time.Second)
			f := c.nodes[1]
			f.lose("")
			notice(f)
			c.advance(70 * time.Second)
			if fenced := f.p.fault.Load() != nil; f.fatal != nil || !fenced {
				t.Fatalf("fenced: %v; the node stops with: %v", fenced, f.fatal)
			}
		})
	}
}

// The file of the active segment is lost. The node must go on, and the replica must be repaired,
// or fenced so that another one takes its place.
func TestALostActiveFileIsRepairedOrFencesItsReplica(t *testing.T) {
	for i := range 4 {
		closed, written := i&1 != 0, i&2 != 0
		t.Run(fmt.Sprintf("closed=%v,written=%v", closed, written), func(t *testing.T) {
			c := overwritten(t, 2)
			f := c.nodes[1]
			name, _ := f.position(109)
			for j := 0; closed && j < 100; j++ { // other files take its place among the open ones
				l, err := segment.Open(f.m.cfg.Files, c.clk, fmt.Sprint("/other", j), segment.Config{}, 0, 0, nil)
				if err == nil {
					err = l.Reset(0)
				}
				if err != nil {
					t.Fatal(err)
				}
				defer l.Discard()
			}
			f.lose(path.Base(name))
			if written {
				c.write("key", []byte("value"))
				_ = f.tryApply(c.lastIndex())
			}
			f.scrub()
			c.advance(70 * time.Second)
			if f.fatal != nil {
				t.Fatal(f.fatal)
			}
			if f.p.fault.Load() != nil {
				return
			}
			f.crash(1, false)
			c.flow()
			c.advance(70 * time.Second)
			c.agree()
		})
	}
}

// The directory is lost while a repair waits for another replica. The mark is written by then.
func TestADirectoryThatIsLostDuringARepairFencesItsReplica(t *testing.T) {
	c := overwritten(t, 2)
	f := c.nodes[1]
	c.drop = nothing
	f.damageAt(0)
	c.advance(time.Second)
	f.lose("")
	c.drop = nil
	c.advance(10 * time.Minute)
	if fenced := f.p.fault.Load() != nil; f.fatal != nil || !fenced {
		t.Fatalf("fenced: %v; the node stops with: %v", fenced, f.fatal)
	}
}

// A segment with an abort marker is lost with its transaction index. Compaction must report that.
// If it took the segment for replaced, it would start again for ever, and no repair would begin.
func TestCompactionReportsALostSegmentWithAnAbortMarker(t *testing.T) {
	x := &coordinator{number: 1}
	c := newCluster(t, 2, func(c *cluster) {
		c.join = x.join
		c.cfg.Compaction = Compaction{Enabled: true, Only: true}
	})
	c.elect(0, false)
	b := record.NewBuilder()
	b.ProducerID, b.ProducerEpoch, b.BaseSequence, b.Transactional = 5, 0, 0, true
	batch, err := b.Add(1_700_000_000_000, []byte("aborted"), []byte("x")).Build()
	if err != nil {
		t.Fatal(err)
	}
	c.leader.p.ProduceTransactional(0, Transaction{ID: "id"}, batch, nil)
	c.flow()
	if _, err := c.end(Ending{ProducerID: 5, Number: 1, CoordinatorEpoch: 1}); err != nil {
		t.Fatal(err)
	}
	for i := range 100 { // more files than the node keeps open
		c.write(fmt.Sprint(i%50), make([]byte, 3000))
	}
	c.flow()
	c.advance(10 * time.Second)
	f := c.nodes[1]
	f.lose("00000000000000000000.log")
	f.lose("00000000000000000000.txnindex")
	pass, err := f.p.Clean(compact.NewOffsetMap(1<<16), c.clk.Now())
	for done := false; err == nil && !done; {
		done, err = pass.Step(1 << 10)
	}
	if !errors.Is(err, ErrDamaged) {
		t.Fatalf("the pass returns %v", err)
	}
	c.advance(time.Minute)
	c.agree()
	if done := f.clean(); done.Swaps == 0 {
		t.Errorf("%+v", done)
	}
}

// Reads and writes of an open file go on after its removal, and a stop loses all its records.
func TestRemovedFilesThatAreOpenAreSaved(t *testing.T) {
	for _, atOnce := range []bool{false, true} {
		c := overwritten(t, 2)
		want := c.leader.values()
		for _, nd := range c.nodes {
			nd.scrub() // opens the files
			bases := nd.p.current().Bases(0, 1<<40)
			for _, base := range bases[len(bases)-2:] {
				nd.lose(fmt.Sprintf("%020d.log", base))
			}
			if nd.scrub(); !atOnce {
				c.advance(time.Minute)
			}
		}
		c.advance(time.Minute)
		for _, nd := range c.nodes {
			nd.crash(1, false)
			nd.apply()
			if nd.scrub(); len(nd.p.Damage()) > 0 || !maps.Equal(nd.values(), want) {
				t.Errorf("at once: %v; node %d lacks records: %+v", atOnce, nd.id, nd.p.Damage())
			}
		}
	}
}
