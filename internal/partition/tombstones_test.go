package partition

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/partition/catchup"
	"github.com/chronik-go/chronik/internal/transport"
)

// deleteKey writes a record, its tombstone and enough to seal their segments, on all replicas.
func (c *cluster) deleteKey(key string) {
	c.t.Helper()
	c.write(key, []byte("old"))
	for i := range 30 { // they stay, so that the tombstone is in another segment
		c.write(fmt.Sprint("stays", key, i), make([]byte, 100))
	}
	c.write(key, nil)
	for range 30 {
		c.write("k", make([]byte, 100))
	}
	c.flow()
	c.advance(10 * time.Second)
}

// Each pass over a busy topic meets new tombstones, so that the time of the youngest never comes.
// The older ones must go all the same.
func TestOldTombstonesGoWhileNewOnesCome(t *testing.T) {
	for _, replicas := range []int{1, 3} {
		c := newCluster(t, replicas, func(c *cluster) {
			c.cfg.Compaction = Compaction{Enabled: true, Only: true, DeleteRetention: 5 * time.Minute}
		})
		c.elect(0, false)
		for i := range 4 {
			c.deleteKey(fmt.Sprint("gone", i))
			c.cleanedByAll()
		}
		for _, nd := range c.nodes {
			if nd.has("gone0=") || !nd.has("gone1=") {
				t.Errorf("node %d of %d has the expired tombstone: %v, the next one: %v", nd.id, replicas, nd.has("gone0="), nd.has("gone1="))
			}
		}
	}
}

// A replica that does not answer is removed. It must no longer hold up tombstones under the same
// leader. But another replica may have fetched a deleted record from it since its own answer.
func TestARemovedReplicaHoldsUpNoTombstone(t *testing.T) {
	for _, repaired := range []bool{false, true} {
		c := newCluster(t, 3, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true, Only: true} })
		c.elect(0, false)
		l, f := c.nodes[0], c.nodes[1]
		c.deleteKey("gone")
		l.clean()
		f.clean()
		c.advance(3 * time.Minute)
		c.drop = func(env transport.Envelope) int {
			if env.Kind == transport.KindProof && env.To == 102 || env.Kind == transport.KindDeltaRequest && env.To == 100 {
				return 0
			}
			return 1
		}
		c.advance(2 * time.Minute)
		if repaired {
			f.damageAt(1) // together with the gap in front of it
			c.advance(5 * time.Minute)
			if len(f.p.Damage()) > 0 || !f.has("gone=old") {
				t.Fatalf("the repair has not brought the record back: %+v", f.p.Damage())
			}
		}
		c.nodes[2].stop()
		c.nodes = c.nodes[:2]
		c.advance(3 * time.Minute)
		if l.clean(); l.has("gone=") != repaired {
			t.Errorf("repaired=%v: the leader has the tombstone: %v", repaired, !repaired)
		}
	}
}

// A replica has joined under an earlier leader, and has fetched a record. The present leader's
// metadata image is from before that. The record's tombstone must wait for this replica too.
func TestATombstoneWaitsForAMemberThatTheMetadataLack(t *testing.T) {
	c := newCluster(t, 3, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true, Only: true} })
	c.elect(0, false)
	c.write("gone", []byte("old"))
	c.flow()
	joined := c.nodes[2]
	c.unlisted = joined
	c.elect(1, false)
	c.write("gone", nil)
	for range 60 {
		c.write("k", make([]byte, 100))
	}
	c.nodes[0].apply()
	c.advance(10 * time.Second)
	c.cleanedByAll()
	c.cleanedByAll()

	c.unlisted = nil
	snap, r := c.stage(2, 1)
	c.fetched(r)
	if err := joined.install(snap); err != nil {
		t.Fatal(err)
	}
	for range 60 { // they seal the segment that has got the tombstone
		c.write("k", make([]byte, 100))
	}
	c.flow()
	c.advance(10 * time.Second)
	c.cleanedByAll()
	c.cleanedByAll()
	for _, nd := range c.nodes {
		if nd.has("gone=old") || nd.has("gone=") {
			t.Errorf("node %d has the deleted record: %v, its tombstone: %v", nd.id, nd.has("gone=old"), nd.has("gone="))
		}
	}
}

