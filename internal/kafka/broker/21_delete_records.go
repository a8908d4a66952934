package broker

import (
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/kafka/access"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// DeleteRecords (key 21), 0–2. KIP-107.
//
// v1  as v0
// v2  flexible
//
// The request moves the log start of partitions up to an offset, or to the high watermark if the offset is -1. As for
// retention, the leader of a partition proposes the change. Every node accepts the request, and asks the leaders of
// partitions that it does not lead. If a leader changes during that time the answer is NOT_LEADER_OR_FOLLOWER. Clients
// then look for the leader and try again, which does no harm. If a request names a partition twice, the last offset
// counts and there is one answer, as in Kafka.

func init() {
	serve(api{
		key: 21, min: 0, max: 2, handle: handleDeleteRecords,
		access:    []need{{auth.Delete, auth.Topic}},
		audit:     audit.Logs(audit.RecordsDeleted),
		forwarded: true,
	})
}

func handleDeleteRecords(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.DeleteRecordsRequest)
	dropRepeatedDeletes(req)
	may, restore := withhold[kmsg.DeleteRecordsRequestTopic, kmsg.DeleteRecordsResponseTopic](b, rc, auth.Delete, &req.Topics,
		func(t *kmsg.DeleteRecordsRequestTopic) (string, bool) { return t.Topic, true })
	ctx, cancel := b.adminContext(ctx, req.TimeoutMillis)
	op := &deleteOp{
		b: b, rc: rc, may: may, asking: clock.Group{Clock: b.env.Clock}, img: b.env.Cluster.Image(),
		resp: req.ResponseKind().(*kmsg.DeleteRecordsResponse), violations: map[string]error{},
	}
	op.log = b.changesOf(rc)
	op.log.routine = true                              // Kafka Streams trims its repartition topics all day.
	op.results = make(chan deleted, countDeletes(req)) // with a buffer for every result, so that a late one blocks nothing
	defer func() {
		cancel()
		op.asking.Wait()
		op.logDeletions(req)
		restore(&op.resp.Topics, func(t *kmsg.DeleteRecordsRequestTopic) kmsg.DeleteRecordsResponseTopic {
			out := kmsg.DeleteRecordsResponseTopic{Topic: t.Topic}
			for i := range t.Partitions {
				p := kmsg.NewDeleteRecordsResponseTopicPartition()
				p.Partition, p.LowWatermark, p.ErrorCode = t.Partitions[i].Partition, -1, kerr.TopicAuthorizationFailed.Code
				out.Partitions = append(out.Partitions, p)
			}
			return out
		})
	}()
	for i := range req.Topics {
		t := &req.Topics[i]
		out := kmsg.NewDeleteRecordsResponseTopic()
		out.Topic = t.Topic
		out.Partitions = make([]kmsg.DeleteRecordsResponseTopicPartition, len(t.Partitions))
		op.resp.Topics = append(op.resp.Topics, out)
		for j := range t.Partitions {
			op.plan(i, j, t, &t.Partitions[j])
		}
	}

	op.announce(req)
	for _, start := range op.local {
		start()
	}
	for i := range op.remote {
		remote := &op.remote[i]
		op.asking.Go(func() { op.ask(ctx, remote) })
	}
	for ; op.pending > 0; op.pending-- {
		d, err := clock.Recv(b.env.Clock, ctx, op.results)
		if err != nil {
			return op.resp, nil
		}
		po := &op.resp.Topics[d.topic].Partitions[d.partition]
		po.ErrorCode, _ = b.env.Refusal(rc, d.err)
		if d.err == nil {
			po.LowWatermark = d.low
		}
	}
	return op.resp, nil
}

// dropRepeatedDeletes leaves the first mention of each partition in the request, with the offset of
// the last one.
func dropRepeatedDeletes(req *kmsg.DeleteRecordsRequest) {
	last := map[record.TopicPartition]int64{}
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			last[record.TopicPartition{Topic: t.Topic, Partition: p.Partition}] = p.Offset
		}
	}
	if len(last) == countDeletes(req) {
		return
	}
	for i := range req.Topics {
		t := &req.Topics[i]
		var kept []kmsg.DeleteRecordsRequestTopicPartition
		for _, p := range t.Partitions {
			k := record.TopicPartition{Topic: t.Topic, Partition: p.Partition}
			if offset, ok := last[k]; ok {
				p.Offset = offset
				kept = append(kept, p)
				delete(last, k)
			}
		}
		t.Partitions = kept
	}
	req.Topics = slices.DeleteFunc(req.Topics, func(t kmsg.DeleteRecordsRequestTopic) bool { return len(t.Partitions) == 0 })
}

