package group

import (
	"testing"

	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/coord/group/consumer"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

// cutOff is the log of a node that may have been cut off without noticing it.
type cutOff struct {
	*replica
	believes uint64 // the term in which the node believes that it leads; 0: it is not cut off
}

func (c *cutOff) Leading() uint64 {
	if c.believes != 0 {
		return c.believes
	}
	return c.replica.Leading()
}

func (c *cutOff) Append(_ uint64, _ []byte, done func(int64, error)) {
	done(-1, multiraft.ErrUnknownOutcome)
}

func (c *cutOff) Barrier(done func(error)) { done(&multiraft.NotLeaderError{LeaderNode: -1}) }

// A coordinator that is cut off must not answer that a group, a member or an offset is unknown: the
// new coordinator may know it.
func TestNodeThatIsCutOffAnswersNothing(t *testing.T) {
	var log *cutOff
	w := newWorld(t, 1, func(c *Config) {
		find := c.Log
		c.Log = func(p int32) (coord.Log, bool) {
			if log == nil {
				l, _ := find(p)
				log = &cutOff{replica: l.(*replica)}
			}
			return log, true
		}
	})
	log.believes = w.log.term
	c := w.nodes[0]
	asked := map[string]error{}
	answer := func(what string) func(error) {
		asked[what] = nil
		return func(err error) { asked[what] = err }
	}
	joined, synced, beat := answer("join"), answer("sync"), answer("heartbeat")
	c.Join(JoinRequest{Group: "g", Member: "m", SessionTimeout: 10_000, ProtocolType: "consumer",
		Protocols: []Protocol{{"range", nil}}}, func(_ JoinResult, err error) { joined(err) })
	c.Sync(SyncRequest{Group: "g", Member: "m"}, func(_ SyncResult, err error) { synced(err) })
	c.Heartbeat(HeartbeatRequest{Group: "g", Member: "m"}, beat)
	left, described, deleted, listed := answer("leave"), answer("describe"), answer("delete"), answer("list")
	c.Leave("g", []LeaveMember{{Member: "m"}}, func(_ []error, err error) { left(err) })
	c.Describe("g", func(_ Description, err error) { described(err) })
	c.Delete("g", deleted)
	c.List(nil, nil, func(_ []Listed, err error) { listed(err) })
	committed, fetched, removed := answer("commit"), answer("fetch"), answer("delete offsets")
	c.Commit(CommitRequest{Group: "g", Member: "m", Generation: 1, Version: 9}, func(_ []error, err error) { committed(err) })
	c.Fetch(FetchRequest{Group: "g", All: true, Epoch: -1}, func(_ []FetchedOffset, err error) { fetched(err) })
	c.DeleteOffsets("g", nil, func(_ []error, err error) { removed(err) })
	consumerBeat, consumerDescribed, inTransaction := answer("consumer heartbeat"), answer("describe consumer"), answer("transactional commit")
	c.ConsumerHeartbeat(consumer.Heartbeat{Group: "g", Member: "m", Epoch: 3}, func(_ ConsumerAnswer, err error) { consumerBeat(err) })
	c.DescribeConsumer("g", func(_ consumer.Description, err error) { consumerDescribed(err) })
	c.CommitTransactional(TxnCommitRequest{Group: "g", Member: "m", Generation: 1, Version: 5}, func(_ []error, err error) { inTransaction(err) })
	for what, err := range asked {
		if err != ErrNotCoordinator && err != ErrNotAvailable {
			t.Errorf("%s: %v", what, err)
		}
	}
}