// The group has removed a replica that never compacted, and then a tombstone. A follower's metadata
// still list that replica. A repair must not fetch the deleted record from there.
func TestARemovedReplicaIsNoSourceOfARepair(t *testing.T) {
	c := newCluster(t, 3, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true, Only: true} })
	c.elect(0, false)
	l, f := c.nodes[0], c.nodes[1]
	c.deleteKey("gone")
	c.removed = c.nodes[2]
	for range 2 {
		l.clean()
		f.clean()
		c.advance(3 * time.Minute)
	}
	if f.has("gone=") {
		t.Fatal("the tombstone is still there")
	}
	c.drop = func(env transport.Envelope) int {
		if env.Kind == transport.KindDeltaRequest && env.To == 100 {
			return 0
		}
		return 1
	}
	f.damageAt(1) // together with the gap in front of it
	c.advance(3 * time.Minute)
	c.drop = nil
	c.advance(3 * time.Minute)
	if d := f.p.Damage(); len(d) > 0 || f.has("gone=old") {
		t.Errorf("damage %+v; without any, the deleted record is back", d)
	}
}

// A follower hears from the leader, but has not applied the removal of a replica that never
// compacted. It may still fetch a deleted record from there, so the tombstone must wait.
func TestATombstoneWaitsUntilAllKnowOfARemoval(t *testing.T) {
	c := newCluster(t, 3, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true, Only: true} })
	c.elect(0, false)
	l, f := c.nodes[0], c.nodes[1]
	c.deleteKey("gone")
	c.write("k", nil) // stands for the change of members
	c.removed, c.removedAt = c.nodes[2], c.lastIndex()
	compact := func() {
		for range 2 {
			l.clean()
			f.clean()
			c.advance(3 * time.Minute)
		}
	}
	compact()
	c.drop = func(env transport.Envelope) int {
		if env.Kind == transport.KindDeltaRequest && env.To == 100 {
			return 0
		}
		return 1
	}
	f.damageAt(1) // together with the gap in front of it
	c.advance(3 * time.Minute)
	f.apply()
	compact()
	if d := f.p.Damage(); len(d) > 0 || f.has("gone=old") || f.has("gone=") {
		t.Errorf("damage %+v; the deleted record is there: %v, its tombstone: %v", d, f.has("gone=old"), f.has("gone="))
	}
}

// A replica loses power after the removal of one that never compacted, and with it the checkpoints
// that had no fsync. It begins a repair before it has applied the removal again.
func TestARestartMakesNoRemovedReplicaASource(t *testing.T) {
	for _, restarts := range []int{0, 1} { // the leader, a follower
		c := newCluster(t, 3, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true, Only: true} })
		c.elect(0, false)
		nd, other := c.nodes[restarts], c.nodes[1-restarts]
		c.deleteKey("gone")
		nd.holdCP = true
		c.write("k", nil) // stands for the change of members
		c.flow()
		c.removed, c.removedAt = c.nodes[2], c.lastIndex()
		for range 3 {
			nd.clean()
			other.clean()
			c.advance(2 * time.Minute)
			if slices.ContainsFunc(nd.cps, func(w checkpointWrite) bool { return w.done != nil }) {
				nd.syncCP(len(nd.cps))
			}
			c.advance(2 * time.Minute)
		}
		if nd.has("gone=") {
			t.Fatalf("node %d: the tombstone is still there", restarts)
		}
		nd.crash(0, false)
		c.drop = func(env transport.Envelope) int {
			if env.Kind == transport.KindDeltaRequest && env.To == uint64(100+other.id) {
				return 0
			}
			return 1
		}
		nd.damageAt(1) // together with the gap in front of it
		c.advance(time.Minute)
		c.drop = nil
		nd.apply()
		c.advance(time.Minute)
		if d := nd.p.Damage(); len(d) > 0 || nd.has("gone=old") {
			t.Errorf("node %d: damage %+v; without any, the deleted record is back", restarts, d)
		}
	}
}

// A coordinator's load reads a record just before a pass removes it. The other replica must keep
// the tombstone until the load ends, because a repair may take the rest of the log from there.
func TestARepairDuringAPauseRemovesNoTombstone(t *testing.T) {
	c := newCluster(t, 2, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true, Only: true} })
	c.elect(0, false)
	l, f := c.nodes[0], c.nodes[1]
	c.deleteKey("gone")
	const tombstone = 31
	f.clean()
	resume := l.p.PauseCompaction()
	l.clean() // the pass that was under way
	c.advance(3 * time.Minute)
	f.clean()
	l.damageAt(tombstone)
	c.advance(10 * time.Second)
	if got := l.values()[tombstone]; got != "gone=" || len(l.p.Damage()) > 0 {
		t.Fatalf("after the repair the tombstone's offset has %q; damage: %+v", got, l.p.Damage())
	}
	resume()
	c.cleanedByAll()
	c.cleanedByAll()
	if l.has("gone=") || f.has("gone=") {
		t.Error("the tombstone stays after the pause")
	}
}

