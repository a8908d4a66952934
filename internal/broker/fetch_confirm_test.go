package broker

import (
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/multiraft"
	"github.com/chronik-go/chronik/internal/partition"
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
	Partition
	asked atomic.Bool
}

func (o *outpaced) Fetch(req FetchRequest) (FetchResult, error) {
	if !o.asked.Swap(true) {
		return FetchResult{HighWatermark: 3}, &partition.OffsetOutOfRangeError{Offset: req.Offset, End: 3}
	}
	return o.Partition.Fetch(req)
}

type outpacedPartitions struct{ Partitions }

func (o outpacedPartitions) Replica(raftGroup uint64) (Partition, bool) {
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
