package partition

import (
	"errors"
	"fmt"
	"math"
	"path"
	"syscall"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/partition/catchup"
	"github.com/chronik-go/chronik/internal/partition/state"
	"github.com/chronik-go/chronik/internal/raft/transport"
	"github.com/chronik-go/chronik/internal/storage/extent"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// behindLogStart makes node 1 end below the leader's log start, with records of its own.
func behindLogStart(t *testing.T) *cluster {
	c := newCluster(t, 2, nil)
	c.elect(0, false)
	c.fill(4)
	c.nodes[1].apply()
	c.nodes[1].m.Pinned(testGroup, 0)
	c.settle()
	c.fill(60)
	c.leader.p.DeleteRecords(100, func(_ int64, err error) {
		if err != nil {
			t.Error(err)
		}
	})
	c.propose(false)
	c.commit()
	c.leader.apply()
	return c
}

func TestFollowerBelowTheLogStartIsResynchronisedWhole(t *testing.T) {
	c := behindLogStart(t)
	f := c.nodes[1]
	snap, r := c.stage(1, 0)
	c.fetched(r)
	if res, err := f.p.Fetch(FetchRequest{Offset: 0, MaxBytes: 1, CurrentLeaderEpoch: -1,
		LastFetchedEpoch: -1, Follower: true}); err != nil || len(res.Records) == 0 {
		t.Fatalf("the old state must serve until Install: %v", err)
	}
	if err := f.install(snap); err != nil {
		t.Fatal(err)
	}
	if f.p.LogStart() != 100 || f.p.HighWatermark() != 192 {
		t.Fatalf("log from %d to %d", f.p.LogStart(), f.p.HighWatermark())
	}
	c.settle()
	if names, err := f.fs.List("/data/t/0.7"); err != nil || len(names) != 1 {
		t.Fatalf("generations left: %v, %v", names, err)
	}
	c.fill(3)
	f.apply()
	if string(c.nodes[0].encoded()) != string(f.encoded()) {
		t.Fatal("states differ")
	}
	if string(c.nodes[0].from(100)) != string(f.from(100)) {
		t.Fatal("records differ")
	}
	f.crash(9, false)
	f.apply()
	if f.p.LogStart() != 100 || f.p.HighWatermark() != c.leader.p.HighWatermark() {
		t.Fatalf("after a power cut: log from %d to %d", f.p.LogStart(), f.p.HighWatermark())
	}
}

func TestLogStartThatPassesTheFetchStartsItOver(t *testing.T) {
	c := behindLogStart(t)
	f := c.nodes[1]
	snap, r := c.stage(1, 0)
	for range 12 {
		f.m.Step()
		if len(c.net) > 0 {
			c.deliver()
		}
		c.nodes[0].m.Step()
	}
	c.leader.p.DeleteRecords(180, func(int64, error) {})
	c.propose(false)
	c.commit()
	c.leader.apply()
	c.fetched(r)
	if err := f.install(snap); err != nil {
		t.Fatal(err)
	}
	f.apply()
	if f.p.LogStart() != 180 || f.p.HighWatermark() != 192 {
		t.Fatalf("log from %d to %d", f.p.LogStart(), f.p.HighWatermark())
	}
	if string(c.nodes[0].encoded()) != string(f.encoded()) {
		t.Fatal("states differ")
	}
}

func TestWholeResyncWhenTheLeaderHasDeletedEverything(t *testing.T) {
	c := behindLogStart(t)
	c.leader.p.DeleteRecords(-1, func(int64, error) {})
	c.propose(false)
	c.commit()
	c.leader.apply()
	f := c.nodes[1]
	snap, r := c.stage(1, 0)
	c.fetched(r)
	if err := f.install(snap); err != nil {
		t.Fatal(err)
	}
	c.fill(2)
	f.apply()
	if f.p.LogStart() != 192 || f.p.HighWatermark() != 198 {
		t.Fatalf("log from %d to %d", f.p.LogStart(), f.p.HighWatermark())
	}
}

// Nothing depends on the new directory yet, so that an error there ends only the attempt.
func TestFailedStagingDirectoryDoesNotStopTheNode(t *testing.T) {
	c := behindLogStart(t)
	f := c.nodes[1]
	_, r := c.stage(1, 0)
	f.fs.Inject(vfs.Fault{Ops: vfs.OpMkdir})
	c.settle()
	if r.n != 1 || !errors.Is(r.err, ErrStorage) || f.fatal != nil {
		t.Fatalf("%+v, fatal %v", r, f.fatal)
	}
	snap, again := c.stage(1, 0)
	c.fetched(again)
	if err := f.install(snap); err != nil {
		t.Fatal(err)
	}
}

// A sync that fails while a new generation is filled stops the node like any other. Nothing may be
// flushed through these files again, so that all later attempts would fail too.
func TestFailedSyncOfAStagedGenerationStopsTheNode(t *testing.T) {
	for _, file := range []string{"*.log", "*.seal"} {
		c := behindLogStart(t)
		f := c.nodes[1]
		_, r := c.stage(1, 0)
		f.fs.Inject(vfs.Fault{Ops: vfs.OpSync, Match: file, Err: syscall.EIO})
		for i := 0; i < 600 && r.n == 0; i++ {
			c.settle()
			c.advance(100 * time.Millisecond)
		}
		if r.n != 1 || !errors.Is(r.err, ErrStorage) || f.fatal == nil {
			t.Fatalf("%s: %+v, fatal %v", file, r, f.fatal)
		}
	}
}

// A follower's log is not the beginning of the leader's, which can only be damage that no CRC
// shows. It must not be completed by a delta: the follower fetches a full copy, and gives up its
// own records.
func TestFollowerWhoseLogDiffersIsFetchedWhole(t *testing.T) {
	c := newCluster(t, 2, nil)
	c.elect(0, false)
	c.fill(5)
	f := c.nodes[1]
	f.apply()
	odd := makeBatch(t, batchSpec{records: 1, value: "not the leader's"})
	record.SetOffset(odd, 15, 2)
	if err := f.p.current().Append(odd, extent.Location{}, false); err != nil { // ends inside a batch of the leader's
		t.Fatal(err)
	}
	c.fill(40)
	snap, r := c.stage(1, 0)
	c.fetched(r)
	if f.p.current().Number != 0 || f.p.HighWatermark() != 15 {
		t.Fatal("visible before it is installed")
	}
	if err := f.install(snap); err != nil {
		t.Fatal(err)
	}
	if f.p.current().Number != snap.GetMetadata().GetIndex() {
		t.Fatalf("generation %d", f.p.current().Number)
	}
	c.agree()
	f.crash(3, false)
	f.apply()
	c.agree()
}

// A power cut at any step of a catch-up, before or after the log's snapshot mark, leaves the old
// state or the new one.
func TestPowerCutDuringCatchUpGivesOldStateOrNew(t *testing.T) {
	scenarios := map[string]func(t *testing.T) *cluster{
		"whole": behindLogStart,
		"delta": func(t *testing.T) *cluster {
			c := newCluster(t, 2, nil)
			c.elect(0, false)
			c.fill(4)
			c.nodes[1].apply()
			c.nodes[1].m.Pinned(testGroup, 0)
			c.settle()
			c.fill(60)
			return c
		},
	}
	for name, make := range scenarios {
		t.Run(name, func(t *testing.T) {
			c := make(t)
			f := c.nodes[1]
			oldCP := f.cp
			snap, r := c.stage(1, 0)
			seed := uint64(0)
			check := func(cp wal.Checkpoint, end int64) {
				t.Helper()
				for range 2 {
					seed++
					n := &node{c: c, id: 1, fs: f.fs.CrashClone(seed), cp: cp, known: true}
					if err := n.tryOpen(); err != nil {
						t.Fatalf("seed %d, checkpoint %d: %v", seed, cp.Index, err)
					}
					n.p, _ = n.m.Lookup("t", 0)
					n.applied = cp.Index
					if n.p.HighWatermark() != end {
						t.Fatalf("seed %d: high watermark %d, want %d", seed, n.p.HighWatermark(), end)
					}
					n.apply()
					if string(n.encoded()) != string(c.nodes[0].encoded()) {
						t.Fatalf("seed %d: state differs after replay", seed)
					}
					if string(c.nodes[0].from(150)) != string(n.from(150)) {
						t.Fatalf("seed %d: records differ", seed)
					}
					if err := n.p.Close(); err != nil {
						t.Fatal(err)
					}
				}
			}
			for i := 0; i < 3000 && r.n == 0; i++ {
				f.m.Step()
				if i%4 == 0 {
					check(oldCP, 12)
				}
				c.nodes[0].m.Step()
				if len(c.net) > 0 {
					c.deliver()
				}
			}
			if r.n != 1 || r.err != nil {
				t.Fatalf("%+v", r)
			}
			check(oldCP, 12) // staged, raft has not taken it
			f.mark(snap)
			check(f.cp, 192) // marked, not installed
			if err := f.p.Install(snap); err != nil {
				t.Fatal(err)
			}
			f.applied = snap.GetMetadata().GetIndex()
			for range 10 {
				check(f.cp, 192)
				f.m.Step()
			}
			c.fill(1)
			f.apply()
			f.m.Pinned(testGroup, 0)
			c.settle()
			if f.cp.Index != c.lastIndex() || string(f.cp.State) == string(snap.Data) {
				t.Fatal("no checkpoint of its own after the next entry")
			}
			check(f.cp, 195)
		})
	}
}

// After a delta is installed, the log's checkpoint holds the leader's state until the next one is
// durable. If the next catch-up begins a new generation before that, a crash leaves two
// generations.
func TestPowerCutInTheStagingAfterAnInstalledDelta(t *testing.T) {
	for seed := range uint64(12) {
		c := newCluster(t, 2, nil)
		c.elect(0, false)
		c.fill(40)
		f := c.nodes[1]
		snap, r := c.stage(1, 0)
		c.fetched(r)
		if err := f.install(snap); err != nil {
			t.Fatal(err)
		}
		f.holdCP = true
		c.settle()
		end := f.p.HighWatermark()
		c.fill(60)
		c.leader.p.DeleteRecords(250, func(int64, error) {})
		c.propose(false)
		c.commit()
		c.leader.apply()
		_, again := c.stage(1, 0)
		gens, err := []uint64(nil), error(nil)
		for range 12 { // begun, not done
			f.m.Step()
			if gens, err = f.p.store.Numbers(); len(gens) == 2 {
				break
			}
			c.nodes[0].m.Step()
			if len(c.net) > 0 {
				c.deliver()
			}
		}
		if err != nil || len(gens) != 2 || again.n != 0 {
			t.Fatalf("generations %v, %v, staging ended %d times", gens, err, again.n)
		}
		if st, _ := state.Decode(f.cp.State); st.Replica == f.p.self {
			t.Fatal("the checkpoint is not the leader's: the test shows nothing")
		}
		f.crash(seed, seed%3 == 0)
		if f.p.HighWatermark() != end {
			t.Fatalf("seed %d: came back with %d, not %d", seed, f.p.HighWatermark(), end)
		}
		if gens, _ := f.p.store.Numbers(); len(gens) != 1 {
			t.Fatalf("generations %v", gens)
		}
		snap, r = c.stage(1, 0)
		c.fetched(r)
		if err := f.install(snap); err != nil {
			t.Fatal(err)
		}
		c.agree()
	}
}

// The leader moves its log start while a follower fetches a full copy, which then begins again from
// the new one. The snapshot that is installed in the end still names the old log start. After a
// power cut, before or after the follower's own checkpoint, the missing records must not look like
// damage.
func TestPowerCutAfterTheLogStartPassedAWholeFetch(t *testing.T) {
	for name, to := range map[string]int64{"some left": 180, "nothing left": -1} {
		t.Run(name, func(t *testing.T) {
			c := behindLogStart(t)
			f := c.nodes[1]
			snap, r := c.stage(1, 0)
			for range 12 {
				f.m.Step()
				if len(c.net) > 0 {
					c.deliver()
				}
				c.nodes[0].m.Step()
			}
			c.leader.p.DeleteRecords(to, func(int64, error) {})
			c.propose(false)
			c.commit()
			c.leader.apply()
			start := c.leader.p.LogStart()
			c.fetched(r)
			f.mark(snap)
			f.crash(1, false) // marked, not installed
			if got := f.p.LogStart(); got < 100 || got > start || f.p.HighWatermark() != 192 {
				t.Fatalf("after a cut before Install: log from %d to %d", got, f.p.HighWatermark())
			}
			f.p.manager.Pinned(testGroup, 0)
			c.settle() // its own checkpoint, of the snapshot's index or not
			f.crash(2, false)
			f.apply()
			c.settle()
			f.crash(3, false)
			f.apply()
			if f.p.LogStart() != start || f.p.HighWatermark() != 192 {
				t.Fatalf("log from %d to %d, want %d to 192", f.p.LogStart(), f.p.HighWatermark(), start)
			}
			if string(c.nodes[0].encoded()) != string(f.encoded()) || string(c.nodes[0].from(start)) != string(f.from(start)) {
				t.Fatal("state or records differ")
			}
		})
	}
}

// A replica gets the entries from a new leader while it fetches a full copy, so raft ignores the
// snapshot. Nothing is written afterwards. The copy must not keep its space, or hold up tombstones.
func TestAFullCopyThatEntriesHaveOvertakenIsRemoved(t *testing.T) {
	for _, newLeader := range []bool{true, false} {
		c := newCluster(t, 3, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true} })
		c.elect(0, false)
		l, f := c.nodes[0], c.nodes[2]
		for range 10 {
			c.write("k", nil)
		}
		l.p.DeleteRecords(5, func(int64, error) {})
		c.propose(false)
		c.commit()
		l.apply()
		c.write("gone", nil)
		for range 60 {
			c.write("k", make([]byte, 100))
		}
		c.drop = func(transport.Envelope) int { return 0 }
		_, r := c.stage(2, 0)
		c.settle()
		if newLeader {
			c.elect(1, false)
		}
		c.flow()
		c.drop = nil
		c.fetched(r)
		c.advance(2 * time.Minute)
		c.cleanedByAll()
		c.cleanedByAll()
		if numbers, err := f.p.store.Numbers(); err != nil || len(numbers) != 1 || l.has("gone=") {
			t.Errorf("new leader: %v: generations %v, %v; the tombstone stays: %v", newLeader, numbers, err, l.has("gone="))
		}
	}
}

