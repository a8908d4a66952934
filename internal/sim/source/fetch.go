package source

import (
	"context"
	"slices"
	"time"
	"uuid"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/base/clock"
)

// fetch responds with those partitions of the fetch session that have new records, changed offsets or an error
// (KIP-227).
func (c *conn) fetch(ctx context.Context, req *kmsg.FetchRequest) kmsg.Response {
	if req.SessionEpoch <= 0 {
		c.session = nil
	} else if req.SessionEpoch != c.epoch || c.troubled("sessions lost") {
		return &kmsg.FetchResponse{ErrorCode: kerr.FetchSessionIDNotFound.Code}
	}
	c.epoch = req.SessionEpoch + 1
	for _, t := range req.ForgottenTopics {
		c.session = slices.DeleteFunc(c.session, func(w *wanted) bool { return w.name == t.Topic && slices.Contains(t.Partitions, w.Partition) })
	}
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			if i := slices.IndexFunc(c.session, func(w *wanted) bool { return w.name == t.Topic && w.Partition == p.Partition }); i >= 0 {
				c.session[i].FetchRequestTopicPartition = p
			} else {
				c.session = append(c.session, &wanted{p, t.TopicID, t.Topic, -1, -1})
			}
		}
	}
	resp := &kmsg.FetchResponse{SessionID: 1}
	for range 2 {
		for _, w := range c.session {
			out := c.read(w, req)
			if out.ErrorCode != 0 || out.DivergingEpoch.EndOffset >= 0 || len(out.RecordBatches) > 0 || out.LogStartOffset != w.start || out.HighWatermark != w.end {
				t := kmsg.FetchResponseTopic{TopicID: w.topic, Partitions: []kmsg.FetchResponseTopicPartition{out}}
				if w.topic == uuid.Nil() {
					t.Topic = w.name
				}
				resp.Topics = append(resp.Topics, t)
			}
			w.start, w.end = out.LogStartOffset, out.HighWatermark
		}
		if resp.Topics != nil || clock.Sleep(ctx, c.clock, time.Duration(req.MaxWaitMillis)*time.Millisecond/2) != nil {
			break
		}
	}
	return resp
}

// read builds the fetch response for w, one partition of the fetch session. It checks the leader epoch, log
// divergence and the offset range. As an injected fault (see troubled), it may corrupt the first batch.
func (c *conn) read(w *wanted, req *kmsg.FetchRequest) kmsg.FetchResponseTopicPartition {
	topic := c.Topics[w.name]
	if w.topic == uuid.Nil() {
		w.LastFetchedEpoch = -1
	} else if topic != nil && topic.ID != w.topic {
		topic = nil
	}
	p, code := c.led(topic, w.Partition, w.CurrentLeaderEpoch)
	out := kmsg.NewFetchResponseTopicPartition()
	out.Partition, out.ErrorCode, out.HighWatermark = w.Partition, code, -1
	switch next := int(w.LastFetchedEpoch-firstEpoch) + 1; {
	case p == nil:
		return out
	case w.FetchOffset >= p.Start && next > 0 && next < len(p.epochs) && p.epochs[next] < w.FetchOffset:
		out.DivergingEpoch.Epoch, out.DivergingEpoch.EndOffset = w.LastFetchedEpoch, p.epochs[next]
		return out
	case w.FetchOffset < p.Start || w.FetchOffset > p.End:
		out.ErrorCode = kerr.OffsetOutOfRange.Code
		return out
	}
	out.LogStartOffset, out.HighWatermark = p.Start, p.End
	for _, x := range p.aborted {
		if req.IsolationLevel == 1 && x.Marker >= w.FetchOffset {
			out.AbortedTransactions = append(out.AbortedTransactions, kmsg.FetchResponseTopicPartitionAbortedTransaction{ProducerID: x.Producer, FirstOffset: x.First})
		}
	}
	budget := min(int(req.MaxBytes), 1+c.rand.IntN(16<<10)) // The last batch may be truncated, but never the first.
	if p.FullAnswers {
		budget = int(req.MaxBytes)
	}
	for _, b := range p.Batches {
		// Like Kafka, find the first batch by its offset, and send the following batches without checking theirs.
		if budget > 0 && !p.Withheld && (out.RecordBatches != nil || header(b).LastOffset() >= w.FetchOffset) {
			if out.RecordBatches != nil {
				b = b[:min(budget, len(b))]
			}
			out.RecordBatches, budget = append(out.RecordBatches, b...), budget-len(b)
		}
	}
	if b := out.RecordBatches; b != nil && c.troubled("damaged batches") {
		b[header(b).Size()-1] ^= 1
	}
	return out
}