// removeTombstonesAlone has a replica remove its tombstones as release e197422 did.
func (nd *node) removeTombstonesAlone() {
	nd.c.t.Helper()
	nd.cleanAlone()
	nd.c.advance(time.Second)
	if nd.cleanAlone().Tombstones == 0 {
		nd.c.t.Fatal("no tombstone was removed")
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

// The leader has removed a tombstone too early, and supplies a repair. It misses one request, which
// a replica answers that still has the deleted record. The two must not be combined.
func TestARepairCombinesNoRecordWithTheGapOfItsTombstone(t *testing.T) {
	c := newCluster(t, 3, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true, Only: true} })
	c.elect(0, false)
	l, f := c.nodes[0], c.nodes[1]
	c.deleteKey("gone")
	l.removeTombstonesAlone()
	requests := 0
	c.drop = func(env transport.Envelope) int {
		if env.Kind != transport.KindDeltaRequest {
			return 1
		}
		if q, _ := catchup.DecodeRequest(env.Body); q.From == 0 && env.To == 100 {
			requests++
			return 0
		}
		return 1
	}
	f.damageAt(10)
	c.advance(3 * time.Minute)
	if d := f.p.Damage(); len(d) > 0 || requests == 0 {
		t.Fatalf("damage %+v, %d requests lost", d, requests)
	}
	if f.has("gone=old") && !f.has("gone=") {
		t.Error("the deleted record is there without its tombstone")
	}
}

// All replicas are damaged at different places, and only the leader has removed a tombstone too
// early. It can't supply everything, so the followers must repair each other first.
func TestReplicasWithAllTombstonesRepairEachOther(t *testing.T) {
	c := newCluster(t, 3, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true, Only: true} })
	c.elect(0, false)
	c.deleteKey("gone")
	c.nodes[0].removeTombstonesAlone()
	for i, offset := range []int64{25, 10, 15} {
		c.nodes[i].damageAt(offset)
	}
	c.advance(3 * time.Minute)
	for _, nd := range c.nodes {
		if d := nd.p.Damage(); len(d) > 0 || nd.has("gone=old") && !nd.has("gone=") {
			t.Errorf("node %d has damage %+v; without any, the deleted record is back", nd.id, d)
		}
	}
}

// A header is damaged, so that the whole segment is fetched. The damage lies behind the tombstones
// that the source has removed too early, but the segment begins in front of them.
func TestARepairOfAWholeSegmentLeavesNoRecordWithoutItsTombstone(t *testing.T) {
	c := newCluster(t, 2, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true, Only: true} })
	c.elect(0, false)
	l, f := c.nodes[0], c.nodes[1]
	c.deleteKey("gone")
	const tombstone = 31
	l.removeTombstonesAlone()
	if err := errors.Join(l.p.current().ForgetHorizon(math.MaxInt64), l.p.current().AllowHoles(0, tombstone+1)); err != nil {
		t.Fatal(err)
	}
	for range 60 {
		c.write("k", make([]byte, 100))
	}
	c.advance(10 * time.Second)
	l.clean()
	snap, r := c.stage(1, 0) // the delta allows gaps in the follower's log
	c.fetched(r)
	if err := f.install(snap); err != nil {
		t.Fatal(err)
	}
	name, at := f.position(tombstone + 3)
	if err := f.fs.FlipBit(name, at+9, 3); err != nil { // in the batch's length
		t.Fatal(err)
	}
	f.scrub()
	if d := f.p.Damage(); len(d) != 1 || d[0].From <= tombstone {
		t.Fatalf("damage %+v", d)
	}
	c.advance(time.Minute)
	if d := f.p.Damage(); len(d) > 0 {
		t.Fatalf("still damaged: %+v", d)
	}
	if f.has("gone=old") && !f.has("gone=") {
		t.Error("the deleted record is there without its tombstone")
	}
}

