package broker

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/semaphore"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/kafka/capacity"
	"github.com/chronik-go/chronik/internal/kafka/proxy"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/raft/transport"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

func firstProduced(r *kmsg.ProduceResponse) *kmsg.ProduceResponseTopicPartition {
	return &r.Topics[0].Partitions[0]
}

func TestProduceEveryVersionAnswersTheBaseOffset(t *testing.T) {
	f := newFleet(t, 1)
	topic := f.topic("t", 1)
	c := f.nodes[1].dial(t)
	var want int64
	for v := int16(3); v <= 13; v++ {
		for _, acks := range []int16{-1, 1} {
			resp := ask[*kmsg.ProduceResponse](c, v, produceReq(topic, 0, batch(t, "a", 3), acks))
			p := firstProduced(resp)
			if p.ErrorCode != 0 || p.BaseOffset != want || p.LogAppendTime != -1 {
				t.Fatalf("v%d acks %d: %+v, want base %d", v, acks, p, want)
			}
			want += 3
		}
	}
}

func TestProduceRefusals(t *testing.T) {
	f := newFleet(t, 1)
	topic := f.topic("t", 1)
	internal := f.topic("__consumer_offsets", 1)
	f.edit(func() { internal.Internal = true })
	unknown := &metadata.Topic{Name: "nope", ID: [16]byte{9}}
	good := batch(t, "a", 1)
	old := append([]byte(nil), good...)
	old[16] = 1
	bad := append([]byte(nil), good...)
	bad[len(bad)-1] ^= 1
	for name, c := range map[string]struct {
		topic   *metadata.Topic
		index   int32
		records []byte
		acks    int16
		version int16
		code    int16
	}{
		"unknown topic is never created": {unknown, 0, good, -1, 12, 3},
		"unknown topic id":               {unknown, 0, good, -1, 13, 100},
		"partition beyond the last":      {topic, 1, good, -1, 12, 3},
		"negative partition":             {topic, -1, good, -1, 12, 3},
		"acks 2":                         {topic, 0, good, 2, 12, 21},
		"no records":                     {topic, 0, []byte{}, -1, 12, 87},
		"null records":                   {topic, 0, nil, -1, 12, 87},
		"magic 1":                        {topic, 0, old, -1, 12, 87},
		"wrong CRC":                      {topic, 0, bad, -1, 12, 2},
		"internal topic":                 {internal, 0, good, -1, 12, 17},
	} {
		cl := f.nodes[1].dial(t)
		p := firstProduced(ask[*kmsg.ProduceResponse](cl, c.version, produceReq(c.topic, c.index, append([]byte(nil), c.records...), c.acks)))
		if c.records == nil {
			p = firstProduced(ask[*kmsg.ProduceResponse](cl, c.version, produceReq(c.topic, c.index, nil, c.acks)))
		}
		if p.ErrorCode != c.code || p.BaseOffset != -1 || p.ErrorMessage == nil || *p.ErrorMessage == "" {
			t.Errorf("%s: %+v, want %d and a message", name, p, c.code)
		}
	}
	if n := f.created(); n != 0 {
		t.Errorf("Produce created %d topics", n)
	}
}

// A batch of a transaction needs a transactional id. A plain batch may have one.
func TestBatchesOfTransactionsNeedAnID(t *testing.T) {
	f := newFleet(t, 1)
	b := record.NewBuilder()
	b.ProducerID, b.ProducerEpoch, b.BaseSequence, b.Transactional = 7, 0, 0, true
	transactional, err := b.Add(1, nil, []byte("a")).Build()
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		id      *string
		records []byte
		code    int16
	}{{nil, transactional, kerr.TransactionalIDAuthorizationFailed.Code}, {kmsg.StringPtr("tx"), batch(t, "a", 1), 0}} {
		req := produceReq(f.topic("t", 1), 0, c.records, -1)
		req.TransactionID = c.id
		if p := firstProduced(ask[*kmsg.ProduceResponse](f.nodes[1].dial(t), 9, req)); p.ErrorCode != c.code {
			t.Errorf("%+v, want %d", p, c.code)
		}
	}
}

