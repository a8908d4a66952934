package partition

import "testing"

// resumes sends a batch of a producer that the partition has forgotten, and sends it again when it
// is refused.
func (c *cluster) resumes(s batchSpec) *result {
	c.t.Helper()
	c.send(s).wantAfter(c, ErrEarlyBatch)
	r := c.send(s)
	c.flow()
	return r
}

// The first batch of a new producer was refused, and later batches arrive. None of them is accepted
// as the first one, however late that one comes.
func TestNoBatchTakesThePlaceOfAProducersFirst(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.elect(0, false)
	c.send(batchSpec{}) // the partition is not empty
	for _, seq := range []int32{2, 1, 3, 4} {
		c.send(batchSpec{producer: 7, seq: seq}).wantAfter(c, ErrEarlyBatch)
	}
	for seq := range int32(5) { // the client sends all of them again, in order
		r := c.send(batchSpec{producer: 7, seq: seq})
		c.flow()
		r.want(t, 1+int64(seq), nil)
	}
}

// A producer that was forgotten has batches in flight. All are refused, and written when the client
// sends them again, however soon that is: some clients try only once more.
func TestAForgottenProducerGoesOnWithItsSecondAttempt(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.elect(0, false)
	for _, seq := range []int32{50, 51, 52} {
		c.send(batchSpec{producer: 7, seq: seq}).wantAfter(c, ErrEarlyBatch)
	}
	for i, seq := range []int32{50, 51, 52} {
		c.send(batchSpec{producer: 7, seq: seq}).wantAt(c, int64(i))
	}
}

// A client may give up its first batch, and go on with the next one.
func TestAProducerWhoseFirstBatchNeverComesIsNotRefusedForEver(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.elect(0, false)
	c.send(batchSpec{producer: 7, seq: 3}).wantAfter(c, ErrEarlyBatch)
	c.clk.Advance(2 * earlyAge)
	c.resumes(batchSpec{producer: 7, seq: 9}).want(t, 0, nil)
}

func (r *result) wantAfter(c *cluster, err error) {
	c.t.Helper()
	c.flow()
	r.want(c.t, 0, err)
}