// The source of a repair sends a deleted record, and then removes its tombstone too early. The
// damaged replica has removed as many, so that only the source's own horizon shows the change.
func TestARepairBeginsAgainWhenItsSourceRemovesATombstone(t *testing.T) {
	c := newCluster(t, 2, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true, Only: true} })
	c.elect(0, false)
	l, f := c.nodes[0], c.nodes[1]
	c.deleteKey("gone")
	f.removeTombstonesAlone()
	sent := false
	c.drop = func(env transport.Envelope) int {
		if env.Kind != transport.KindDeltaChunk {
			return 1
		}
		chunk, _ := catchup.DecodeChunk(env.Body)
		if sent = sent || chunk.From == 0; sent && chunk.From > 0 {
			return 0
		}
		return 1
	}
	f.damageAt(10)
	c.settle()
	l.removeTombstonesAlone()
	c.drop = nil
	c.advance(time.Minute)
	if d := f.p.Damage(); len(d) > 0 || !sent {
		t.Fatalf("damage %+v; the record was sent: %v", d, sent)
	}
	if f.has("gone=old") && !f.has("gone=") {
		t.Error("the deleted record is there without its tombstone")
	}
}

// A repair has given a replica a record and its tombstone again, and its horizon has stayed. It
// sends the record, and then takes the records of a replica that has neither.
func TestARepairBeginsAgainWhenItsSourceLosesATombstoneAgain(t *testing.T) {
	for _, how := range []string{"repair", "repair, horizon at the end", "full copy"} {
		c := newCluster(t, 3, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true, Only: true} })
		c.elect(0, false)
		l, source, f := c.nodes[0], c.nodes[1], c.nodes[2]
		c.deleteKey("gone")
		l.removeTombstonesAlone()
		source.removeTombstonesAlone()
		if how == "repair, horizon at the end" { // as in an idle log whose last record was a tombstone
			if err := source.p.current().AllowHoles(0, source.p.HighWatermark()); err != nil {
				t.Fatal(err)
			}
		}
		asks := func(env transport.Envelope, from, to *node) bool {
			return env.Kind == transport.KindDeltaRequest && int(env.From-100) == from.id && int(env.To-100) == to.id
		}
		c.drop = func(env transport.Envelope) int {
			if asks(env, source, l) {
				return 0
			}
			return 1
		}
		source.damageAt(10)
		c.advance(3 * time.Minute)
		if !source.has("gone=old") {
			t.Fatalf("the repair has not brought the record back: %+v", source.p.Damage())
		}
		sent := false
		c.drop = func(env transport.Envelope) int {
			if asks(env, f, l) || sent && asks(env, f, source) {
				return 0
			}
			if asks(env, f, source) {
				q, _ := catchup.DecodeRequest(env.Body)
				sent = q.From == 0
			}
			return 1
		}
		f.damageAt(10)
		for i := 0; i < 600 && !sent; i++ {
			c.advance(100 * time.Millisecond)
		}
		if how != "full copy" {
			source.damageAt(5)
			c.settle()
		} else {
			source.copyWhole()
		}
		if !sent || source.has("gone=") {
			t.Fatalf("%s: the record was sent: %v; its tombstone is there: %v", how, sent, source.has("gone="))
		}
		c.drop = func(env transport.Envelope) int {
			if asks(env, f, l) {
				return 0
			}
			return 1
		}
		c.advance(3 * time.Minute)
		if d := f.p.Damage(); len(d) > 0 || f.has("gone=old") && !f.has("gone=") {
			t.Errorf("%s: damage %+v; without any, the deleted record is back", how, d)
		}
	}
}