func TestProduceErrorsOfThePartitionReachTheWire(t *testing.T) {
	f := newFleet(t, 1)
	topic := f.topic("t", 1)
	d := f.part("t", 0)
	c := f.nodes[1].dial(t)
	for _, e := range []struct {
		err  error
		code int16
	}{
		{partition.ErrRecordTooLarge, 10}, {partition.ErrInvalidRecord, 87}, {partition.ErrOutOfOrderSequence, 45},
		{partition.ErrInvalidProducerEpoch, 47}, {partition.ErrStorage, 56}, {multiraft.ErrOverloaded, 19},
		{multiraft.ErrUnknownOutcome, 7}, {multiraft.ErrStopped, 6}, {errors.New("odd"), -1},
		{&partition.RecordErrors{Err: partition.ErrInvalidTimestamp, Records: []partition.RecordError{{Index: 2, Message: "in 2040"}}}, 32},
	} {
		d.mu.Lock()
		d.fail = func(int) error { return fmt.Errorf("wrapped: %w", e.err) }
		d.mu.Unlock()
		req := produceReq(topic, 0, batch(t, "a", 1), -1)
		if e.code == 19 || e.code == 6 {
			req.TimeoutMillis = 50 // until then it is sent again
		}
		p := firstProduced(ask[*kmsg.ProduceResponse](c, 12, req))
		message := "wrapped"
		if e.code == kerr.InvalidTimestamp.Code {
			message = "One or more records have been rejected due to invalid timestamp"
		}
		if p.ErrorCode != e.code || p.ErrorMessage == nil || !strings.Contains(*p.ErrorMessage, message) {
			t.Errorf("%v: %+v, want %d", e.err, p, e.code)
		}
		if e.code == 32 && (len(p.ErrorRecords) != 1 || p.ErrorRecords[0].RelativeOffset != 2 || *p.ErrorRecords[0].ErrorMessage != "in 2040") {
			t.Errorf("error records %+v", p.ErrorRecords)
		}
	}
}

func TestProducesPipelineAndAnswerInOrder(t *testing.T) {
	f := newFleet(t, 1, stoppedClock)
	topic := f.topic("t", 2)
	d := f.part("t", 0)
	d.hold = true
	c := f.nodes[1].dial(t)
	slow := produceReq(topic, 0, batch(t, "slow", 1), -1)
	a := c.send(9, slow)
	fast := produceReq(topic, 0, batch(t, "fast", 1), -1)
	b := c.send(9, fast)
	meta := kmsg.NewPtrMetadataRequest()
	m := c.send(9, meta)
	// Both are enqueued before either is committed.
	poll.Until(t, time.Minute, "both batches enqueued", func() bool { d.mu.Lock(); defer d.mu.Unlock(); return len(d.held) == 2 })
	d.release()
	if p := firstProduced(recv[*kmsg.ProduceResponse](c, a, slow)); p.BaseOffset != 0 {
		t.Fatalf("%+v", p)
	}
	if p := firstProduced(recv[*kmsg.ProduceResponse](c, b, fast)); p.BaseOffset != 1 {
		t.Fatalf("%+v", p)
	}
	recv[*kmsg.MetadataResponse](c, m, meta)
}

func TestAcks0GetsNoAnswerAndACloseOnError(t *testing.T) {
	f := newFleet(t, 1)
	topic := f.topic("t", 1)
	c := f.nodes[1].dial(t)
	c.send(9, produceReq(topic, 0, batch(t, "a", 1), 0))
	// The next answer on the connection belongs to the next request.
	if p := firstProduced(ask[*kmsg.ProduceResponse](c, 9, produceReq(topic, 0, batch(t, "b", 1), -1))); p.BaseOffset != 1 {
		t.Fatalf("%+v", p)
	}
	c.send(9, produceReq(&metadata.Topic{Name: "nope"}, 0, batch(t, "a", 1), 0))
	c.closed()
}