// A delta turns into a full copy, and a trim overtakes that copy. It must begin again at the new
// log start, and not where the replica's old log ends.
func TestATrimDuringAFullCopyLosesNoRecordBehindIt(t *testing.T) {
	c := newCluster(t, 2, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true} })
	c.elect(0, false)
	l, f := c.nodes[0], c.nodes[1]
	for i := range 60 {
		c.write(fmt.Sprint("stays", i), make([]byte, 100))
	}
	f.apply()
	c.write("gone", nil)
	for range 60 {
		c.write("k", make([]byte, 100))
	}
	c.advance(10 * time.Second)
	l.removeTombstonesAlone()
	chunks := 0
	c.drop = func(env transport.Envelope) int {
		if env.Kind != transport.KindDeltaChunk {
			return 1
		}
		if chunk, _ := catchup.DecodeChunk(env.Body); chunk.From < 59 { // of the full copy
			chunks++
		}
		return min(1, max(0, 2-chunks))
	}
	snap, r := c.stage(1, 0)
	c.settle()
	l.p.DeleteRecords(30, func(int64, error) {})
	c.propose(false)
	c.commit()
	l.apply()
	c.drop = nil
	c.fetched(r)
	if err := f.install(snap); err != nil {
		t.Fatal(err)
	}
	f.apply()
	if got, want := len(f.values()), len(l.values()); got != want || len(f.p.Damage()) > 0 {
		t.Errorf("the copy has %d of %d records; damage: %+v", got, want, f.p.Damage())
	}
}

