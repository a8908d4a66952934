package partition

import "testing"

// A follower may apply a committed entry before the leader does, whose disk is slower. A consumer
// that has read it from the follower commits the offset, and the next owner of the partition asks
// the leader where the epoch ends. The answer must not lie below that offset: the consumer would
// take it for a truncated log, go back, and get the records twice (or fail, without a reset
// policy).
func TestTheEndOfTheLeadersEpochIsNotBelowWhatFollowersHaveServed(t *testing.T) {
	c := newCluster(t, 3, nil)
	c.elect(0, false)
	c.send(batchSpec{records: 4})
	c.flow()
	c.send(batchSpec{records: 4})
	c.propose(false)
	c.commit() // by the two followers: the leader's own fsync is still under way
	f := c.nodes[1]
	f.apply()
	req := ask(4)
	req.Follower = true
	res, err := f.p.Fetch(req)
	if err != nil || len(res.Records) == 0 || res.HighWatermark != 8 {
		t.Fatalf("the follower serves what is committed: %+v, %v", res, err)
	}
	epoch, end, err := c.leader.p.EpochEnd(t.Context(), int32(c.term), int32(c.term))
	if err != nil || epoch != int32(c.term) || end < res.HighWatermark {
		t.Fatalf("epoch %d ends at %d, %v; a consumer has read up to %d", epoch, end, err, res.HighWatermark)
	}
}