// The source sends a deleted record, takes a full copy from a replica without a horizon, and then
// loses the tombstone by a repair. Its horizon must be higher than it was at first.
func TestAFullCopyHidesNoLaterLossOfATombstone(t *testing.T) {
	c := newCluster(t, 3, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true, Only: true} })
	c.elect(0, false)
	l, source, f := c.nodes[0], c.nodes[1], c.nodes[2]
	c.deleteKey("gone")
	if err := source.p.current().AllowHoles(0, source.p.HighWatermark()); err != nil { // as after a repair
		t.Fatal(err)
	}
	sent, held := false, true
	c.drop = func(env transport.Envelope) int {
		if env.Kind != transport.KindDeltaRequest || env.From != 102 {
			return 1
		}
		if env.To == 100 || sent && held {
			return 0
		}
		q, _ := catchup.DecodeRequest(env.Body)
		sent = sent || q.From == 0
		return 1
	}
	f.damageAt(10)
	for i := 0; i < 600 && !sent; i++ {
		c.advance(100 * time.Millisecond)
	}
	source.copyWhole()
	l.removeTombstonesAlone()
	source.damageAt(5)
	c.settle()
	if !sent || source.has("gone=") {
		t.Fatalf("the record was sent: %v; its tombstone is there: %v", sent, source.has("gone="))
	}
	held = false
	c.advance(3 * time.Minute)
	if d := f.p.Damage(); len(d) > 0 || f.has("gone=old") && !f.has("gone=") {
		t.Errorf("damage %+v; without any, the deleted record is back", d)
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

// The replica that a repair asks first does not answer. The repair waits for it once, and not
// before each chunk.
func TestARepairWaitsOnceForASilentSource(t *testing.T) {
	c := newCluster(t, 3, func(c *cluster) { c.limits.DeltaChunkBytes = 512 })
	c.elect(0, false)
	f := c.nodes[1]
	c.fillAll(50)
	c.advance(10 * time.Second)
	asked := map[int]map[int64]bool{0: {}, 2: {}} // offsets, by replica
	c.drop = func(env transport.Envelope) int {
		if env.Kind != transport.KindDeltaRequest {
			return 1
		}
		q, _ := catchup.DecodeRequest(env.Body)
		if asked[int(env.To-100)][q.From] = true; env.To == 100 {
			return 0
		}
		return 1
	}
	name, _ := f.position(0)
	f.down(0, true)
	if err := f.fs.Remove(name); err != nil {
		t.Fatal(err)
	}
	f.open()
	c.advance(10 * time.Minute)
	if d := f.p.Damage(); len(d) > 0 || len(asked[0]) != 1 || len(asked[2]) < 3 {
		t.Errorf("damage %+v; the offsets that each replica was asked for: %v", d, asked)
	}
}

// A follower's answer is lost while it does not know of a removal. It then fetches a deleted record
// from the removed replica. Asked again, it must not answer for the files from before that.
func TestARepeatedAnswerHidesNoRepairFromARemovedReplica(t *testing.T) {
	c := newCluster(t, 3, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true, Only: true} })
	c.elect(0, false)
	l, f := c.nodes[0], c.nodes[1]
	c.deleteKey("gone")
	const tombstone = 31
	c.write("k", nil) // stands for the change of members
	c.removed, c.removedAt = c.nodes[2], c.lastIndex()
	l.clean()
	f.clean()
	c.advance(3 * time.Minute)
	c.drop = func(env transport.Envelope) int {
		if env.To == 100 && (env.Kind == transport.KindProof || env.Kind == transport.KindDeltaRequest) {
			return 0
		}
		return 1
	}
	c.advance(2 * time.Minute)
	f.damageAt(1) // together with the gap in front of it
	c.advance(3 * time.Minute)
	if d := f.p.Damage(); len(d) > 0 || !f.has("gone=old") {
		t.Fatalf("the repair has not brought the record back: %+v", d)
	}
	f.apply()
	c.advance(2 * time.Minute)
	c.drop = nil
	c.advance(2 * time.Minute)
	l.clean()
	f.damageAt(tombstone)
	c.advance(time.Minute)
	f.clean()
	if d := f.p.Damage(); len(d) > 0 || f.has("gone=old") {
		t.Errorf("damage %+v; without any, the deleted record is back", d)
	}
}

// After a start the metadata may be so old that they lack all other members of the group. These
// have the records, so the repair must go on soon after the metadata have caught up.
func TestARepairWaitsForMembersThatTheMetadataLack(t *testing.T) {
	c := newCluster(t, 2, nil)
	c.elect(0, false)
	f := c.nodes[1]
	c.deleteKey("gone")
	c.unlisted = c.nodes[0]
	f.damageAt(1)
	c.advance(10 * time.Second)
	if len(f.p.Damage()) == 0 {
		t.Fatal("no damage is known")
	}
	c.unlisted = nil
	c.advance(10 * time.Second)
	if d := f.p.Damage(); len(d) > 0 {
		t.Errorf("still damaged: %+v", d)
	}
}

// After a start the members are those of the checkpoint. The replica may have been alone then, and
// must fetch from a later member soon after it has applied the change again.
func TestARepairWaitsForMembersThatTheCheckpointLacks(t *testing.T) {
	c := newCluster(t, 2, nil)
	c.elect(0, false)
	nd := c.nodes[0]
	c.deleteKey("gone")
	c.writeKeys("k")
	c.addedAt = c.lastIndex()
	nd.crash(1, true)
	nd.damageAt(1)
	c.advance(time.Second)
	if len(nd.p.Damage()) == 0 {
		t.Fatal("no damage is known")
	}
	nd.apply()
	c.advance(10 * time.Second)
	if d := nd.p.Damage(); len(d) > 0 {
		t.Errorf("still damaged: %+v", d)
	}
}
