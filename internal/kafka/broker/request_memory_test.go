package broker

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/coord/txn"
	"github.com/chronik-go/chronik/internal/kafka/wire"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// A session outlasts its connection, and only the number of its partitions is bounded.
func TestFetchSessionsKeepNoOverlongNames(t *testing.T) {
	long.TestOrRace(t)
	const topics = 500
	overlong := func(req *kmsg.FetchRequest) {
		for i := range topics {
			req.Topics = append(req.Topics, kmsg.FetchRequestTopic{
				Topic: fmt.Sprintf("%0*d", wire.MaxString, i), Partitions: make([]kmsg.FetchRequestTopicPartition, 1)})
		}
	}
	f := newFleet(t, 1)
	topic, n := f.topic("t", 1), f.nodes[1]
	for _, incremental := range []bool{false, true} {
		s, before := &sessionClient{t: t, c: n.dial(t), version: 12}, liveHeap()
		want := int16(0) // a full request is served without a session
		if incremental {
			s.full(topic, 0)
			want = kerr.FetchSessionIDNotFound.Code
		}
		if got := s.next(overlong).ErrorCode; got != want {
			t.Errorf("incremental %v: error %d, want %d", incremental, got, want)
		}
		s.c.nc.Close()
		poll.Until(t, time.Minute, "closed", func() bool { return n.srv.Connections() == 0 })
		if kept := liveHeap() - before; kept > topics*wire.MaxString/2 {
			t.Errorf("incremental %v: %d bytes are kept", incremental, kept)
		}
	}
	s := &sessionClient{t: t, c: n.dial(t), version: 12}
	if s.full(f.topic(strings.Repeat("x", 249), 1), 0); s.id == 0 {
		t.Error("the longest name of a topic gets no session")
	}
}

// A batch is a part of its request's frame, which does not count any more once it is answered.
func TestABatchForAHangingNodeDoesNotKeepItsAnsweredRequest(t *testing.T) {
	const size = 16 << 20
	f := newFleet(t, 2)
	topic, n := f.topic("t", 1, 2), f.nodes[1]
	hanging := make(chan func(), 1)
	f.edit(func() {
		f.intercept = func(_ int32, deliver func(), _ func(error)) bool { hanging <- deliver; return true }
	})
	c, before := n.dial(t, "one"), liveHeap()
	req := produceReq(topic, 0, batch(t, "a", 1), -1)
	req.TimeoutMillis = 50
	req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.ProduceRequestTopicPartition{Partition: 1, Records: make([]byte, size)})
	req.UnknownTags.Set(99, []byte("is a part of the frame too"))
	if got := ask[*kmsg.ProduceResponse](c, 9, req).Topics[0].Partitions[0].ErrorCode; got != kerr.RequestTimedOut.Code {
		t.Fatalf("error %d", got)
	}
	deliver := <-hanging
	c.nc.Close()
	poll.Until(t, time.Minute, "closed", func() bool { return n.srv.Connections() == 0 })
	if kept := liveHeap() - before; kept > size/2 {
		t.Errorf("%d bytes are kept", kept)
	}
	runtime.KeepAlive(deliver)
}

// A batch keeps its transactional id while it waits for the coordinator, after the answer too.
func TestATransactionalIDCountsWithItsBatch(t *testing.T) {
	f := newFleet(t, 1, func(_ int32, c *Config) {
		c.ProduceBytes = 2 * maxTransactionalID
		c.Transactions = new(txn.Coordinator) // the fake partition does not ask it
	})
	topic, n := f.topic("t", 1), f.nodes[1]
	part := f.part("t", 0)
	part.intercept = func(record.Header, func(error)) bool { return true }
	b := record.NewBuilder()
	b.ProducerID, b.ProducerEpoch, b.BaseSequence, b.Transactional = 7, 0, 0, true
	records, err := b.Add(1, nil, nil).Build()
	if err != nil {
		t.Fatal(err)
	}
	req := produceReq(topic, 0, records, -1)
	req.TransactionID, req.TimeoutMillis = kmsg.StringPtr(strings.Repeat("x", maxTransactionalID)), 50
	if p := firstProduced(ask[*kmsg.ProduceResponse](n.dial(t), 9, req)); p.ErrorCode != kerr.RequestTimedOut.Code {
		t.Fatalf("%+v", p)
	}
	backlog := (&fakePart{n, part}).Backlog()
	if _, ok := backlog.Enter(t.Context(), maxTransactionalID, func() time.Duration { return 0 }); ok {
		t.Error("the id does not count")
	}
}
