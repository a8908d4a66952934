package node

import (
	"time"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/node/history"
)

// keepHistory records a sample whenever the time reaches a multiple of history.Step, until the
// node closes.
func keepHistory(n *Node) {
	select {
	case <-n.Ready():
	case <-n.ctx.Done():
	}
	for n.ctx.Err() == nil {
		RecordHistory(n, n.Clock().Now())
		now := n.Clock().Now()
		select {
		case <-time.After(now.Truncate(history.Step).Add(history.Step).Sub(now)):
		case <-n.ctx.Done():
		}
	}
}

// RecordHistory adds a sample with the given time to a ready node's history. It reads the same counters as the
// metrics, so it wakes no quiesced partition.
func RecordHistory(n *Node, at time.Time) {
	c := n.core.Load()
	s := history.Sample{Traffic: map[string]history.Counters{}, Lags: map[history.Reader]int64{}}
	for _, t := range c.partitions.Traffic() {
		if !metadata.IsInternal(t.Topic) {
			s.Traffic[t.Topic] = history.Counters{history.RecordsIn: t.ProducedRecords, history.BytesIn: t.ProducedBytes, history.BytesOut: t.FetchedBytes}
		}
	}
	_, s.MoreTopics = s.Traffic["(others)"] // the label that topics beyond the series limit share
	lags, queues := c.lags(0), c.findQueues()
	s.MoreLags = lags.left > 0 || len(queues) > maxLags
	for _, l := range lags.all {
		s.Lags[history.Reader{Group: l.group, Topic: l.topic}] = l.sum
	}
	for _, q := range queues[:min(len(queues), maxLags)] {
		if len(q.group) <= maxLabel {
			s.Lags[history.Reader{Group: q.group, Topic: q.topic}] = q.lag
		}
	}

	if c.remote != nil {
		counters := &c.remote.Counters
		s.Replication = history.Replication{Bucket: float64(counters.BucketBytes.Load()), Direct: float64(counters.DirectBytes.Load())}
	}
	s.Replication.Failing = c.remoteFails()

	n.reg.Fill(&s)
	n.history.Record(at, s)
}