// deleteOp is one request in progress.
type deleteOp struct {
	b       *Broker
	rc      *request.Context
	may     access.Permit
	img     *metadata.Image
	resp    *kmsg.DeleteRecordsResponse
	results chan deleted
	pending int
	log     *changeLog
	local   []func() // each starts a deletion on this node
	remote  []remoteDelete
	asking  clock.Group

	// audited has the indexes of topic and partition in the response, for each deletion that goes to a leader or that a
	// policy rejects. violations has the policy's error for each topic.
	audited    [][2]int
	violations map[string]error
}

// deleted is the result for one partition. topic and partition are indexes into the response, and low is the new low
// watermark.
type deleted struct {
	topic, partition int
	low              int64
	err              error
}

// remoteDelete is the request to one other node.
type remoteDelete struct {
	node int32
	req  *kmsg.DeleteRecordsRequest
	at   [][2]int // the indexes of topic and partition in the response
}

func countDeletes(req *kmsg.DeleteRecordsRequest) int {
	n := 0
	for i := range req.Topics {
		n += len(req.Topics[i].Partitions)
	}
	return n
}

// plan checks the deletion in a partition, and adds it to those of this node, or to the request for the leader's node.
func (op *deleteOp) plan(i, j int, t *kmsg.DeleteRecordsRequestTopic, p *kmsg.DeleteRecordsRequestTopicPartition) {
	po := &op.resp.Topics[i].Partitions[j]
	po.Default()
	po.Partition, po.LowWatermark = p.Partition, -1
	part, node, err := op.b.deletable(op.rc, op.img, t, p.Partition, p.Offset)
	if err != nil && (node < 0 || op.rc.FromPeer) {
		po.ErrorCode, _ = op.b.env.Refusal(op.rc, err)
		if po.ErrorCode == kerr.PolicyViolation.Code {
			op.audited = append(op.audited, [2]int{i, j})
			op.violations[t.Topic] = err
		}
		return
	}
	po.ErrorCode = kerr.RequestTimedOut.Code // until there is a result
	op.pending++
	op.audited = append(op.audited, [2]int{i, j})
	if err != nil {
		op.addRemote(node, i, j, t.Topic, p)
		return
	}
	results := op.results
	op.local = append(op.local, func() {
		part.DeleteRecords(p.Offset, func(low int64, err error) { results <- deleted{i, j, low, err} })
	})
}

// topicFields names a topic in the audit log. The id keeps the entries of a deleted topic from being merged with those of
// a new one that has its name.
func (op *deleteOp) topicFields(topic string) []any {
	fields := []any{"topic", topic}
	if t := op.img.Topics.At(topic); t != nil {
		fields = append(fields, "topic_id", base64.RawURLEncoding.EncodeToString(t.ID[:]))
	}
	return fields
}

// announce writes the requested offsets to the audit log.
func (op *deleteOp) announce(req *kmsg.DeleteRecordsRequest) {
	requested := partitionResults{}
	for _, at := range op.audited {
		t := &req.Topics[at[0]]
		p := &t.Partitions[at[1]]
		requested.add(t.Topic, 0, audit.Offset{Partition: p.Partition, New: p.Offset})
	}

	var entries []audit.Entry
	requested.each(func(topic string, _ error, offsets []audit.Offset) {
		e := op.log.about(audit.Requested, op.topicFields(topic)...)
		e.Offsets = offsets
		entries = append(entries, e)
	})
	op.log.announceEntries(entries...)
}

// logDeletions writes the new log start offsets to the audit log, and the requested ones for failures. A log that still
// starts at 0 has lost nothing, and is left out.
func (op *deleteOp) logDeletions(req *kmsg.DeleteRecordsRequest) {
	results := partitionResults{}
	for _, at := range op.audited {
		t := &op.resp.Topics[at[0]]
		p := &t.Partitions[at[1]]
		switch {
		case p.ErrorCode != 0:
			requested := req.Topics[at[0]].Partitions[at[1]].Offset
			results.add(t.Topic, p.ErrorCode, audit.Offset{Partition: p.Partition, New: requested})
		case p.LowWatermark > 0:
			results.add(t.Topic, 0, audit.Offset{Partition: p.Partition, New: p.LowWatermark})
		}
	}

	results.each(func(topic string, err error, offsets []audit.Offset) {
		err = cmp.Or(op.violations[topic], err)
		op.log.record(err, audit.Entry{Event: audit.RecordsDeleted, Fields: op.topicFields(topic), Offsets: offsets, Routine: true})
	})
	op.log.end()
}

