package clients

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/partition/share"
	"github.com/chronik-go/chronik/internal/sim/checks"
	"github.com/chronik-go/chronik/internal/sim/engine"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// JobLoad has a producer of jobs with few keys, some of them delayed, and the workers of a share group
// with per-key ordering and delayed delivery.
type JobLoad struct {
	*checks.Jobs
	w        *Load
	topic    [16]byte
	finished bool
	running  int // how many workers are running
}

var jobsPartition = &checks.Partition{Topic: checks.JobsTopic}

// NewJobLoad starts the clients, with settings that r decides.
func NewJobLoad(w *Load, r *rand.Rand) *JobLoad {
	l := &JobLoad{Jobs: checks.NewJobs(w.Model, engine.Pick(r, 0, 0, 200*ms)), w: w, running: 3}
	w.NewClient(func(c *Client) {
		l.prepare(c)
		for i := range l.running {
			worker := &jobWorker{l: l, id: fmt.Sprint("jobber", i)}
			worker.Client = w.NewClient(func(*Client) { worker.run() })
			worker.balanced = i == 0
		}
		for ; !w.Healed; c.Sleep(c.Between(10*ms, 300*ms)) {
			l.produce(c)
		}
		// Turn delayed delivery off, because a leader whose clock has jumped back would deliver late by the size of the
		// jump.
		if w.Counts[engine.FaultPrefix+"clock jump"] > 0 {
			c.configureGroup(checks.JobsGroup, [][2]string{{config.ShareDeliveryDelay, "-1"}})
		}
		for !l.drained(c) {
			c.Sleep(100 * ms)
		}
		l.finished = true
	})
	return l
}

func (l *JobLoad) prepare(c *Client) {
	c.configureGroup(checks.JobsGroup, [][2]string{
		{config.ShareOrder, "key"}, {config.ShareDeliveryDelay, fmt.Sprint(l.Delay.Milliseconds())}, {config.ShareOffsetReset, "earliest"},
		{config.ShareDeliveryLimit, fmt.Sprint(checks.JobAttempts)}, {config.ShareRedeliveryDelay, engine.Pick(c.Rand, "0", "20")},
	})
	// A node that knows the topic also knows the configs.
	for ; l.topic == [16]byte{}; c.Sleep(20 * ms) {
		_, _ = c.CreateWith(checks.JobsTopic, 1, l.w.Workload.Replication, nil) // describe shows whether this worked.
		if t := c.describe(checks.JobsTopic); t != nil {
			l.topic = t.TopicID
		}
	}
	// The first member makes the coordinator create the group's state. Leaders serve the workers without
	// their heartbeats.
	join := &kmsg.ShareGroupHeartbeatRequest{GroupID: checks.JobsGroup, MemberID: "first", SubscribedTopicNames: []string{checks.JobsTopic}}
	for ; ; c.Sleep(50 * ms) {
		resp, ok := askOnce[*kmsg.ShareGroupHeartbeatResponse](c.connectCoordinator(coordinatorOfGroups, checks.JobsGroup), 1, join)
		if ok && resp.Assignment != nil && len(resp.Assignment.TopicPartitions) > 0 {
			return
		}
	}
}

// dialJobs connects to the leader of the jobs, or to any node behind a single endpoint. It may return nil.
func (c *Client) dialJobs() *Conn {
	if leader := c.findLeader(jobsPartition); leader > 0 {
		return c.Dial(leader)
	}
	return nil
}

func (l *JobLoad) produce(c *Client) {
	b := record.NewBuilder()
	b.Codec = engine.Pick(c.Rand, record.None, record.Snappy)
	var keys []string
	for range 1 + c.Rand.IntN(6) {
		key := engine.Pick(c.Rand, nil, []byte("a"), []byte("b"), []byte("c"), fmt.Append(nil, c.Rand.IntN(9)))
		ahead := engine.Pick(c.Rand, 0, 0, 0, 0, 0, c.Between(0, time.Second))
		b.Add(l.w.Clock.Now().Add(ahead).UnixMilli(), key, []byte("job"))
		keys = append(keys, string(key))
	}
	batch, err := b.Build()
	if err != nil {
		l.w.Fail("building a batch: %v", err)
	}
	req := &kmsg.ProduceRequest{Acks: -1, TimeoutMillis: 300, Topics: []kmsg.ProduceRequestTopic{
		{Topic: checks.JobsTopic, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}}},
	}}
	if resp, ok := askOnce[*kmsg.ProduceResponse](c.dialJobs(), 9, req); ok && produced(resp).ErrorCode == 0 {
		for i, key := range keys {
			l.Written(produced(resp).BaseOffset+int64(i), key)
		}
	}
}

// drained reports whether the cluster says that the group has no lag.
func (l *JobLoad) drained(c *Client) bool {
	req := &kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: checks.JobsGroup}}}
	resp, ok := askOnce[*kmsg.DescribeShareGroupOffsetsResponse](c.connectCoordinator(coordinatorOfGroups, checks.JobsGroup), 1, req)
	return ok && len(resp.Groups[0].Topics) > 0 && resp.Groups[0].Topics[0].Partitions[0].Lag == 0
}

