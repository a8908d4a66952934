package partition

import (
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/partition/catchup"
	"github.com/chronik-go/chronik/internal/partition/integrity"
	"github.com/chronik-go/chronik/internal/transport"
)

// A repair raises a replica's horizon while a full copy waits to be installed. The replica sends a
// deleted record from the repaired files, and the rest from the copy, which lacks the tombstone.
func TestARepairBeforeAnInstallationHidesNoLossOfATombstone(t *testing.T) {
	c := newCluster(t, 3, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true, Only: true} })
	c.elect(0, false)
	l, source, f := c.nodes[0], c.nodes[1], c.nodes[2]
	c.deleteKey("gone")
	l.removeTombstonesAlone()
	at := l.p.current().CleanPoint()
	if err := f.p.current().AllowHoles(at.Holes, at.Horizon); err != nil { // as after a repair
		t.Fatal(err)
	}
	snap := source.stageWhole()
	sent, held := false, true
	c.drop = func(env transport.Envelope) int {
		if env.Kind != transport.KindDeltaRequest {
			return 1
		}
		if env.To == 100 || sent && held {
			return 0
		}
		q, _ := catchup.DecodeRequest(env.Body)
		sent = sent || env.From == 102 && q.From == 0
		return 1
	}
	source.damageAt(10)
	c.advance(2 * time.Minute)
	f.damageAt(10)
	for i := 0; i < 1200 && !sent; i++ {
		c.advance(100 * time.Millisecond)
	}
	if !sent || !source.has("gone=old") {
		t.Fatalf("the record was not sent: %+v", source.p.Damage())
	}
	if err := source.install(snap); err != nil {
		t.Fatal(err)
	}
	held = false
	c.advance(3 * time.Minute)
	if d := f.p.Damage(); len(d) > 0 || f.has("gone=old") && !f.has("gone=") {
		t.Errorf("damage %+v; without any, the deleted record is back", d)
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
	f.p.prover = integrity.NewProver(&integrity.Config{Node: &f.m.integrity, Partition: env, Store: f.p.store, Logger: f.p.logger}, f.p.health)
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
