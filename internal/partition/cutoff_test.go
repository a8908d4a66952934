package partition

import (
	"errors"
	"testing"

	"github.com/chronik-go/chronik/internal/multiraft"
)

// cutOff has node 1 take over and commit batches, unnoticed by the leader. The old leader goes on
// taking proposals, but no quorum confirms it.
func (c *cluster) cutOff(batches ...batchSpec) {
	c.t.Helper()
	old, term := c.leader, c.term
	c.leader = nil
	c.elect(1, false)
	for _, s := range batches {
		c.send(s)
	}
	c.propose(false)
	c.commit()
	c.leader.apply()
	c.leader, c.term, old.ready = old, term, false
}

// A producer has written to the new leader, loses its connection, and repeats its last batch on a
// node that still believes that it leads. After OUT_OF_ORDER_SEQUENCE_NUMBER a client either stops,
// or writes the batch a second time with a new epoch.
func TestACutOffLeaderCallsNoBatchOutOfOrder(t *testing.T) {
	c := newCluster(t, 3, nil)
	c.elect(0, false)
	c.send(batchSpec{producer: 7}).wantAt(c, 0)
	c.cutOff(batchSpec{producer: 7, seq: 1}, batchSpec{producer: 7, seq: 2})
	r := c.send(batchSpec{producer: 7, seq: 2})
	c.propose(false)
	r.want(t, 0, multiraft.ErrNotLeader)
}

// A producer has gone on to its next transaction, while the last one is still open on the old
// leader. The next one must not fail for that.
func TestACutOffLeaderFailsNoTransaction(t *testing.T) {
	c, x := newTransactional(t, 3)
	c.sendTxn(batchSpec{producer: 7}).wantAt(c, 0)
	c.cutOff()
	x.number++
	r := c.sendTxn(batchSpec{producer: 7, epoch: 1})
	c.propose(false)
	r.want(t, 0, multiraft.ErrNotLeader)
}

// The old leader lacks the new records. It must neither say that they are deleted, nor that they do
// not exist.
func TestACutOffLeaderDecidesNoDeletion(t *testing.T) {
	c := newCluster(t, 3, nil)
	c.elect(0, false)
	c.cutOff(batchSpec{records: 4})
	for _, offset := range []int64{-1, 2} {
		var got error
		c.leader.p.DeleteRecords(offset, func(_ int64, err error) { got = err })
		c.propose(false)
		if !errors.Is(got, multiraft.ErrNotLeader) {
			t.Errorf("deleting up to %d: %v", offset, got)
		}
	}
}