// A client with acks=0 may close its connection right after a request. The broker still writes the
// records, also if the first attempt fails.
func TestAcks0IsWrittenAfterTheClientHasGone(t *testing.T) {
	f := newDryFleet(t, 1)
	topic := f.topic("t", 1)
	d := f.part("t", 0)
	d.fail = func(n int) error {
		if n == 1 {
			return multiraft.ErrOverloaded
		}
		return nil
	}
	_, begin, _, _ := f.nodes[1].b.Connect(auth.Connection{Listener: "PLAINTEXT"})
	req := produceReq(topic, 0, batch(t, "a", 1), 0)
	req.SetVersion(8)
	finish, _, err := begin(t.Context(), 0, 8, req.AppendTo([]byte{0xff, 0xff}))
	if err != nil {
		t.Fatal(err)
	}
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	if _, _, err := finish(gone); err != nil || d.end != 1 {
		t.Errorf("%d records are written: %v", d.end, err)
	}
}

func TestProduceTimeoutSaysFateUnknown(t *testing.T) {
	f := newFleet(t, 1)
	topic := f.topic("t", 1)
	d := f.part("t", 0)
	d.hold = true
	c := f.nodes[1].dial(t)
	req := produceReq(topic, 0, batch(t, "a", 1), -1)
	req.TimeoutMillis = 50
	if p := firstProduced(ask[*kmsg.ProduceResponse](c, 9, req)); p.ErrorCode != 7 {
		t.Fatalf("%+v", p)
	}
	d.release() // too late for the answer
	if p := firstProduced(ask[*kmsg.ProduceResponse](c, 9, produceReq(topic, 0, batch(t, "b", 1), -1))); p.ErrorCode != 0 || p.BaseOffset != 1 {
		t.Fatalf("after the timeout: %+v", p)
	}
}

func TestFollowerForwardsBatchesUntilTheLeaderChangeIsOld(t *testing.T) {
	f := newFleet(t, 2, func(_ int32, c *Config) { c.LeaderChangeAge = 50 * time.Millisecond })
	topic := f.topic("t", 1, 2)
	c := f.nodes[1].dial(t)
	p := firstProduced(ask[*kmsg.ProduceResponse](c, 11, produceReq(topic, 0, batch(t, "a", 2), -1)))
	if p.ErrorCode != 0 || p.BaseOffset != 0 {
		t.Fatalf("through the proxy: %+v", p)
	}
	poll.Until(t, time.Minute, "the client is told who leads", func() bool {
		resp := ask[*kmsg.ProduceResponse](c, 11, produceReq(topic, 0, batch(t, "a", 2), -1))
		p := firstProduced(resp)
		if p.ErrorCode == 0 {
			return false
		}
		// The error names the leader, its epoch and its address (KIP-951).
		if p.ErrorCode != 6 || p.CurrentLeader.LeaderID != 2 || p.CurrentLeader.LeaderEpoch != 3 {
			t.Fatalf("%+v", p)
		}
		if len(resp.Brokers) != 1 || resp.Brokers[0].NodeID != 2 || resp.Brokers[0].Port != f.img.Nodes[2].KafkaPort {
			t.Fatalf("node endpoints %+v", resp.Brokers)
		}
		return true
	})
	// v9 can't name the leader. The error is the same.
	if p := firstProduced(ask[*kmsg.ProduceResponse](c, 9, produceReq(topic, 0, batch(t, "a", 2), -1))); p.ErrorCode != 6 {
		t.Fatalf("%+v", p)
	}
}

func TestProduceWithoutLeaderIsNotLeader(t *testing.T) {
	long.TestOrRace(t)
	t.Parallel()
	f := newFleet(t, 1)
	topic := f.topic("t", 1)
	f.lead(f.part("t", 0), -1, 3)
	resp := ask[*kmsg.ProduceResponse](f.nodes[1].dial(t), 11, produceReq(topic, 0, batch(t, "a", 1), -1))
	if p := firstProduced(resp); p.ErrorCode != 6 || p.CurrentLeader.LeaderID != -1 || len(resp.Brokers) != 0 {
		t.Fatalf("%+v", p)
	}
}