// addRemote adds a partition to the request for another node.
func (op *deleteOp) addRemote(node int32, i, j int, topic string, p *kmsg.DeleteRecordsRequestTopicPartition) {
	var remote *remoteDelete
	for k := range op.remote {
		if op.remote[k].node == node {
			remote = &op.remote[k]
		}
	}
	if remote == nil {
		op.remote = append(op.remote, remoteDelete{node: node, req: kmsg.NewPtrDeleteRecordsRequest()})
		remote = &op.remote[len(op.remote)-1]
		remote.req.SetVersion(2)
	}
	if n := len(remote.req.Topics); n == 0 || remote.req.Topics[n-1].Topic != topic {
		t := kmsg.NewDeleteRecordsRequestTopic()
		t.Topic = topic
		bind(&t.UnknownTags, op.img.Topics.At(topic))
		remote.req.Topics = append(remote.req.Topics, t)
	}
	t := &remote.req.Topics[len(remote.req.Topics)-1]
	t.Partitions = append(t.Partitions, *p)
	remote.at = append(remote.at, [2]int{i, j})
}

// ask sends the request for another node, and passes on the results. The node answers in the order
// of the request.
func (op *deleteOp) ask(ctx context.Context, remote *remoteDelete) {
	if end, ok := ctx.Deadline(); ok {
		remote.req.TimeoutMillis = int32(max(end.Sub(op.b.env.Clock.Now())/time.Millisecond, 1))
	}
	answer, err := op.b.env.AskPeer(ctx, op.may, remote.node, remote.req)
	var got []kmsg.DeleteRecordsResponseTopicPartition
	switch {
	case err == nil:
		for _, t := range answer.(*kmsg.DeleteRecordsResponse).Topics {
			got = append(got, t.Partitions...)
		}
		if len(got) != len(remote.at) {
			err = fmt.Errorf("node %d answered %d partitions of %d", remote.node, len(got), len(remote.at))
		}
	case ctx.Err() != nil:
		err = ctx.Err()
	default:
		err = fmt.Errorf("%w: %w", kerr.NotLeaderForPartition, err)
	}
	for k, at := range remote.at {
		d := deleted{topic: at[0], partition: at[1], low: -1, err: err}
		if err == nil {
			d.low, d.err = got[k].LowWatermark, kerr.ErrorForCode(got[k].ErrorCode)
		}
		op.results <- d
	}
}

// deletable returns the local leader of a partition whose records may be deleted up to offset. If
// the error is a NotLeaderError, node is the node to ask, or -1 if there is none.
func (b *Broker) deletable(
	rc *request.Context, img *metadata.Image, rt *kmsg.DeleteRecordsRequestTopic, index int32, offset int64,
) (part request.Partition, node int32, err error) {
	t, kerror := topicAsked(rc, img, rt.Topic, &rt.UnknownTags)
	if kerror != nil || t.Name == metadata.MetadataTopic || index < 0 || int(index) >= len(t.Partitions) {
		return nil, -1, kerr.UnknownTopicOrPartition
	}
	if err := checkTruncatable(t); err != nil {
		return nil, -1, err
	}
	if offset < -1 {
		return nil, -1, kerr.OffsetOutOfRange
	}
	if violation := img.Policies.CheckTruncation(t.Name); violation != nil {
		// The response has no field for the message.
		fields := append([]any{"error", violation}, b.changesOf(rc).by()...)
		b.env.WarnRateLimited("a topic policy has rejected the deletion of records", fields...)
		return nil, -1, request.Coded(kerr.PolicyViolation, violation.Error())
	}

	raftGroup := t.Partitions[index].Group
	if part, ok := b.env.Partitions.Replica(raftGroup); ok && part.Status().IsLeader {
		return part, -1, nil
	}
	leader, _ := b.env.Cluster.Leader(raftGroup)
	err = &multiraft.NotLeaderError{Group: raftGroup, LeaderNode: leader}
	if leader == b.env.Cluster.NodeID() || leader >= 0 && !b.env.Cluster.Live(leader) {
		leader = -1
	}
	return nil, leader, err
}
