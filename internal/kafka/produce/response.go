package produce

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/kafka/proxy"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// response builds the response of a sealed call.
func (c *produceCall) response() *kmsg.ProduceResponse {
	resp := kmsg.NewPtrProduceResponse()
	resp.Topics = make([]kmsg.ProduceResponseTopic, len(c.req.Topics))
	leaders := request.NodeSet{Image: c.img, Mode: c.rc.Mode}

	slot := 0
	for t := range c.req.Topics {
		rt := &c.req.Topics[t]
		topic := &resp.Topics[t]
		topic.Topic = rt.Topic
		topic.TopicID = rt.TopicID
		topic.Partitions = make([]kmsg.ProduceResponseTopicPartition, len(rt.Partitions))

		for p := range rt.Partitions {
			out := &topic.Partitions[p]
			out.Default()
			out.Partition = rt.Partitions[p].Partition
			c.fill(out, &c.slots[slot], &leaders)
			slot++
		}
	}

	for _, node := range leaders.Nodes {
		endpoint := leaders.At(node)
		broker := kmsg.NewProduceResponseBroker()
		broker.NodeID = node.ID
		broker.Host = endpoint.Host
		broker.Port = endpoint.Port
		broker.Rack = request.RackOf(node)
		resp.Brokers = append(resp.Brokers, broker)
	}
	return resp
}

// fill writes the outcome of a batch into the response. If it names a leader, it adds that node to leaders.
func (c *produceCall) fill(out *kmsg.ProduceResponseTopicPartition, s *produceSlot, leaders *request.NodeSet) {
	o := &s.outcome
	out.BaseOffset = o.BaseOffset
	out.LogAppendTime = o.AppendTime
	out.LogStartOffset = o.LogStart
	if o.Err == nil {
		c.nameLeader(out, c.leaderToMoveTo(s), leaders)
		return
	}

	c.env.CountRefusal(c.rc, o.Err)
	out.ErrorCode = request.KnownError(o.Err, c.rc).Code
	out.ErrorMessage = request.Message(o.Message)
	if o.Err == kerr.TransactionAbortable && c.rc.Version < abortableVersion {
		out.ErrorCode = kerr.InvalidTxnState.Code
	}

	for _, invalid := range o.Records {
		entry := kmsg.NewProduceResponseTopicPartitionErrorRecord()
		entry.RelativeOffset = invalid.Index
		entry.ErrorMessage = request.Message(invalid.Message)
		out.ErrorRecords = append(out.ErrorRecords, entry)
	}

	if o.Err == kerr.NotLeaderForPartition {
		c.nameLeader(out, o.Leader, leaders)
	}
}

// nameLeader writes a leader into the response and adds it to leaders, if the client can be sent there (KIP-951).
func (c *produceCall) nameLeader(out *kmsg.ProduceResponseTopicPartition, to proxy.Leader, leaders *request.NodeSet) {
	if !proxy.IsNode(to.Node) || c.rc.Version < currentLeaderVersion {
		return
	}

	reachable := leaders.Add(to.Node)
	if reachable {
		out.CurrentLeader.LeaderID = to.Node
		out.CurrentLeader.LeaderEpoch = to.Epoch
	}
}
