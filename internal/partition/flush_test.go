package partition

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/partition/state"
	"github.com/chronik-go/chronik/internal/storage/wal"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// The records that a checkpoint covers must be found after a power cut, so that the names of all
// directories above them must be durable. Directories are made without a sync, which is left to the
// first flush. The simulated disk, like a journalling file system, makes these names durable
// together with a rename, which is not guaranteed. So the test looks at what is synced.
func TestFirstFlushMakesTheDirectoriesDurable(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.elect(0, false)
	nd := c.leader
	c.send(batchSpec{records: 3})
	c.flow()
	synced := map[string]bool{}
	nd.fs.SetHook(func(op vfs.Op, name string, _ time.Duration) {
		if op == vfs.OpSyncDir && nd.lastCP == 0 {
			synced[name] = true
		}
	})
	nd.m.Pinned(testGroup, 0)
	c.settle()
	nd.fs.SetHook(nil)
	if nd.cp.Index != nd.applied {
		t.Fatalf("checkpoint at %d, applied %d", nd.cp.Index, nd.applied)
	}
	for dir := nd.p.current().Dir(); dir != "/"; dir = filepath.Dir(dir) {
		if !synced[dir] {
			t.Errorf("%s is not synced before the checkpoint: %v", dir, synced)
		}
	}
	for seed := range uint64(20) {
		nd.crash(seed, false)
		if hw, end := nd.p.HighWatermark(), nd.p.current().State().End; hw != 3 || end != 3 {
			t.Fatalf("seed %d: after the power cut the log ends at %d, the high watermark is %d", seed, end, hw)
		}
	}
}

// A full disk has no room for the pages of a seal. The flush goes on without them.
func TestAFlushNeedsNoRoom(t *testing.T) {
	c := newCluster(t, 1, unbuffered)
	c.elect(0, false)
	nd := c.leader
	c.fill(20)
	full := nd.fs.Inject(vfs.Fault{Ops: vfs.OpCreate | vfs.OpWrite, Count: -1, Err: syscall.ENOSPC})
	nd.m.Pinned(testGroup, 0)
	c.settle()
	if full.Fired() == 0 {
		t.Fatal("the flush met no full disk")
	}
	if nd.fatal != nil || nd.cp.Index != nd.applied {
		t.Fatalf("fatal %v, checkpoint at %d, applied %d", nd.fatal, nd.cp.Index, nd.applied)
	}
	want := nd.contents()
	if nd.crash(1, false); !bytes.Equal(nd.contents(), want) || nd.unfit {
		t.Fatalf("records are lost after a power cut: %+v", nd.p.Damage())
	}
}

func TestFlushIsPacedAndPinnedFlushesAtOnce(t *testing.T) {
	c := newCluster(t, 1, unbuffered)
	c.elect(0, false)
	c.send(batchSpec{})
	c.flow()
	nd := c.leader
	c.settle()
	if nd.lastCP != 0 {
		t.Fatal("flushed at once")
	}
	c.advance(6 * time.Second)
	if nd.lastCP != 1 || nd.cp.Index != c.lastIndex() {
		t.Fatalf("%d checkpoints, index %d of %d", nd.lastCP, nd.cp.Index, c.lastIndex())
	}
	c.advance(30 * time.Second)
	if nd.lastCP != 1 {
		t.Fatal("a clean partition was flushed again")
	}
	c.send(batchSpec{})
	c.flow()
	nd.m.Pinned(testGroup, c.lastIndex())
	c.settle()
	if nd.lastCP != 2 || nd.cp.Index != c.lastIndex() {
		t.Fatal("the log's hint was not followed")
	}
}

// After any power cut the segments reach at least to the checkpoint.
func TestCheckpointNeverRunsAheadOfTheDisk(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.elect(0, false)
	nd := c.leader
	for i := range uint64(60) {
		c.send(batchSpec{records: 3, value: fmt.Sprint(i)})
		c.flow()
		nd.m.Step()
		if i%2 == 0 {
			nd.m.Pinned(testGroup, 0)
			nd.m.Step()
		}
		clone := nd.fs.CrashClone(i)
		other := &node{c: c, id: 0, fs: clone, cp: nd.cp, known: true}
		if err := other.tryOpen(); err != nil {
			t.Fatalf("step %d: %v", i, err)
		}
		other.p, _ = other.m.Lookup("t", 0)
		other.applied = max(other.cp.Index, 1)
		other.apply()
		if !bytes.Equal(other.contents(), nd.contents()) {
			t.Fatalf("step %d: contents differ", i)
		}
		if err := other.p.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

func TestFailedFlushStopsTheNodeAndGivesNoCheckpoint(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.elect(0, false)
	c.send(batchSpec{})
	c.flow()
	nd := c.leader
	nd.fs.Inject(vfs.Fault{Ops: vfs.OpSync, Match: "*.log"})
	nd.m.Pinned(testGroup, 0)
	c.settle()
	if nd.fatal == nil || !errors.Is(nd.fatal, ErrStorage) || nd.lastCP != 0 {
		t.Fatalf("fatal %v, %d checkpoints", nd.fatal, nd.lastCP)
	}
}

// A node that stops on a slow disk leaves partitions unflushed. Their records are in the
// write-ahead log, also after a power cut that follows the stop.
func TestStopWithoutTimeToFlushLosesNothing(t *testing.T) {
	for _, finish := range []time.Duration{time.Nanosecond, time.Minute} {
		const parts = 20
		c := newRealCluster(t, 1, parts, func(_ *wal.Options, l *Limits, _ *TopicConfig) {
			l.FlushInterval, l.FinishTime = time.Hour, finish // only the stop flushes
		})
		for i := range parts {
			c.mustProduce(i, batchSpec{records: 3})
		}
		n := c.nodes[0]
		old := n.m.Load().Partitions()
		n.stop()
		for _, p := range old {
			if p.upkeep.dirty() != (finish == time.Nanosecond) {
				t.Fatalf("with %v, %s-%d was left out: %v", finish, p.topic, p.index, p.upkeep.dirty())
			}
		}
		n.fs = n.fs.(*vfs.Mem).CrashClone(1)
		n.start()
		for i := range parts {
			poll.Until(t, patience, "every record is back", func() bool { return n.part(i).HighWatermark() == 3 })
		}
	}
}

func TestOnlyUnreadFollowersLeaveThePageCache(t *testing.T) {
	var cfg TopicConfig
	m := &Manager{cfg: ManagerConfig{Configs: func(string) TopicConfig { return cfg }}}
	p := &Partition{manager: m, machine: state.New(state.Config{})}
	p.meter.node = &m.traffic
	p.upkeep.upkeepEnv = upkeepEnv{machine: p.machine, config: func() TopicConfig { return cfg }}
	for _, step := range []struct {
		name   string
		do     func()
		unread bool
	}{
		{"a follower", func() {}, true},
		{"a leader", func() { p.machine.BeginTerm(2, true) }, false},
		{"a follower again", func() { p.machine.StopServing() }, true},
		{"after a fetch", func() { p.NoteFetched(1) }, false},
		{"some writes later", func() { p.upkeep.written.Add(cachedAfterRead / 2) }, false},
		{"many writes later", func() { p.upkeep.written.Add(cachedAfterRead) }, true},
		{"with compaction", func() { cfg.Compaction.Enabled = true }, false},
	} {
		if step.do(); p.upkeep.unread() != step.unread {
			t.Errorf("%s: unread is %v", step.name, !step.unread)
		}
	}
}
