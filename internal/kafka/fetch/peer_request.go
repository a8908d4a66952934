package fetch

import (
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/kafka/access"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/kafka/wire"
)

// peerFetchVersion is the version of the Fetch requests sent to other nodes: the first that has all fields needed here.
// Its topic ids distinguish a topic from an earlier topic with the same name.
const peerFetchVersion = 16

// request returns the request for a node. It must run on the goroutine of the fetch, which changes
// op during a long poll.
func (rf *remoteFetch) request(node int32, wait time.Duration, minBytes, maxBytes int) (*kmsg.FetchRequest, access.Permit) {
	op := rf.op
	req := kmsg.NewPtrFetchRequest()
	req.SetVersion(peerFetchVersion)
	req.IsolationLevel = op.req.IsolationLevel
	req.SessionEpoch = epochNoSession
	req.MaxWaitMillis = int32(wait / time.Millisecond)
	req.MinBytes = int32(minBytes)
	req.MaxBytes = int32(min(op.wanted, op.memory.Expected(), maxBytes))
	if op.overQuota {
		req.MaxBytes = 0 // The client still learns of the high watermark and of errors.
	}

	topics, permit := rf.topicsFor(node)
	req.Topics = topics
	return req, permit
}

// topicsFor lists a node's partitions that the client may read, and returns the permit of one of them.
//
// The order decides which partition gets its turn, so a topic is named several times if that keeps the order. If the
// list would then be too long, each topic is named once, and the topics take turns at the front.
func (rf *remoteFetch) topicsFor(node int32) (topics []kmsg.FetchRequestTopic, permit access.Permit) {
	keepOrder := rf.fitsInOrder(node)
	lastEntry := map[*metadata.Topic]int{} // indices of topics
	for _, i := range rf.parts[node] {
		r := &rf.op.reads[i]
		if !r.permit.Given() {
			continue
		}
		permit = r.permit

		at, named := lastEntry[r.topic]
		wouldReorder := keepOrder && at < len(topics)-1
		if !named || wouldReorder {
			at = len(topics)
			lastEntry[r.topic] = at
			topic := kmsg.NewFetchRequestTopic()
			topic.TopicID = r.topic.ID
			topics = append(topics, topic)
		}

		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition = r.part.Index
		p.FetchOffset = r.part.offset
		p.PartitionMaxBytes = r.part.maxBytes
		p.CurrentLeaderEpoch = r.part.currentEpoch
		p.LastFetchedEpoch = r.part.lastFetchedEpoch
		topics[at].Partitions = append(topics[at].Partitions, p)
	}

	if !keepOrder && len(topics) > 0 {
		first := int(max(rf.op.req.SessionEpoch, 0)) % len(topics)
		topics = slices.Concat(topics[first:], topics[:first])
	}
	return topics, permit
}

// fitsInOrder reports whether a request that lists a node's partitions in their original order stays within
// wire.MaxElements. Only a fetch session can exceed that limit, because it collects partitions from several requests
// and interleaves their topics.
func (rf *remoteFetch) fitsInOrder(node int32) bool {
	elements := len(rf.parts[node])
	var last *metadata.Topic
	for _, i := range rf.parts[node] {
		if t := rf.op.reads[i].topic; t != last {
			elements++
			last = t
		}
	}
	return elements <= wire.MaxElements
}

// ask sends a request to a node, and adapts the node's limits to the time that it took.
func (rf *remoteFetch) ask(ctx context.Context, permit access.Permit, node int32, req *kmsg.FetchRequest, grace time.Duration) (*kmsg.FetchResponse, error) {
	const (
		quickWithin = request.RemoteGrace / 4
		lateAfter   = request.RemoteGrace / 2 // The client may give up before the whole grace is over.
	)

	e := rf.op.engine
	began := e.env.Clock.Now()
	answer, err := e.env.AskPeer(ctx, permit, node, req)
	took := e.env.Clock.Now().Sub(began)
	if err != nil {
		wait := time.Duration(req.MaxWaitMillis) * time.Millisecond
		if took >= wait+lateAfter {
			e.sizes.late(node, int(req.MaxBytes), grace, began.Add(took))
		}
		return nil, err
	}

	resp := answer.(*kmsg.FetchResponse)
	if took < quickWithin {
		e.sizes.quick(node, recordBytes(resp))
	}
	return resp, nil
}

// recordBytes returns the size of all records in a response.
func recordBytes(resp *kmsg.FetchResponse) (n int) {
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			n += len(t.Partitions[i].RecordBatches)
		}
	}
	return n
}
