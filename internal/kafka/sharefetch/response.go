package sharefetch

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/kafka/proxy"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// answer returns the answer in the form of a ShareFetch. err is the error that begin returned.
func (op *shareRequest) answer(err error) *kmsg.ShareFetchResponse {
	env := op.engine.env
	resp := kmsg.NewPtrShareFetchResponse()
	resp.ErrorCode, resp.ErrorMessage = env.Refusal(op.rc, err)
	if err != nil {
		return resp
	}

	resp.AcquisitionLockTimeoutMillis = int32(op.config.LockDuration.Milliseconds())
	if op.rc.FromPeer {
		op.rc.Usage.PutDiskBytes(&resp.UnknownTags)
	}

	leaders := request.NodeSet{Image: env.Cluster.Image(), Mode: op.rc.Mode}
	topics := map[[16]byte]int{} // indices of resp.Topics
	for _, p := range op.parts {
		if !op.inAnswer(p) {
			continue
		}
		out := op.answerPartition(p, &leaders)

		at, ok := topics[p.Topic]
		if !ok {
			at = len(resp.Topics)
			topics[p.Topic] = at
			resp.Topics = append(resp.Topics, kmsg.ShareFetchResponseTopic{TopicID: p.Topic})
		}
		resp.Topics[at].Partitions = append(resp.Topics[at].Partitions, out)
	}

	for _, node := range leaders.Nodes {
		at := leaders.At(node)
		endpoint := kmsg.ShareFetchResponseNodeEndpoint{NodeID: node.ID, Host: at.Host, Port: at.Port, Rack: request.RackOf(node)}
		resp.NodeEndpoints = append(resp.NodeEndpoints, endpoint)
	}
	return resp
}

// inAnswer reports whether the answer lists a partition. One that only the session names is listed if it has records or
// an error, and the session goes on.
func (op *shareRequest) inAnswer(p *sharePart) bool {
	if p.named {
		return true
	}

	hasNews := p.err != nil || len(p.locked) > 0
	return hasNews && op.epoch != epochClose
}

// answerPartition returns the answer for one partition, and counts its records and errors. If it names a leader, it
// adds that node to leaders.
func (op *shareRequest) answerPartition(p *sharePart, leaders *request.NodeSet) kmsg.ShareFetchResponseTopicPartition {
	env := op.engine.env
	out := kmsg.ShareFetchResponseTopicPartition{Partition: p.Index, Records: p.records, AcquiredRecords: p.locked}
	if p.records == nil {
		out.Records = []byte{}
	}
	if op.fetch != nil && op.fetch.ShareAcquireMode != recordLimitMode {
		out.AcquiredRecords = splitAcquired(p.locked, p.records, int64(op.fetch.BatchSize))
	}
	if topic := leaders.Image.TopicsByID.At(p.Topic); topic != nil && len(p.records) > 0 {
		op.rc.Usage.Fetched(topic.Name, len(p.records))
	}

	if p.err != nil && op.fetch != nil {
		out.ErrorCode, out.ErrorMessage = env.Refusal(op.rc, request.Coded(request.FetchError(p.err), p.err.Error()))
	}
	out.AcknowledgeErrorCode, out.AcknowledgeErrorMessage = env.Refusal(op.rc, p.ackErr)

	notLeader := kerr.NotLeaderForPartition.Code
	if out.ErrorCode == notLeader || out.AcknowledgeErrorCode == notLeader {
		leader := env.OtherLeader(leaders.Image, op.rc.Mode, p.raftGroup)
		reachable := leaders.Add(leader.Node)
		if !reachable {
			leader = proxy.NoLeader
		}
		out.CurrentLeader.LeaderID = leader.Node
		out.CurrentLeader.LeaderEpoch = leader.Epoch
	}
	return out
}
