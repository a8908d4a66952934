package partition

import (
	"testing"

	"github.com/chronik-go/chronik/internal/base/budget"
	"github.com/chronik-go/chronik/internal/partition/state"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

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
	c.clk.Advance(2 * state.EarlyAge)
	c.resumes(batchSpec{producer: 7, seq: 9}).want(t, 0, nil)
}

// A forwarding node sends the batches of one attempt to different leaders. A leader that returns
// has not seen the lower sequence that went to the others.
func TestARefusalOfAnEarlierTermMakesNoBatchTheFirst(t *testing.T) {
	c := newCluster(t, 3, nil)
	for i, leader := range []int{0, 1, 2, 1} {
		c.elect(leader, true)
		c.send(batchSpec{producer: 7, seq: 50 + int32(i%2)}).wantAfter(c, ErrEarlyBatch)
	}
	c.resumes(batchSpec{producer: 7, seq: 50}).want(t, 0, nil)
	c.send(batchSpec{producer: 7, seq: 51}).wantAt(c, 1)
}

// The first batch is refused for a passing reason in each attempt, when the second one is already
// under way. The second one is not accepted as the first.
func TestNoBatchTakesThePlaceOfOneThatIsRefusedAgain(t *testing.T) {
	t.Run("no memory for producers", func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.elect(0, false)
		m := c.leader.p.manager
		for range 3 {
			// Other partitions use up the memory.
			m.stats.producers.Bytes.Add(budget.AccountOf(c.leader.p.topic), m.cfg.Limits.ProducerBytes)
			c.send(batchSpec{producer: 7}).wantAfter(c, ErrTooManyProducers)
			m.stats.producers.Bytes.Add(budget.AccountOf(c.leader.p.topic), -m.cfg.Limits.ProducerBytes)
			c.send(batchSpec{producer: 7, seq: 1}).wantAfter(c, ErrEarlyBatch)
		}
		c.send(batchSpec{producer: 7}).wantAt(c, 0)
		c.send(batchSpec{producer: 7, seq: 1}).wantAt(c, 1)
	})
	t.Run("no answer from the coordinator", func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.elect(0, false)
		var answer error
		c.leader.p.manager.cfg.Join = func(_ JoinRequest, done func(int64, error)) { done(1, answer) }
		for range 3 {
			answer = multiraft.ErrOverloaded
			c.sendTxn(batchSpec{producer: 7}).wantAfter(c, answer)
			answer = nil
			c.sendTxn(batchSpec{producer: 7, seq: 1}).wantAfter(c, ErrEarlyBatch)
		}
		c.sendTxn(batchSpec{producer: 7}).wantAt(c, 0)
		c.sendTxn(batchSpec{producer: 7, seq: 1}).wantAt(c, 1)
	})
}

func (r *result) wantAfter(c *cluster, err error) {
	c.t.Helper()
	c.flow()
	r.want(c.t, 0, err)
}

// Sequences begin again at 0 after 2^31 - 1. The batch with 0 is not the first one of a forgotten
// producer whose sequences have just come to their end.
func TestAForgottenProducersSequencesMayWrap(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.elect(0, false)
	all := []int32{0x7ffffffe, 0x7fffffff, 0}
	for _, seq := range all {
		c.send(batchSpec{producer: 7, seq: seq}).wantAfter(c, ErrEarlyBatch)
	}
	for i, seq := range all {
		c.send(batchSpec{producer: 7, seq: seq}).wantAt(c, int64(i))
	}
}

func (r *result) wantAt(c *cluster, base int64) {
	c.t.Helper()
	c.flow()
	r.want(c.t, base, nil)
}