// The node that forwards batches fails those that follow a failed one on their connection
// (docs/internals/raft.md, rule 21).
func TestProxyFirstFailureFailsWhatFollows(t *testing.T) {
	f := newFleet(t, 2, stoppedClock)
	topic := f.topic("t", 2) // led by 1 and 2
	local := f.part("t", 0)
	local.hold = true
	fail := make(chan func(error), 1)
	var forwards atomic.Int64
	f.edit(func() {
		f.intercept = func(_ int32, _ func(), reject func(error)) bool {
			if forwards.Add(1) == 1 {
				fail <- reject
				return true
			}
			return false // delivered
		}
	})
	c := f.nodes[1].dial(t)
	// An answer that must be sent first delays the failure.
	first := produceReq(topic, 0, batch(t, "first", 1), -1)
	a := c.send(11, first)
	one, two, three := produceReq(topic, 1, batch(t, "one", 1), -1), produceReq(topic, 1, batch(t, "two", 1), -1), produceReq(topic, 1, batch(t, "three", 1), -1)
	b := c.send(11, one)
	(<-fail)(transport.ErrUnknownOutcome) // this node knows, and the client does not
	e := c.send(11, two)
	g := c.send(11, three)
	d := f.part("t", 1)
	poll.Until(t, time.Minute, "the leader's own batch is enqueued", func() bool { local.mu.Lock(); defer local.mu.Unlock(); return len(local.held) == 1 })
	// The later requests are read before the first answer is sent.
	last := kmsg.NewPtrApiVersionsRequest()
	h := c.send(0, last)
	poll.Until(t, time.Minute, "all are read", func() bool { return f.nodes[1].counter(t, "chronik_server_requests_total") == 5 })
	local.release()
	if p := firstProduced(recv[*kmsg.ProduceResponse](c, a, first)); p.ErrorCode != 0 {
		t.Fatalf("the local one: %+v", p)
	}
	if p := firstProduced(recv[*kmsg.ProduceResponse](c, b, one)); p.ErrorCode != 7 {
		t.Fatalf("the failed one: %+v", p)
	}
	for _, r := range []struct {
		corr int32
		req  *kmsg.ProduceRequest
	}{{e, two}, {g, three}} {
		if p := firstProduced(recv[*kmsg.ProduceResponse](c, r.corr, r.req)); p.ErrorCode != 6 {
			t.Fatalf("a batch behind the failed one: %+v", p)
		}
	}
	recv[*kmsg.ApiVersionsResponse](c, h, last)
	d.mu.Lock()
	reached := d.produces
	d.mu.Unlock()
	if n := forwards.Load(); n != 1 || reached != 0 {
		t.Fatalf("%d batches forwarded, %d reached the partition", n, reached)
	}
	// After the client has been told, it can produce again.
	if p := firstProduced(ask[*kmsg.ProduceResponse](c, 11, produceReq(topic, 1, batch(t, "one", 1), -1))); p.ErrorCode != 0 || p.BaseOffset != 0 {
		t.Fatalf("after the client knows: %+v", p)
	}
}

