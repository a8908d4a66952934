package fetch

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/partition"
)

// fetchResponse is a response whose records are in memory, or in files that are kept open,
// until it has been sent.
type fetchResponse struct {
	*kmsg.FetchResponse
	op    *fetchOp // nil if the whole request has failed
	bytes int      // of the records and aborted transactions that AppendTo copies
	parts int      // the number of partitions
	spans []spanAt
}

// spanAt is a span with the records of one partition: Topics[topic].Partitions[part].
type spanAt struct {
	topic, part int
	span        partition.Span
}

// Release implements request.HeldResponse.
func (f *fetchResponse) Release() {
	if f.op != nil {
		f.op.release()
	}
}

// ReleaseMemory implements request.FileResponse.
func (f *fetchResponse) ReleaseMemory() {
	f.Topics = nil
	for i := range f.op.reads {
		if r := &f.op.reads[i]; r.result.Span == nil {
			f.op.drop(r)
		}
	}
	f.op.memory.Release()
}

// respond fills the response: with every partition, or in an incremental fetch with those that have
// changed.
func (op *fetchOp) respond(resp *fetchResponse) {
	resp.op = op
	leaders := request.NodeSet{Image: op.env.Cluster.Image(), Mode: op.rc.Mode}
	topics := map[request.PartKey]int{}
	fetched := 0
	for i := range op.reads {
		r := &op.reads[i]
		if op.incremental && !r.changed() {
			continue
		}

		out := kmsg.NewFetchResponseTopicPartition()
		op.fill(&out, r, &leaders)
		resp.addPartition(topics, r, &out)

		if n := r.size(); n > 0 {
			fetched += n
			op.rc.Usage.Fetched(r.topic.Name, n)
			if r.local != nil { // Otherwise the node that read the records counts them.
				r.local.NoteFetched(n)
			}
		}
	}
	resp.addBrokers(&leaders)

	if op.session != nil {
		resp.SessionID = op.session.id
		op.updateSession()
	}

	op.engine.cfg.Fetched.Add(float64(fetched))
	if op.rc.FromPeer {
		op.rc.Usage.PutDiskBytes(&resp.UnknownTags)
	} else {
		op.engine.byRack.counters[op.locality].Add(float64(fetched))
	}
}

// updateSession records the response in the session, and frees the session for the next request.
func (op *fetchOp) updateSession() {
	for i := range op.reads {
		r := &op.reads[i]
		park := op.mayPark(r)
		if park {
			op.watch(r)
		}
		op.session.answered(r, park)
	}
	op.session.release()
}

// addPartition adds the answer to a read under its topic. topics has the indices of f.Topics, by keys without an Index.
func (f *fetchResponse) addPartition(topics map[request.PartKey]int, r *fetchRead, out *kmsg.FetchResponseTopicPartition) {
	key := request.PartKey{Topic: r.part.Topic, ID: r.part.ID}
	at, ok := topics[key]
	if !ok {
		at = len(f.Topics)
		topics[key] = at

		topic := kmsg.NewFetchResponseTopic()
		topic.Topic = key.Topic
		topic.TopicID = key.ID
		f.Topics = append(f.Topics, topic)
	}

	topic := &f.Topics[at]
	if r.result.Span != nil {
		f.spans = append(f.spans, spanAt{topic: at, part: len(topic.Partitions), span: r.result.Span})
	}
	topic.Partitions = append(topic.Partitions, *out)

	f.bytes += len(out.RecordBatches) + abortedBytes*len(out.AbortedTransactions)
	f.parts++
}

// addBrokers adds the addresses of the leaders that the response names.
func (f *fetchResponse) addBrokers(leaders *request.NodeSet) {
	for _, node := range leaders.Nodes {
		endpoint := leaders.At(node)
		broker := kmsg.NewFetchResponseBroker()
		broker.NodeID = node.ID
		broker.Host = endpoint.Host
		broker.Port = endpoint.Port
		broker.Rack = request.RackOf(node)
		f.Brokers = append(f.Brokers, broker)
	}
}

// abortedBytes is the size of an aborted transaction in an answer.
const abortedBytes = 17

// changed says whether an incremental response must include the partition.
func (r *fetchRead) changed() bool {
	offsetsMoved := r.result.HighWatermark != r.part.highWatermark || r.result.LogStart != r.part.logStart
	clientMustAct := r.err != nil || r.result.Diverging != nil || r.redirected()
	return r.size() > 0 || offsetsMoved || clientMustAct
}

// fill writes the answer to a read. If it names a leader, it adds that node to leaders.
func (op *fetchOp) fill(out *kmsg.FetchResponseTopicPartition, r *fetchRead, leaders *request.NodeSet) {
	out.Partition = r.part.Index
	out.RecordBatches = []byte{} // Null is allowed, but some clients fail on it.

	missingOrExcluded := r.err != nil && (r.topic == nil || r.excluded)
	if op.committed || missingOrExcluded {
		out.AbortedTransactions = []kmsg.FetchResponseTopicPartitionAbortedTransaction{} // empty instead of null
	}

	if r.err != nil {
		op.fillError(out, r, leaders)
	} else {
		fillResult(out, r)
	}
}

func (op *fetchOp) fillError(out *kmsg.FetchResponseTopicPartition, r *fetchRead, leaders *request.NodeSet) {
	op.env.CountRefusal(op.rc, r.err)
	out.ErrorCode = request.KnownError(r.err, op.rc).Code
	out.HighWatermark = noOffset
	out.LastStableOffset = noOffset
	out.LogStartOffset = noOffset

	if op.rc.Version >= currentLeaderVersion {
		reachable := leaders.Add(r.leader.Node)
		if reachable {
			out.CurrentLeader.LeaderID = r.leader.Node
			out.CurrentLeader.LeaderEpoch = r.leader.Epoch
		}
	}
	out.PreferredReadReplica = op.redirectToLeader(r)
}

func fillResult(out *kmsg.FetchResponseTopicPartition, r *fetchRead) {
	out.HighWatermark = r.result.HighWatermark
	out.LastStableOffset = r.result.LastStable
	out.LogStartOffset = r.result.LogStart
	out.PreferredReadReplica = r.preferred

	for _, a := range r.result.Aborted {
		aborted := kmsg.FetchResponseTopicPartitionAbortedTransaction{ProducerID: a.ProducerID, FirstOffset: a.First}
		out.AbortedTransactions = append(out.AbortedTransactions, aborted)
	}

	switch {
	case r.result.Span != nil:
		out.RecordBatches = spliceMark
	case len(r.result.Records) > 0:
		out.RecordBatches = r.result.Records
	}

	if d := r.result.Diverging; d != nil {
		out.DivergingEpoch.Epoch = d.Epoch
		out.DivergingEpoch.EndOffset = d.EndOffset
	}
}
