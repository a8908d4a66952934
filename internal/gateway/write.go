package gateway

import (
	"math/rand/v2"
	"net/http"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/base/partitioner"
)

// writeTimeout bounds the time in which the batches of a request are sent and committed.
const writeTimeout = 30 * time.Second

// outcome is the result of writing one record: an offset or an error.
type outcome struct {
	Partition int32  `json:"partition"`
	Offset    *int64 `json:"offset,omitempty"`
	*refusal
}

// notSent is the outcome of a valid record that was not written, because another record of the request failed.
var notSent = refusalOf(Refuse(http.StatusFailedDependency, "not written, because another record has failed"))

// writing is a write in progress.
type writing struct {
	x        *exchange
	topic    topic
	outcomes []outcome // of each record
	failed   bool
	// batchMemory is the memory of the batches and of their copies in Produce requests, in bytes.
	batchMemory int
}

// write writes records to the topic in the path. The error is that of the whole request. The outcomes are nil if the
// request failed before any record had a result of its own.
func (x *exchange) write(in *input) ([]outcome, error) {
	if len(in.records) == 0 {
		return nil, Refuse(http.StatusUnprocessableEntity, "the body has no records")
	}
	hash, err := partitioner.Parse(x.query.Get("partitioner"))
	if err != nil {
		return nil, malformed("%.300v", err)
	}
	highest, now := anyPartition, x.g.cfg.Clock.Now()
	for _, r := range in.records {
		highest = max(highest, r.Partition)
		if r.Timestamp.IsZero() {
			r.Timestamp = now
		}
	}
	t, err := x.topicWith(x.r.PathValue("topic"), true, func(t topic) error { return t.has(highest) })
	if err != nil {
		return nil, err
	}
	w := &writing{x: x, topic: t, outcomes: make([]outcome, len(in.records))}
	assign(in.records, hash, len(t.Partitions), w.ledPartition())
	for i, r := range in.records {
		w.outcomes[i] = outcome{Partition: r.Partition, refusal: notSent}
	}
	rounds, err := w.prepare(in)
	if err != nil {
		return nil, err
	}
	in.records = nil // The batches have copies.
	x.workMemory.set(w.batchMemory + len(w.outcomes)*recordCost)
	deadline := time.Now().Add(writeTimeout)
	for i := 0; i < len(rounds) && !w.failed; i++ {
		w.send(rounds[i], deadline)
	}
	return w.outcomes, writeError(w.outcomes)
}

// ledPartition picks a random partition for the records without keys, if possible one that has a leader.
func (w *writing) ledPartition() int32 {
	all := w.topic.Partitions
	first := rand.IntN(len(all))
	for i := range all {
		p := all[(first+i)%len(all)]
		if leader, _ := w.x.g.cfg.Cluster.Leader(p.Group); leader >= 0 {
			return p.Index
		}
	}
	return int32(first)
}

// prepare builds the batches, and fails the records that the topic would refuse. Otherwise a client that repeats a
// request with one bad record would write its records for the other partitions again and again.
func (w *writing) prepare(in *input) ([][]*batch, error) {
	rules := w.x.g.cfg.Topics
	limit := rules.MaxBatchBytes(w.topic.Topic)
	rounds := split(in.records, limit)
	for _, b := range slices.Concat(rounds...) {
		w.batchMemory += 2 * b.size
		if err := w.x.workMemory.add(w.x.ctx, 2*b.size); err != nil {
			return nil, err
		}
		if err := b.build(in.records); err != nil {
			return nil, err
		}
		if !w.topic.writable {
			continue // The broker denies and logs the write. The client must not learn the validation rules.
		}
		if b.size > limit {
			w.fail(b.members, Refuse(http.StatusRequestEntityTooLarge, "it takes %d bytes, and the topic's max.message.bytes is %d", b.size, limit))
			continue
		}
		faults, err := rules.Faults(w.x.ctx, w.topic.Topic, b.data)
		if err != nil {
			return nil, Refuse(http.StatusServiceUnavailable, "the topic has schema validation enabled, but the schema registry is unavailable: %v", err)
		}
		for _, f := range faults {
			w.fail(b.members[f.Index:f.Index+1], Refuse(http.StatusUnprocessableEntity, "%s", in.advise(f.Message)))
		}
	}
	return rounds, nil
}

func (w *writing) fail(records []int, err error) {
	w.failed = true
	for _, i := range records {
		w.outcomes[i].refusal = refusalOf(err)
	}
}

// send produces one round, which has at most one batch per partition, and records the outcomes. It does not retry,
// because the broker itself waits for leader elections.
func (w *writing) send(round []*batch, deadline time.Time) {
	resp, err := w.produce(round, deadline)
	for i, b := range round {
		if err != nil {
			w.fail(b.members, err)
			continue
		}
		got := &resp.Topics[0].Partitions[i]
		if got.ErrorCode != 0 {
			w.fail(b.members, fromChange(got.ErrorCode, got.ErrorMessage))
			continue
		}
		for offsetDelta, member := range b.members {
			w.outcomes[member] = outcome{Partition: b.index, Offset: new(got.BaseOffset + int64(offsetDelta))}
		}
	}
}

func (w *writing) produce(round []*batch, deadline time.Time) (*kmsg.ProduceResponse, error) {
	left := millisUntil(deadline)
	if left == 0 || w.x.ctx.Err() != nil {
		return nil, Refuse(http.StatusServiceUnavailable, "not written, because the request timed out")
	}
	to := kmsg.ProduceRequestTopic{TopicID: w.topic.ID}
	for _, b := range round {
		to.Partitions = append(to.Partitions, kmsg.ProduceRequestTopicPartition{Partition: b.index, Records: b.data})
		b.data = nil
	}
	req := &kmsg.ProduceRequest{Version: 13, Acks: -1, TimeoutMillis: left, Topics: []kmsg.ProduceRequestTopic{to}}
	return ask[*kmsg.ProduceResponse](w.x.ctx, w.x, req)
}

// writeError returns the error of a whole write. Every status but 200 and 504 guarantees that nothing was
// written.
func writeError(outcomes []outcome) error {
	first, changed := -1, false
	for i, o := range outcomes {
		changed = changed || o.refusal == nil || o.status == http.StatusGatewayTimeout
		if first < 0 && o.refusal != nil && o.refusal != notSent {
			first = i
		}
	}
	switch {
	case first < 0:
		return nil
	case changed:
		return Refuse(http.StatusGatewayTimeout, "some records may have been written: record %d: %s", first+1, outcomes[first].Message)
	}
	return Refuse(outcomes[first].Code, "nothing was written: record %d: %s", first+1, outcomes[first].Message)
}
