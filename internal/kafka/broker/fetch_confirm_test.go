package broker

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

// An isolated leader refuses a fetch beyond the end of its log, and the client asks again in its
// fetch session. The second answer must not be OFFSET_OUT_OF_RANGE either.
func TestACutOffLeaderResetsNoConsumerThatAsksAgain(t *testing.T) {
	f := newFleet(t, 2)
	topic := f.topic("t", 1, 1)
	fillPart(t, f, topic, 0, 5, 10)
	d := f.part("t", 0)
	d.mu.Lock()
	d.unconfirmed = multiraft.ErrNotLeader
	d.mu.Unlock()
	s := &sessionClient{t: t, c: f.nodes[1].dial(t), version: 12}
	if p := firstFetched(t, s.full(topic, 9)); p.ErrorCode != 6 {
		t.Fatalf("first answer: error %d", p.ErrorCode)
	}
	if p := firstFetched(t, s.next(func(r *kmsg.FetchRequest) { r.MaxWaitMillis = 100 })); p.ErrorCode != 6 {
		t.Errorf("second answer: error %d, want 6", p.ErrorCode)
	}
}

// outpaced is a former leader that answers the first fetch from its old log. Right after that, it
// has the new leader's records.
type outpaced struct {
	request.Partition
	asked atomic.Bool
}

func (o *outpaced) Fetch(req partition.FetchRequest) (partition.FetchResult, error) {
	if !o.asked.Swap(true) {
		return partition.FetchResult{HighWatermark: 3}, &partition.OffsetOutOfRangeError{Offset: req.Offset, End: 3}
	}
	return o.Partition.Fetch(req)
}

type outpacedPartitions struct{ request.Partitions }

func (o outpacedPartitions) Replica(raftGroup uint64) (request.Partition, bool) {
	p, ok := o.Partitions.Replica(raftGroup)
	return &outpaced{Partition: p}, ok
}

// A replica may get the records at an offset while it waits for a quorum. The client must then get
// them, not OFFSET_OUT_OF_RANGE.
func TestAnOffsetThatHasJustArrivedIsNotOutOfRange(t *testing.T) {
	f := newFleet(t, 1, func(_ int32, c *Config) { c.Partitions = outpacedPartitions{c.Partitions} })
	topic := f.topic("t", 1, 1)
	fillPart(t, f, topic, 0, 5, 10)
	if p := firstFetched(t, ask[*kmsg.FetchResponse](f.nodes[1].dial(t), 12, fetchReq(topic, 0, 4))); p.ErrorCode != 0 {
		t.Errorf("error %d", p.ErrorCode)
	}
}

// A node has not heard that a topic was deleted and created again, and still leads the old one. The
// old topic's log start and the ends of its epochs must not move a consumer of the new one.
func TestOneAddressResetsNoConsumerByADeletedTopic(t *testing.T) {
	f := newFleet(t, 2)
	topic := f.topic("t", 1, 1)
	fillPart(t, f, topic, 0, 5, 10)
	d := f.part("t", 0)
	ends := kmsg.NewPtrOffsetForLeaderEpochRequest()
	ends.Topics = []kmsg.OffsetForLeaderEpochRequestTopic{{
		Topic: "t", Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{CurrentLeaderEpoch: -1}},
	}}
	for _, tc := range []struct {
		unconfirmed error
		fetch, end  int16
	}{{nil, 1, 0}, {multiraft.ErrNotLeader, 6, 6}} { // the other replicas are deleted
		d.mu.Lock()
		d.start, d.unconfirmed = 3, tc.unconfirmed
		d.mu.Unlock()
		for id, n := range f.nodes {
			c := n.dial(t, "one")
			if p := firstFetched(t, ask[*kmsg.FetchResponse](c, 12, fetchReq(topic, 0, 1))); p.ErrorCode != tc.fetch {
				t.Errorf("node %d: a fetch below the log start has error %d, want %d", id, p.ErrorCode, tc.fetch)
			}
			if p := ask[*kmsg.OffsetForLeaderEpochResponse](c, 4, ends).Topics[0].Partitions[0]; p.ErrorCode != tc.end {
				t.Errorf("node %d: the epoch ends at %d with error %d, want error %d", id, p.EndOffset, p.ErrorCode, tc.end)
			}
		}
	}
}

// slowQuorums is a clock and a node's partitions. Each confirmation moves the clock by a second.
type slowQuorums struct {
	clock.System
	request.Partitions
	seconds atomic.Int64
}

func (q *slowQuorums) Now() time.Time {
	return time.Now().Add(time.Duration(q.seconds.Load()) * time.Second)
}

func (q *slowQuorums) Replica(raftGroup uint64) (request.Partition, bool) {
	p, ok := q.Partitions.Replica(raftGroup)
	return slowQuorum{p, q}, ok
}

type slowQuorum struct {
	request.Partition
	all *slowQuorums
}

func (p slowQuorum) Confirm(ctx context.Context) error {
	if deadline, _ := ctx.Deadline(); !p.all.Now().Before(deadline) {
		return context.DeadlineExceeded
	}
	p.all.seconds.Add(1)
	return nil
}

// A consumer returns after retention has passed it in many partitions. If the answer came after
// request.RemoteGrace, it would never learn that about any of them.
func TestManyOffsetsOutOfRangeAreAnsweredInTime(t *testing.T) {
	q := &slowQuorums{}
	f := newFleet(t, 1, func(_ int32, c *Config) { q.Partitions, c.Partitions, c.Clock = c.Partitions, q, q })
	topic := f.topic("t", 10, 1)
	for i := range int32(10) {
		fillPart(t, f, topic, i, 5, 10)
		d := f.part("t", i)
		d.mu.Lock()
		d.start = 3
		d.mu.Unlock()
	}
	resp := ask[*kmsg.FetchResponse](f.nodes[1].dial(t, "one"), 12, fetchReq(topic, 0, make([]int64, 10)...))
	parts, waited := resp.Topics[0].Partitions, time.Duration(q.seconds.Load())*time.Second
	if first, last := parts[0].ErrorCode, parts[9].ErrorCode; first != 1 || last != 6 || waited >= request.RemoteGrace {
		t.Errorf("errors %d and %d after %v, want 1 and 6 within %v", first, last, waited, request.RemoteGrace)
	}
}