// copyWhole has a follower fetch a full copy: the first chunk of its delta names a high horizon.
func (nd *node) copyWhole() {
	nd.c.t.Helper()
	if err := nd.install(nd.stageWhole()); err != nil {
		nd.c.t.Fatal(err)
	}
}

// stageWhole is copyWhole without the installation.
func (nd *node) stageWhole() *raftpb.Snapshot {
	c := nd.c
	c.t.Helper()
	for range 3 {
		c.write("k", make([]byte, 100))
	}
	drop, full := c.drop, false
	c.drop = func(env transport.Envelope) int {
		if chunk, err := catchup.DecodeChunk(env.Body); env.Kind == transport.KindDeltaChunk && err == nil && !full && int(env.To-100) == nd.id {
			full, chunk.Horizon = true, math.MaxInt32
			env.Body = chunk.Encode()
			c.net = append(c.net, message{to: nd.id, from: c.leader.id, env: env})
			return 0
		}
		if drop == nil {
			return 1
		}
		return drop(env)
	}
	snap, r := c.stage(nd.id, c.leader.id)
	c.fetched(r)
	return snap
}

// All files of an idle full copy are lost, which must not pass for a later log start.
func TestAFullCopyLosesAllItsFiles(t *testing.T) {
	c := newCluster(t, 3, nil)
	c.elect(0, false)
	c.writeLasting(5)
	c.leader.p.DeleteRecords(4, func(int64, error) {})
	c.writeLasting(1)
	f := c.nodes[2]
	snap, r := c.stage(2, 0)
	c.fetched(r)
	if err := f.install(snap); err != nil {
		t.Fatal(err)
	}
	c.advance(time.Minute)
	dir := f.p.current().Dir()
	f.down(0, true)
	if err := errors.Join(f.fs.RemoveAll(dir), f.fs.MkdirAll(dir)); err != nil {
		t.Fatal(err)
	}
	f.open()
	f.crash(0, true)
	c.advance(time.Minute)
	if start, unreadable := f.p.LogStart(), f.readAll(); start != 4 || unreadable > 0 {
		t.Errorf("the log starts at %d, want 4; %d offsets are unreadable", start, unreadable)
	}
}

