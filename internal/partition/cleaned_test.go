package partition

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/partition/integrity"
	"github.com/chronik-go/chronik/internal/raft/transport"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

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

// A replica answers that it has removed a deleted record, and then fetches this record again from
// another replica, which has yet to compact and to answer. The two answers must not count together.
func TestARepairBetweenTwoAnswersHoldsUpTombstones(t *testing.T) {
	long.OneThread(t)
	c := newCluster(t, 3, func(c *cluster) {
		c.cfg.RequireKeys = true
		c.cfg.Compaction = Compaction{Enabled: true, Only: true, MinDirtyRatio: 0.1}
	})
	c.elect(0, false)
	l, f, slow := c.nodes[0], c.nodes[1], c.nodes[2]
	c.write("gone", []byte("old"))
	for i := range 60 {
		c.write(fmt.Sprint("stays", i), fmt.Appendf(nil, "%0100d", i))
	}
	c.write("gone", nil)
	for i := range 200 {
		c.write(fmt.Sprint("k", i%3), fmt.Appendf(nil, "%060d", i))
	}
	f.apply()
	slow.apply()
	c.advance(10 * time.Second)
	l.clean()
	f.clean()
	c.advance(24 * time.Hour) // all have answered, the last one that it has compacted nothing
	away := true
	c.drop = func(env transport.Envelope) int {
		proof := env.Kind == transport.KindProof && (env.To == 102 || env.From == 102)
		fromLeader := env.Kind == transport.KindDeltaRequest && env.To == 100
		if away && proof || fromLeader {
			return 0
		}
		return 1
	}
	c.advance(3 * time.Minute) // the others answer the next question
	f.damageAt(1)              // together with the gap in front of it
	for i := 0; len(f.p.Damage()) > 0; i++ {
		if c.advance(time.Second); i == 300 {
			t.Fatalf("still damaged: %+v", f.p.Damage())
		}
	}
	if !f.has("gone=old") {
		t.Fatal("the repair has not brought the record back")
	}
	slow.clean()
	away = false
	c.advance(90 * time.Second)
	if done := l.clean(); done.Tombstones > 0 && f.has("gone=old") {
		t.Errorf("the leader has removed the tombstone, and another replica still has the record: all have compacted up to %d, it says", l.p.checker.Cleaned.ByAll())
	}
}

// A replica supplies a deleted record, compacts and restarts. Then it gets a late copy of the
// question of the round before. Its next answer must not say that it had compacted by that round.
func TestALateQuestionAfterARestartBringsNoDeletedRecordBack(t *testing.T) {
	c := newCluster(t, 3, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true, Only: true} })
	c.elect(0, false)
	l, f, source := c.nodes[0], c.nodes[1], c.nodes[2]
	c.deleteKey("gone")
	const tombstone = 31
	l.clean()
	f.clean()
	var late []message
	c.drop = func(env transport.Envelope) int {
		if m, _ := integrity.DecodeMessage(env.Body); m.Kind == integrity.AskCleaned && env.To == 102 {
			if late != nil {
				return 0
			}
			late = []message{{to: source.id, from: l.id, env: env}}
		}
		if env.Kind == transport.KindDeltaRequest && env.To == 100 {
			return 0
		}
		return 1
	}
	c.advance(2 * time.Minute)
	f.damageAt(1) // together with the gap in front of it
	c.advance(time.Minute)
	if d := f.p.Damage(); len(d) > 0 || !f.has("gone=old") {
		t.Fatalf("the repair has not brought the record back: %+v", d)
	}
	source.clean()
	source.crash(1, true)
	source.apply()
	c.drop, c.net = nil, late
	c.advance(2 * time.Minute)
	l.clean()
	f.damageAt(tombstone)
	c.advance(time.Minute)
	f.clean()
	if d := f.p.Damage(); len(d) > 0 || f.has("gone=old") {
		t.Errorf("damage %+v; without any, the deleted record is back", d)
	}
}

// A chunk with a deleted record is delayed until the tombstone is gone, and its receiver has
// restarted and repairs the same offsets again.
func TestALateChunkAfterARestartBringsNoDeletedRecordBack(t *testing.T) {
	c := newCluster(t, 3, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true, Only: true} })
	c.elect(0, false)
	f, link := c.nodes[1], &slowFetches{}
	c.deleteKey("gone")
	c.drop = link.hold
	f.damageAt(0)
	c.settle()
	c.drop = nil
	c.advance(time.Minute)
	for range 3 {
		c.cleanedByAll()
	}
	if f.has("gone=old") || f.has("gone=") {
		t.Fatal("the record or its tombstone is left")
	}
	f.crash(1, true)
	f.apply()
	c.drop = noChunks
	f.damageAt(1) // together with the gap in front of it
	c.settle()
	c.drop, c.net = nil, link.held
	c.advance(time.Minute)
	f.clean()
	if d := f.p.Damage(); len(d) > 0 || f.has("gone=old") {
		t.Errorf("damage %+v; without any, the deleted record is back", d)
	}
}

// beforeCopying calls f before it says whether records are fetched.
type beforeCopying struct {
	integrityEnv
	f func()
}

func (e beforeCopying) Copying() bool {
	e.f()
	return e.integrityEnv.Copying()
}

// The applier installs a full copy while the replica answers how far it has compacted. The copy has
// a deleted record again, so the answer must not be that of the replaced files.
func TestAnInstallationDuringAnAnswerHoldsUpTombstones(t *testing.T) {
	c := newCluster(t, 2, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true, Only: true} })
	c.elect(0, false)
	l, f := c.nodes[0], c.nodes[1]
	c.deleteKey("gone")
	f.clean()
	snap := f.stageWhole()
	l.clean()
	c.advance(3 * time.Minute)
	armed := false
	env := beforeCopying{integrityEnv{f.p}, func() {
		if armed {
			armed = false
			if err := f.install(snap); err != nil {
				t.Fatal(err)
			}
		}
	}}
	f.p.checker = integrity.NewConsistencyChecker(&integrity.Config{Node: &f.m.integrity, Partition: env, Store: f.p.store, Logger: f.p.logger}, f.p.health)
	c.advance(2 * time.Minute)
	armed = true
	c.advance(2 * time.Minute)
	if armed || !f.has("gone=old") {
		t.Fatal("no copy with the record was installed")
	}
	l.clean()
	f.damageAt(31) // the tombstone
	c.advance(time.Minute)
	if d := f.p.Damage(); len(d) > 0 || f.has("gone=old") && !f.has("gone=") {
		t.Errorf("damage %+v; without any, the deleted record is back", d)
	}
}
