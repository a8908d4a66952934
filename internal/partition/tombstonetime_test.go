package partition

import (
	"testing"
	"time"
)

// A follower was away for longer than delete.retention.ms, and fetches a tombstone whose time is
// over on the leader. It serves the deleted record until its own pass, so its consumers need the
// whole time from then on.
func TestAFetchedTombstoneGetsItsFullTime(t *testing.T) {
	const retention = 20 * time.Minute
	c := newCluster(t, 2, func(c *cluster) {
		c.cfg.Compaction = Compaction{Enabled: true, Only: true, DeleteRetention: retention}
	})
	c.elect(0, false)
	l, f := c.nodes[0], c.nodes[1]
	seal := func() {
		for range 60 {
			c.write("k", make([]byte, 100))
		}
		c.advance(10 * time.Second)
	}
	c.write("gone", []byte("old"))
	f.apply()
	c.write("gone", nil)
	seal()
	l.clean()
	c.advance(retention)

	snap, r := c.stage(1, 0)
	c.fetched(r)
	if err := f.install(snap); err != nil {
		t.Fatal(err)
	}
	c.elect(1, false)
	seal()
	if !f.has("gone=old") {
		t.Fatal("no consumer can read the deleted record")
	}
	c.cleanedByAll()
	c.cleanedByAll()
	if !f.has("gone=") {
		t.Fatal("the tombstone went two minutes after its record")
	}
	c.advance(retention)
	if f.clean(); f.has("gone=") {
		t.Error("the tombstone stays after its time")
	}
}

// The same holds for a fetched marker, whose aborted record the follower still has.
func TestAFetchedMarkerGetsItsFullTime(t *testing.T) {
	const retention = 20 * time.Minute
	x := &coordinator{number: 1}
	c := newCluster(t, 2, func(c *cluster) {
		c.join, c.cfg.Compaction = x.join, Compaction{Enabled: true, Only: true, DeleteRetention: retention}
	})
	c.elect(0, false)
	l, f := c.nodes[0], c.nodes[1]
	c.sendTxn(batchSpec{producer: 5, value: "x"})
	c.flow()
	f.down(1, true)
	beforeMarker := c.lastIndex()
	marker, err := c.end(Ending{ProducerID: 5, Number: x.number})
	if err != nil {
		t.Fatal(err)
	}
	x.number++
	c.sendTxn(batchSpec{producer: 5, seq: 1, value: "y"}) // a producer's last batch would stay
	c.flow()
	if _, err := c.end(Ending{ProducerID: 5, Number: x.number}); err != nil {
		t.Fatal(err)
	}
	c.writeLasting(60)
	c.applyAndCompact(l)
	c.advance(retention)

	f.open()
	if err := f.tryApply(beforeMarker); err != nil {
		t.Fatal(err)
	}
	snap, r := c.stage(1, 0)
	c.fetched(r)
	if err := f.install(snap); err != nil {
		t.Fatal(err)
	}
	c.writeLasting(60)
	if c.applyAndCompact(); !f.has("k=x") {
		t.Fatal("the follower lacks the aborted record")
	}
	c.cleanedByAll()
	c.cleanedByAll()
	if f.values()[marker] == "" {
		t.Fatal("the marker went two minutes after its record")
	}
	c.advance(retention)
	if f.clean(); f.values()[marker] != "" {
		t.Error("the marker stays after its time")
	}
}
