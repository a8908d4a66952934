package partition

import (
	"errors"
	"path/filepath"
	"reflect"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/partition/state"
	"github.com/chronik-go/chronik/internal/storage/migrate"
)

// A checkpoint is written after the flush of what it covers, so that records that are missing below
// it were lost. The replica still starts, since its raft log is complete. It answers that these
// records, and no others, can't be read.
func TestSegmentShorterThanItsCheckpointIsDamage(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.elect(0, false)
	c.send(batchSpec{records: 2})
	c.flow()
	nd := c.leader
	nd.m.Pinned(testGroup, 0)
	c.settle()
	nd.down(0, true)
	dir := "/data/t/0.7/0000000000000000"
	names, err := nd.fs.List(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range names {
		if err := nd.fs.Remove(dir + "/" + n); err != nil {
			t.Fatal(err)
		}
	}
	nd.open()
	c.elect(0, false)
	c.send(batchSpec{records: 3})
	c.flow()
	c.settle()
	p := nd.p
	if _, err := p.Fetch(FetchRequest{Offset: 0, MaxBytes: 1 << 20, CurrentLeaderEpoch: -1,
		LastFetchedEpoch: -1}); !errors.Is(err, ErrDamaged) || !errors.Is(err, ErrStorage) {
		t.Fatalf("got %v", err)
	}
	if res, err := p.Fetch(FetchRequest{Offset: 2, MaxBytes: 1 << 20, CurrentLeaderEpoch: -1,
		LastFetchedEpoch: -1}); err != nil || len(res.Records) == 0 || res.HighWatermark != 5 {
		t.Fatalf("got %+v, %v", res, err)
	}
	if d := p.Damage(); len(d) != 1 || d[0].From != 0 || d[0].To != 2 {
		t.Fatalf("damage %+v", d)
	}
}

func TestRecordsOfAGroupWhoseLogIsGoneAreNotOverwritten(t *testing.T) {
	c := newCluster(t, 1, unbuffered)
	c.elect(0, false)
	c.send(batchSpec{})
	c.flow()
	nd := c.leader
	nd.down(0, true)
	nd.known = false
	if err := nd.tryOpen(); !errors.Is(err, ErrDamaged) {
		t.Fatalf("got %v", err)
	}
}

func TestOpenRefusesAReplicaTheImageDoesNotName(t *testing.T) {
	c := newCluster(t, 1, nil)
	topic, part := c.topic()
	self := part.Replicas[0]
	self.ID++
	m, err := NewManager(c.nodes[0].m.cfg)
	if err != nil {
		t.Fatal(err)
	}
	if err := m.Open(topic, part, self); err == nil {
		t.Fatal("accepted")
	}
	self = part.Replicas[0]
	self.Dir[0]++ // a wiped disk under the same node id
	if err := m.Open(topic, part, self); err == nil {
		t.Fatal("accepted")
	}
}

// After a power cut any of the unsynced names may be there or not: a later segment may survive the
// first one.
func TestMissingFirstSegment(t *testing.T) {
	for _, flushed := range []bool{false, true} {
		c := newCluster(t, 1, unbuffered)
		c.elect(0, false)
		nd := c.nodes[0]
		c.fill(5)
		if flushed {
			nd.m.Pinned(testGroup, 0)
			c.settle()
		}
		c.fill(100)
		first := filepath.Join(nd.p.current().Dir(), "00000000000000000000.log")
		nd.down(0, true)
		if err := nd.fs.Remove(first); err != nil {
			t.Fatal(err)
		}
		nd.open()
		nd.apply()
		if flushed { // records that the checkpoint promises are gone
			if d := nd.p.Damage(); len(d) != 1 || d[0].From != 0 || d[0].To != 15 || nd.p.LogStart() != 0 || nd.p.HighWatermark() != 315 {
				t.Fatalf("damage %+v in [%d, %d)", d, nd.p.LogStart(), nd.p.HighWatermark())
			}
			continue
		}
		if nd.p.LogStart() != 0 || nd.p.HighWatermark() != 315 || len(nd.contents()) == 0 {
			t.Fatalf("came back with [%d, %d)", nd.p.LogStart(), nd.p.HighWatermark())
		}
	}
}

func TestChooseGeneration(t *testing.T) {
	own := func(gen uint64, start, end int64) state.State {
		return state.State{Replica: 1, Generation: gen, Index: 50, Start: start, End: end}
	}
	foreign := func(end int64) state.State { return state.State{Replica: 2, Generation: 3, Index: 50, End: end} }
	for _, x := range []struct {
		st    state.State
		fresh bool
		gens  []uint64
		want  int64 // -1: damage
	}{
		{own(7, 0, 9), false, []uint64{7}, 7},
		{own(7, 0, 9), false, []uint64{7, 60}, 7},
		{own(7, 0, 9), false, []uint64{60}, -1},
		{own(7, 9, 9), false, nil, 7}, // nothing in it, so nothing was synced
		{foreign(9), false, []uint64{7, 50}, 50},
		{foreign(9), false, []uint64{50}, 50},
		{foreign(9), false, []uint64{7}, 7},
		{foreign(9), false, []uint64{7, 60}, 7},
		{foreign(9), false, []uint64{60}, -1},
		{foreign(9), false, nil, -1},
		{foreign(0), false, nil, 0},
		{state.State{Replica: 2, Generation: 3, Index: 50, Start: 9, End: 9}, false, nil, 0},
		{state.State{Replica: 2, Generation: 50, Index: 50, End: 9}, false, []uint64{50}, 50}, // a copy of a copy
		{foreign(9), false, []uint64{7, 8}, -1},
		{state.State{}, true, nil, 0},
		{state.State{}, true, []uint64{0, 60}, 0},
		{state.State{}, true, []uint64{60}, -1},
	} {
		s := Summary{New: x.fresh, Writer: x.st.Replica, Generation: x.st.Generation, Index: x.st.Index, Start: x.st.Start, End: x.st.End}
		gen, _, err := migrate.Generation(migrate.Checkpoint(s), 1, x.gens)
		if (err != nil) != (x.want < 0) || err == nil && int64(gen) != x.want {
			t.Errorf("%+v of %v: %d, %v; want %d", x.st, x.gens, gen, err, x.want)
		}
		// So does a tool that does not know which replica it is.
		told, copied, ok := s.Directory(0, x.gens)
		if ok != (x.want >= 0) || ok && int64(told) != x.want && len(x.gens) > 0 || copied != (x.want == 50) {
			t.Errorf("%+v of %v: a tool takes %d (a full copy: %v), %v; want %d", x.st, x.gens, told, copied, ok, x.want)
		}
	}
}

// The manager's workers and the scrubber may use a partition while it is being registered with
// Raft. Raft must learn of each change of its health all the same.
func TestHealthThatChangesDuringTheStart(t *testing.T) {
	start := func(t *testing.T) (*cluster, *node) {
		c := newCluster(t, 3, nil)
		c.elect(0, false)
		c.fillAll(50)
		c.flushAll()
		return c, c.nodes[1]
	}
	work := func(nd *node, _ *Partition) {
		for nd.m.Step() {
		}
	}
	t.Run("marked damage is gone", func(t *testing.T) {
		c, nd := start(t)
		name, at := nd.position(3)
		nd.flip(name, at, 1)
		nd.scrub()
		nd.flip(name, at, 1)
		nd.p.upkeep.flush()
		c.registering = work
		nd.crash(1, true)
		c.advance(time.Hour)
		if nd.unfit || len(nd.p.Damage()) > 0 {
			t.Fatalf("unfit: %v, damage: %+v", nd.unfit, nd.p.Damage())
		}
	})
	t.Run("marked damage is repaired at once", func(t *testing.T) {
		c, nd := start(t)
		nd.damageAt(3)
		nd.p.upkeep.flush()
		c.registering = work
		nd.crash(1, true)
		c.settle()
		if nd.unfit || len(nd.p.Damage()) > 0 {
			t.Fatalf("unfit: %v, damage: %+v", nd.unfit, nd.p.Damage())
		}
	})
	t.Run("damage is found", func(t *testing.T) {
		c, nd := start(t)
		c.registering = func(nd *node, p *Partition) {
			nd.p = p
			nd.damageAt(3)
		}
		nd.crash(1, true)
		if !nd.unfit {
			t.Fatal("a damaged replica counts as sound")
		}
	})
}

// A flush that becomes due before the registration can't write a checkpoint. The partition stays
// dirty, so later entries do not ask for another flush.
func TestAFlushThatBecomesDueDuringTheStart(t *testing.T) {
	c := newCluster(t, 1, nil)
	nd := c.nodes[0]
	c.registering = func(nd *node, p *Partition) {
		nd.m.markDirty(p) // as maintenance and the scrubber do
		c.advance(10 * time.Second)
	}
	nd.crash(1, true)
	c.elect(0, false)
	c.fill(5)
	c.advance(2 * time.Minute)
	if nd.cp.Index != nd.applied {
		t.Fatalf("the checkpoint is at %d of %d", nd.cp.Index, nd.applied)
	}
}

func TestADirectoryThatIsLostDuringTheStart(t *testing.T) {
	c := newCluster(t, 3, nil)
	nd := c.nodes[1]
	c.registering = func(nd *node, p *Partition) {
		nd.p = p
		nd.lose("")
		nd.scrub()
	}
	nd.crash(1, true)
	if !nd.fenced {
		t.Fatal("Raft has not fenced the replica")
	}
}

// A node stops before a partition's first checkpoint, and the disk can't read its file. The
// write-ahead log has all records, so the start needs none of those bytes.
func TestABadPageBeforeTheFirstCheckpointIsCutOff(t *testing.T) {
	c := newCluster(t, 1, unbuffered)
	nd := c.nodes[0]
	c.elect(0, false)
	c.writeKeys("a", "b")
	before := nd.values()
	nd.down(0, true)
	fault := nd.fs.Inject(vfs.Fault{Ops: vfs.OpRead, Match: "*.log", Count: -1})
	nd.known = false // without that log, the file is the only copy
	if nd.tryOpen() == nil {
		t.Fatal("the only copy was cut")
	}
	nd.stop()
	nd.known = true
	nd.open()
	fault.Remove()
	c.elect(0, false)
	if got := nd.values(); !reflect.DeepEqual(got, before) {
		t.Errorf("records %v, want %v", got, before)
	}
}
