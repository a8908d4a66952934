package produce

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/base/waits"
	"github.com/chronik-go/chronik/internal/kafka/proxy"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/partition"
)

// Receive handles a batch that another node has forwarded over the ordered stream. It does not block; reply is called
// exactly once.
func (e *Engine) Receive(from int32, method uint16, body []byte, reply func(body []byte, err error)) {
	e.forwarded.Receive(from, method, body, reply, e.produceForwarded)
}

// produceForwarded gives a forwarded batch to its partition, if this node leads it in the term that
// the batch is for.
func (e *Engine) produceForwarded(batch *proxy.Batch, followsFailure bool, done func(proxy.Outcome)) {
	img := e.env.Cluster.Image()
	if _, ok := img.Groups.Get(batch.RaftGroup); !ok {
		o := proxy.Refused(kerr.UnknownTopicOrPartition)
		o.BreaksRoute = true // After a restart the metadata may lack a topic that exists.
		done(o)
		return
	}

	notLeader := func(message string) {
		o := proxy.RouteFailure(kerr.NotLeaderForPartition, message)
		o.Leader = e.env.OtherLeader(img, request.ListenerConfig{}, batch.RaftGroup)
		done(o)
	}

	p, ok := e.env.Partitions.Replica(batch.RaftGroup)
	switch {
	case !ok:
		notLeader("the node that the batch was forwarded to has not opened the partition yet")
		return
	case followsFailure:
		notLeader("an earlier batch of the same connection failed")
		return
	}

	// A batch for an earlier term may have been overtaken by batches that its client sent since.
	if st := p.Status(); !st.IsLeader || int32(st.Term) != batch.Epoch {
		notLeader(fmt.Sprintf("the batch was forwarded to the leader of epoch %d, which does not lead any more", batch.Epoch))
		return
	}

	p.Write(writeRequest(batch.Epoch, batch.Transaction, batch.Validation, batch.Records), func(r partition.ProduceResult) {
		o := e.outcomeOf(r, img, request.ListenerConfig{}, batch.RaftGroup)
		if o.Overloaded { // Each attempt counts, because only the sender knows which ones are resends.
			e.env.Waits.Queue(waits.PartitionWrites).Reject()
		}
		done(o)
	})
}

// ProduceOwn sends a batch that this node has created, such as dead-letter records, to the leader of a Raft group. It
// does not retry. Unless it returns an error, it calls done once.
func (e *Engine) ProduceOwn(raftGroup uint64, records []byte, done func(proxy.Outcome)) error {
	node, epoch := e.env.Cluster.Leader(raftGroup)
	batch := &proxy.Batch{RaftGroup: raftGroup, Epoch: epoch, Conn: e.connIDs.Add(1), Records: records}

	switch {
	case !proxy.IsNode(node):
		return kerr.LeaderNotAvailable
	case node == e.env.Cluster.NodeID():
		e.produceForwarded(batch, false, done)
	default:
		proxy.Forward(e.env.Forwarder, node, batch, done)
	}
	return nil
}
