package partition

import (
	"testing"
	"time"
)

// A coordinator's node stands still for longer than producer.id.expiration.ms, and then sends a
// marker that its successor has written long ago. The producer's next transaction has the epoch of
// that marker, also with transaction version 2.
func TestALateMarkerEndsNoTransactionOfAProducerThatWasForgotten(t *testing.T) {
	x := &coordinator{number: 1}
	c := newCluster(t, 3, func(c *cluster) {
		c.join = x.join
		c.cfg.ProducerExpiry, c.cfg.ProducerCheck = 10*time.Minute, time.Minute
	})
	c.elect(0, true)
	c.sendTxn(batchSpec{producer: 7}).wantAt(c, 0)
	late := Ending{ProducerID: 7, Epoch: 1, Commit: true, Number: 1}
	if o, err := c.end(late); o != 1 || err != nil {
		t.Fatalf("the marker has offset %d, %v", o, err)
	}
	for range 15 {
		c.advance(time.Minute)
		c.flow()
	}
	if n := c.leader.p.ProducerCount(); n != 0 {
		t.Fatalf("%d producers are known", n)
	}

	x.number = 2
	c.sendTxn(batchSpec{producer: 7, epoch: 1}).wantAt(c, 2)
	if o, err := c.end(late); o != -1 || err != nil {
		t.Fatalf("the late marker has offset %d, %v", o, err)
	}
	c.stableIs(2)
	if o, err := c.end(Ending{ProducerID: 7, Epoch: 2, Number: 2}); o != 3 || err != nil {
		t.Errorf("the second transaction's marker has offset %d, %v", o, err)
	}
	c.stableIs(4)
	if n := len(c.leader.p.ov.begun); n != 0 {
		t.Errorf("the numbers of %d transactions are kept", n)
	}
}
