package partition

import (
	"fmt"
	"testing"
	"time"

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
