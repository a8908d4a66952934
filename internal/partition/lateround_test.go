package partition

import (
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/partition/integrity"
	"github.com/chronik-go/chronik/internal/transport"
)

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