// A replica is killed after a full copy, and loses the first file. The next start flushes, and is
// killed before its checkpoint is durable. The loss must still not pass for a later log start.
func TestALostFirstFileOfAFullCopyOutlivesAFlush(t *testing.T) {
	c := newCluster(t, 2, nil)
	c.elect(0, false)
	write := func() {
		c.send(batchSpec{value: string(make([]byte, 3<<10))}) // one batch in each file
		c.propose(false)
		c.commit()
		c.leader.apply()
	}
	for range 3 {
		write()
	}
	c.leader.p.DeleteRecords(1, func(int64, error) {})
	c.propose(false)
	c.commit()
	c.leader.apply()
	f := c.nodes[1]
	snap, r := c.stage(1, 0)
	c.fetched(r)
	f.mark(snap)
	name := path.Join(f.p.store.Path(snap.GetMetadata().GetIndex()), "00000000000000000001.log")
	f.down(1, true)
	if err := f.fs.Remove(name); err != nil {
		t.Fatal(err)
	}
	f.open()
	c.drop, f.holdCP = nothing, true
	write()
	f.apply()
	f.flush()
	f.crash(0, true)
	if d := f.p.Damage(); len(d) == 0 || f.p.LogStart() != 1 {
		t.Errorf("the log starts at %d, damage %+v", f.p.LogStart(), d)
	}
}