// idempotent returns a batch of one record with a producer id, its epoch and a sequence.
func idempotent(t testing.TB, id int64, epoch int16, seq int32) []byte {
	t.Helper()
	b := record.NewBuilder()
	b.ProducerID, b.ProducerEpoch, b.BaseSequence = id, epoch, seq
	b.Add(1000, []byte("k"), []byte(fmt.Sprint("seq ", seq)))
	out, err := b.Build()
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// A batch that was in the socket when the failure of an earlier one was answered fails too. The
// partition does not know the producer, and would take the batch as its first.
func TestIdempotentBatchBehindAnAnsweredFailureDoesNotOvertake(t *testing.T) {
	f := newFleet(t, 2, stoppedClock)
	topic := f.topic("t", 1, 2)
	var forwards atomic.Int64
	f.edit(func() {
		f.intercept = func(_ int32, _ func(), reject func(error)) bool {
			if forwards.Add(1) == 1 {
				go reject(transport.ErrUnknownOutcome)
				return true
			}
			return false
		}
	})
	c := f.nodes[1].dial(t)
	produce := func(records []byte) int16 {
		t.Helper()
		return firstProduced(ask[*kmsg.ProduceResponse](c, 11, produceReq(topic, 0, records, -1))).ErrorCode
	}
	if code := produce(idempotent(t, 77, 0, 0)); code == 0 {
		t.Fatal("the first did not fail")
	}
	for seq := int32(1); seq <= 4; seq++ {
		if code := produce(idempotent(t, 77, 0, seq)); code != 6 {
			t.Fatalf("sequence %d passed the failed one: %d", seq, code)
		}
	}
	// Other producers are not affected.
	if code := produce(idempotent(t, 78, 0, 9)); code != 0 {
		t.Fatalf("another producer: %d", code)
	}
	if code := produce(batch(t, "plain", 1)); code != 0 {
		t.Fatalf("not idempotent: %d", code)
	}
	for seq := int32(0); seq <= 4; seq++ {
		if code := produce(idempotent(t, 77, 0, seq)); code != 0 {
			t.Fatalf("sequence %d sent again: %d", seq, code)
		}
	}
	if n := forwards.Load(); n != 1+2+5 {
		t.Errorf("%d batches forwarded", n)
	}
}

// The same holds if this node leads the partition: the first batch fails with an unknown outcome or
// a storage error, and the partition would accept the second one.
func TestIdempotentBatchBehindALocalFailureDoesNotOvertake(t *testing.T) {
	for failure, code := range map[error]int16{multiraft.ErrUnknownOutcome: 7, partition.ErrStorage: 56} {
		f := newFleet(t, 1, stoppedClock)
		topic := f.topic("t", 1)
		d := f.part("t", 0)
		d.fail = func(n int) error {
			if n == 1 {
				return failure
			}
			return nil
		}
		c := f.nodes[1].dial(t)
		for i, step := range []struct {
			seq  int32
			code int16
		}{{0, code}, {1, 6}, {2, 6}, {0, 0}, {1, 0}, {2, 0}} {
			if p := firstProduced(ask[*kmsg.ProduceResponse](c, 11, produceReq(topic, 0, idempotent(t, 5, 1, step.seq), -1))); p.ErrorCode != step.code {
				t.Fatalf("%v: step %d, sequence %d: %+v, want %d", failure, i, step.seq, p, step.code)
			}
		}
	}
}

// A client waits for an answer no longer than the timeout in its request. If it closed the
// connection before the answer, it would send batches again that are already written.
func TestProduceIsAnsweredBeforeTheClientGivesUp(t *testing.T) {
	clk := clock.NewSim(time.Unix(1_700_000_000, 0))
	f := newFleet(t, 1, func(_ int32, c *Config) { c.Clock = clk })
	topic := f.topic("t", 2)
	stuck := f.part("t", 1)
	stuck.hold = true
	req := produceReq(topic, 0, batch(t, "a", 1), -1)
	req.TimeoutMillis = 30_000
	other := req.Topics[0].Partitions[0]
	other.Partition, other.Records = 1, batch(t, "b", 1)
	req.Topics[0].Partitions = append(req.Topics[0].Partitions, other)
	c := f.nodes[1].dial(t)
	id := c.send(9, req)
	poll.Until(t, time.Minute, "the batch waits", func() bool { stuck.mu.Lock(); defer stuck.mu.Unlock(); return len(stuck.held) == 1 })
	clk.Advance(27 * time.Second)
	got := recv[*kmsg.ProduceResponse](c, id, req).Topics[0].Partitions
	if got[0].ErrorCode != 0 || got[1].ErrorCode != 7 {
		t.Errorf("%+v", got)
	}
}

// The leader's node fails the batches that follow a failed one and are already on the stream
// between the nodes.
func TestHopFailureFailsTheSameIncarnation(t *testing.T) {
	f := newFleet(t, 2)
	f.topic("t", 1, 2)
	d := f.part("t", 0)
	send := func(incarnation uint32, epoch int32) proxy.Outcome {
		got := make(chan proxy.Outcome, 1)
		b := &proxy.Batch{RaftGroup: d.group, Epoch: epoch, Conn: 1, Incarnation: incarnation, Records: batch(t, "x", 1)}
		proxy.Forward(f.nodes[1], 2, b, func(o proxy.Outcome) { got <- o })
		return <-got
	}
	d.fail = func(n int) error {
		if n == 1 {
			return multiraft.ErrOverloaded
		}
		return nil
	}
	if o := send(1, 3); o.Err != kerr.NotEnoughReplicas || !o.BreaksRoute {
		t.Fatalf("%+v", o)
	}
	if o := send(1, 3); o.Err != kerr.NotLeaderForPartition {
		t.Fatalf("overtook the failed one: %+v", o)
	}
	if o := send(2, 3); o.Err != nil || o.BaseOffset != 0 {
		t.Fatalf("a new incarnation: %+v", o)
	}
	// A batch for an earlier term is refused.
	if o := send(3, 2); o.Err != kerr.NotLeaderForPartition {
		t.Fatalf("of a former term: %+v", o)
	}
	f.lead(d, 1, 4)
	if o := send(4, 3); o.Err != kerr.NotLeaderForPartition || o.Leader != (proxy.Leader{Node: 1, Epoch: 4}) {
		t.Fatalf("one hop only: %+v", o)
	}
}

func TestProxyModeProxiesProduceWithoutEnd(t *testing.T) {
	f := newFleet(t, 2, func(_ int32, c *Config) { c.LeaderChangeAge = time.Nanosecond })
	topic := f.topic("t", 1, 2)
	c := f.nodes[1].dial(t, "one")
	for i := range 5 {
		if p := firstProduced(ask[*kmsg.ProduceResponse](c, 11, produceReq(topic, 0, batch(t, "a", 1), -1))); p.ErrorCode != 0 || p.BaseOffset != int64(i) {
			t.Fatalf("%d: %+v", i, p)
		}
	}
}

func TestALightProducerDoesNotQueueForAFullStream(t *testing.T) {
	f := newFleet(t, 2)
	topic := f.topic("t", 1, 2)
	b := f.nodes[1].b
	b.produce.Stream(2).Bytes.Add(int64(b.cfg.ForwardBytes))

	resp := ask[*kmsg.ProduceResponse](f.nodes[1].dial(t, "one"), 11, produceReq(topic, 0, batch(t, "a", 1), -1))
	if p := firstProduced(resp); p.ErrorCode != 0 {
		t.Errorf("%+v", p)
	}
}

// A batch that waits in vain for the stream to its leader's node does not count as a quick one,
// which would make the partition's limit grow.
func TestATimeoutOnTheStreamDoesNotRaiseTheLimit(t *testing.T) {
	f := newFleet(t, 2)
	topic := f.topic("t", 1, 2)
	raftGroup, b := f.part("t", 0).group, f.nodes[1].b
	const limit = 1000 // for one batch and its overhead
	b.produce.Limits.InFlight = capacity.NewAdaptive(semaphore.WindowConfig{
		Clock: b.env.Clock, Start: limit, Least: limit, Most: 100 * limit,
	})
	b.produce.Stream(2).Bytes.Add(int64(b.cfg.ForwardBytes)) // the stream is full
	b.produce.Stream(2).Reserve.Add(int64(b.cfg.ForwardBytes))
	b.produce.Limits.InFlight.Add(raftGroup, 1)
	var wg sync.WaitGroup
	for range 3 { // one waits for the stream, and the others for the partition's capacity
		c := f.nodes[1].dial(t, "one")
		req := produceReq(topic, 0, batch(t, "a", 1), -1)
		req.TimeoutMillis = 300
		wg.Go(func() {
			if p := firstProduced(ask[*kmsg.ProduceResponse](c, 11, req)); p.ErrorCode != kerr.RequestTimedOut.Code {
				t.Errorf("%+v", p)
			}
		})
	}
	wg.Wait()
	if _, ok := b.produce.Limits.InFlight.Acquire(t.Context(), raftGroup, limit, func() time.Duration { return 0 }); ok {
		t.Error("the partition's limit has grown")
	}
}