// Finish waits until all jobs are finished, and checks their order.
func (l *JobLoad) Finish() {
	w, within := l.w, l.w.Bound(3*checks.WritableWithin)
	if !w.Run(within, func() bool { return l.finished && l.running == 0 }) {
		w.Fail("the ordered jobs are not finished %v after healing: %s", within, w.Describe())
		return
	}
	l.Check()
}

// jobWorker is a member of the jobs' share group. Like real clients, it keeps its member id across share sessions, and
// drops its pending acks when a session ends. Until the cluster is healed it sometimes works slowly, loses its
// connection, or restarts with a new id.
type jobWorker struct {
	*Client
	l     *JobLoad
	id    string
	epoch int32
}

func (m *jobWorker) run() {
	for ; !m.l.finished; m.Sleep(20 * ms) {
		k := m.dialJobs()
		if k == nil {
			continue
		}
		for m.epoch = 0; !m.l.finished && m.round(k); {
			m.Sleep(ms)
		}
		k.Close()
	}
	m.l.running--
}

// round fetches some jobs and acknowledges them. It reports whether the share session can continue.
func (m *jobWorker) round(k *Conn) bool {
	held, ok := m.fetch(k)
	if len(held) == 0 {
		return ok
	}
	switch n := m.Rand.IntN(40); {
	case m.w.Healed:
	case n == 0:
		m.id += "'"
		return false
	case n < 4:
		return false
	case n < 12:
		m.Sleep(m.Between(0, checks.ShareLock*11/10))
	}
	return m.answer(k, held)
}

func (m *jobWorker) fetch(k *Conn) (held []*checks.JobHold, ok bool) {
	req := &kmsg.ShareFetchRequest{
		Version: 2, GroupID: new(checks.JobsGroup), MemberID: new(m.id), ShareSessionEpoch: m.epoch,
		MaxWaitMillis: 300, MaxBytes: engine.Pick[int32](m.Rand, 1, 1<<20), MaxRecords: engine.Pick[int32](m.Rand, 1, 3, 500),
		Topics: []kmsg.ShareFetchRequestTopic{{TopicID: m.l.topic, Partitions: []kmsg.ShareFetchRequestTopicPartition{{}}}},
	}
	m.epoch++
	sent := m.w.Clock.Now()
	answer, _ := k.Ask(req, nil)
	resp, ok := answer.(*kmsg.ShareFetchResponse)
	if !ok || resp.ErrorCode != 0 {
		return nil, false
	}
	p := resp.Topics[0].Partitions[0]
	attempts := map[int64]int16{}
	for _, a := range p.AcquiredRecords {
		for offset := a.FirstOffset; offset <= a.LastOffset; offset++ {
			attempts[offset] = a.DeliveryCount
		}
	}
	err := record.Each(p.Records, func(h record.Header, batch []byte) error {
		if _, err := record.Check(batch); err != nil {
			return err
		}
		return record.Records(batch, 1<<20, func(r record.Record) error {
			if offset := h.BaseOffset + int64(r.OffsetDelta); attempts[offset] > 0 {
				held = append(held, m.l.Delivered(m.id, sent, offset, string(r.Key), r.Timestamp, attempts[offset]))
			}
			return nil
		})
	})
	if err != nil || len(held) != len(attempts) {
		m.w.Fail("%s gets %d records for %d jobs: %v", m.id, len(held), len(attempts), err)
	}
	return held, p.ErrorCode == 0
}

func (m *jobWorker) answer(k *Conn, held []*checks.JobHold) bool {
	var acks []shareAcks
	for _, h := range held {
		kind := share.Accept
		if !m.w.Healed && m.Rand.IntN(8) == 0 {
			kind = engine.Pick(m.Rand, share.Release, share.Release, share.Reject)
		}
		m.l.Answering(h, kind != share.Release)
		acks = append(acks, shareAcks{FirstOffset: h.Offset, LastOffset: h.Offset, AcknowledgeTypes: []int8{kind}})
	}
	req := &kmsg.ShareAcknowledgeRequest{
		Version: 2, GroupID: new(checks.JobsGroup), MemberID: new(m.id), ShareSessionEpoch: m.epoch,
		Topics: []kmsg.ShareAcknowledgeRequestTopic{{TopicID: m.l.topic, Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{{AcknowledgementBatches: acks}}}},
	}
	m.epoch++
	answer, _ := k.Ask(req, nil)
	resp, ok := answer.(*kmsg.ShareAcknowledgeResponse)
	if ok && resp.ErrorCode == 0 && slices.Contains([]int16{0, kerr.InvalidRecordState.Code}, resp.Topics[0].Partitions[0].ErrorCode) {
		return true
	}
	for _, h := range held {
		m.l.Unanswered(h)
	}
	return false
}
