package broker

import (
	"bytes"
	"context"
	"io"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/quota"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// quotaFleet has one node with a stopped clock, and quotas for all clients.
func quotaFleet(t *testing.T, all map[quota.Kind]float64) (*fleet, *clock.Sim) {
	f := newFleet(t, 1, stoppedClock)
	f.editImage(func(img *metadata.Image) {
		for k, v := range all {
			e := quota.Entity{Client: quota.Default}
			if k == quota.ConnectionRate {
				e = quota.Entity{IP: quota.Default}
			}
			img.Quotas = img.Quotas.With(quota.Change{Entity: e, Kind: k, Value: v})
		}
	})
	return f, f.nodes[1].b.env.Clock.(*clock.Sim)
}

// wantHeld asserts that the next request of a client is answered after a wait, and not before. It
// returns how long it was.
func wantHeld(t *testing.T, clk *clock.Sim, c *client) time.Duration {
	t.Helper()
	req := kmsg.NewPtrDescribeClusterRequest()
	pending, began := clk.Pending(), clk.Now()
	corr := c.send(0, req)
	poll.Until(t, time.Minute, "the connection is held", func() bool { return clk.Pending() > pending })
	at, _ := clk.NextDeadline()
	clk.RunUntil(at)
	recv[*kmsg.DescribeClusterResponse](c, corr, req)
	return at.Sub(began)
}

func TestAProducerAboveItsQuotaWaits(t *testing.T) {
	f, clk := quotaFleet(t, map[quota.Kind]float64{quota.ProduceRate: 1000})
	topic := f.topic("t", 1)
	c := f.nodes[1].dial(t)
	records := batch(t, strings.Repeat("x", 12_000), 1)
	resp := ask[*kmsg.ProduceResponse](c, 9, produceReq(topic, 0, records, 1))
	want := time.Duration(len(records)-10_000) * time.Millisecond
	if resp.Topics[0].Partitions[0].ErrorCode != 0 || time.Duration(resp.ThrottleMillis)*time.Millisecond != want {
		t.Fatalf("%+v, want a throttle of %s", resp, want)
	}
	if held := wantHeld(t, clk, c); held.Round(time.Microsecond) != want {
		t.Errorf("held for %s, want %s", held, want)
	}
	if resp := ask[*kmsg.ProduceResponse](c, 9, produceReq(topic, 0, batch(t, "", 1), 1)); resp.ThrottleMillis == 0 {
		t.Error("a client without anything left is not throttled")
	}
}

// Two producers share a quota, and one of them uses it up. The other has been writing before, and
// must wait instead of being refused: a refusal drops a batch with acks=0, and reorders pipelined
// batches.
func TestAProducerIsNotRefusedForTheBytesOfAnother(t *testing.T) {
	for name, acks := range map[string]int16{"acks=0": 0, "acks=all": -1} {
		t.Run(name, func(t *testing.T) {
			f, _ := quotaFleet(t, map[quota.Kind]float64{quota.ProduceRate: 1000})
			topic, n := f.topic("t", 1), f.nodes[1]
			produce := func(c *client, value string) int16 {
				req := produceReq(topic, 0, batch(t, value, 1), -1)
				return firstProduced(ask[*kmsg.ProduceResponse](c, 9, req)).ErrorCode
			}
			modest := n.dial(t)
			produce(modest, "a")
			produce(n.dial(t), strings.Repeat("x", 12_000))
			req := produceReq(topic, 0, batch(t, "b", 1), acks)
			if id := modest.send(9, req); acks != 0 {
				if resp := recv[*kmsg.ProduceResponse](modest, id, req); resp.ThrottleMillis == 0 {
					t.Error("the producer is not told to wait")
				}
			}
			if err := modest.nc.(*net.TCPConn).CloseWrite(); err != nil {
				t.Fatal(err)
			}
			_, _ = io.Copy(io.Discard, modest.nc) // until the node closes the connection
			if got := f.part("t", 0).written(); got != 3 {
				t.Errorf("%d of 3 records are written", got)
			}
		})
	}
}

func TestAFirstRequestWaitsForASharedQuotaAndIsStored(t *testing.T) {
	for name, x := range map[string]struct {
		acks         int16
		timeout      int32
		used, others int64 // bytes of the quota, and of the requests that wait already
		want         time.Duration
	}{
		"acks=0":               {0, 30_000, 12_000, 0, 2 * time.Second},
		"acks=all":             {-1, 30_000, 12_000, 0, 2 * time.Second},
		"a short timeout":      {1, 2000, 100_000, 0, time.Second},
		"a long debt":          {0, 60_000, 100_000, 0, 11 * time.Second},
		"no memory to wait in": {1, 30_000, 12_000, 1 << 30, 0},
	} {
		t.Run(name, func(t *testing.T) {
			f, clk := quotaFleet(t, map[quota.Kind]float64{quota.ProduceRate: 1000})
			topic, n := f.topic("t", 1), f.nodes[1]
			ask[*kmsg.ProduceResponse](n.dial(t), 9, produceReq(topic, 0, batch(t, strings.Repeat("x", int(x.used)), 1), 1))
			n.b.produce.Limits.Waiting.Add(x.others)
			c, req, pending := n.dial(t), produceReq(topic, 0, batch(t, "a", 1), x.acks), clk.Pending()
			req.TimeoutMillis = x.timeout
			id := c.send(9, req)
			if x.acks == 0 {
				c.nc.Close()
			}
			if x.want > 0 {
				poll.Until(t, time.Minute, "the request waits", func() bool { return clk.Pending() > pending })
				at, _ := clk.NextDeadline()
				if wait, got := at.Sub(clk.Now()), f.part("t", 0).written(); wait.Round(time.Second) != x.want || got != 1 {
					t.Errorf("it waits for %s, and %d records are written", wait, got)
				}
				clk.RunUntil(at)
			}
			poll.Until(t, time.Minute, "the record is written", func() bool { return f.part("t", 0).written() == 2 })
			if x.acks != 0 {
				if resp := recv[*kmsg.ProduceResponse](c, id, req); firstProduced(resp).ErrorCode != 0 || resp.ThrottleMillis == 0 {
					t.Errorf("%+v", resp)
				}
			}
			if left := n.b.produce.Limits.Waiting.Load() - x.others; left != 0 {
				t.Errorf("%d bytes still count as waiting", left)
			}
		})
	}
}

// A job writes and reads a batch that is worth 100 seconds of the quota, and exits. Its node does not lead the partition
// if it is a single endpoint.
func TestABurstDelaysOthersForElevenSeconds(t *testing.T) {
	for listener, leader := range map[string]int32{"PLAINTEXT": 1, "one": 2} {
		t.Run(listener, func(t *testing.T) {
			clk := clock.NewSim(time.Unix(1_700_000_000, 0))
			f := newFleet(t, 2, func(_ int32, c *Config) { c.Clock = clk })
			f.editImage(func(img *metadata.Image) {
				everyone := quota.Entity{Client: quota.Default}
				img.Quotas = img.Quotas.With(
					quota.Change{Entity: everyone, Kind: quota.ProduceRate, Value: 1000},
					quota.Change{Entity: everyone, Kind: quota.FetchRate, Value: 1000})
			})
			large, small := f.topic("large", 1, leader), f.topic("small", 1, leader)
			n := f.nodes[1]

			writer, reader := n.dial(t, listener), n.dial(t, listener)
			written := ask[*kmsg.ProduceResponse](writer, 9, produceReq(large, 0, batch(t, strings.Repeat("x", 110_000), 1), 1))
			read := ask[*kmsg.FetchResponse](reader, 11, fetchReq(large, 1000, 0))
			if written.ThrottleMillis < 100_000 || read.ThrottleMillis < 100_000 {
				t.Fatalf("the job is throttled for %d and %d ms", written.ThrottleMillis, read.ThrottleMillis)
			}
			if resp := ask[*kmsg.FetchResponse](n.dial(t, listener), 11, fetchReq(small, 0, 0)); resp.ThrottleMillis != 11_000 {
				t.Errorf("another consumer is throttled for %d ms", resp.ThrottleMillis)
			}

			writer.nc.Close()
			reader.nc.Close()
			clk.Advance(12 * time.Second)
			poll.Until(t, time.Minute, "the node has cancelled the job's debts", func() bool {
				later := n.b.guard.Connect(auth.Connection{})
				defer later.Close()

				meter := later.Meter(new("test"))
				allowed, _ := meter.FetchAllowance(500)
				return allowed == 500
			})

			// The writer's connection may not have ended yet. A short throttle would then hold a second request.
			written = ask[*kmsg.ProduceResponse](n.dial(t, listener), 9, produceReq(small, 0, batch(t, "a", 1), 1))
			read = ask[*kmsg.FetchResponse](n.dial(t, listener), 11, fetchReq(small, 1000, 0))
			if len(read.Topics[0].Partitions[0].RecordBatches) == 0 || written.ThrottleMillis > 1000 || read.ThrottleMillis > 0 {
				t.Errorf("a later client gets %+v and %+v", written, read)
			}
		})
	}
}

func TestAConsumerAboveItsQuotaWaits(t *testing.T) {
	f, clk := quotaFleet(t, map[quota.Kind]float64{quota.FetchRate: 1000})
	topic := f.topic("t", 1)
	c, other := f.nodes[1].dial(t), f.nodes[1].dial(t)
	records := batch(t, strings.Repeat("x", 12_000), 1)
	ask[*kmsg.ProduceResponse](c, 9, produceReq(topic, 0, records, 1))
	resp := ask[*kmsg.FetchResponse](c, 11, fetchReq(topic, 0, 0))
	if got := resp.Topics[0].Partitions[0].RecordBatches; len(got) != len(records) || resp.ThrottleMillis == 0 {
		t.Fatalf("%d bytes, throttled for %d ms; a batch that is larger than the quota must be sent, too", len(got), resp.ThrottleMillis)
	}
	// The budget is the client's, not the connection's.
	again := ask[*kmsg.FetchResponse](other, 11, fetchReq(topic, 60_000, 0))
	if got := again.Topics[0].Partitions[0]; len(got.RecordBatches) > 0 || got.ErrorCode != 0 || again.ThrottleMillis != resp.ThrottleMillis {
		t.Errorf("another connection: %d bytes, error %d, throttled for %d ms", len(got.RecordBatches), got.ErrorCode, again.ThrottleMillis)
	}
	wantHeld(t, clk, c)
	clk.Advance(time.Minute)
	if resp := ask[*kmsg.FetchResponse](other, 11, fetchReq(topic, 0, 0)); len(resp.Topics[0].Partitions[0].RecordBatches) != len(records) {
		t.Error("nothing after the wait")
	}
}

// A client whose requests wait, for capacity or for a coordinator that writes, takes no time of a
// processor.
func TestWaitsAreNotCountedAsWork(t *testing.T) {
	clk := clock.NewSim(time.Unix(1_700_000_000, 0))
	f := newFleet(t, 1, func(_ int32, c *Config) { c.Clock, c.ProduceBytes = clk, 2*batchOverhead })
	f.editImage(func(img *metadata.Image) {
		img.Quotas = img.Quotas.With(quota.Change{Entity: quota.Entity{Client: quota.Default}, Kind: quota.RequestTime, Value: 1})
	})
	topic := f.topic("t", 1)
	d := f.part("t", 0)
	d.hold = true
	c := f.nodes[1].dial(t)
	first, second := produceReq(topic, 0, batch(t, "a", 1), -1), produceReq(topic, 0, batch(t, "b", 1), -1)
	pending := clk.Pending()
	one, two := c.send(9, first), c.send(9, second)
	poll.Until(t, time.Minute, "one batch is in flight, and another waits for capacity", func() bool { return clk.Pending() >= pending+2 })
	clk.Advance(20 * time.Second)
	d.release()
	recv[*kmsg.ProduceResponse](c, one, first)
	if resp := recv[*kmsg.ProduceResponse](c, two, second); firstProduced(resp).ErrorCode != 0 || resp.ThrottleMillis != 0 {
		t.Errorf("a batch that has waited for capacity: %+v", resp)
	}

	b := f.nodes[1].b
	rc := &request.Context{Quota: b.guard.Connect(auth.Connection{}).Meter(nil)}
	began := rc.Quota.Begin()
	if began.IsZero() {
		t.Fatal("the request is not timed")
	}
	answered := make(chan error)
	go func() {
		_, err := request.WaitUnmetered(b.env, t.Context(), rc, func(done func(int, error)) { clk.AfterFunc(20*time.Second, func() { done(1, nil) }) })
		rc.Quota.Work(began)
		rc.Quota.SpendTime()
		answered <- err
	}()
	poll.Until(t, time.Minute, "the coordinator is asked, and its answer awaited", func() bool { return clk.Pending() >= pending+2 })
	clk.Advance(20 * time.Second)
	if err := <-answered; err != nil || rc.Quota.Throttle() != 0 {
		t.Errorf("a heartbeat that a coordinator has answered late makes its client wait for %s (%v)", rc.Quota.Throttle(), err)
	}
}

func TestTopicChangesAboveTheQuotaAreRefused(t *testing.T) {
	f, clk := quotaFleet(t, map[quota.Kind]float64{quota.MutationRate: 1})
	create := func(version int16, name string) (code int16, throttle int32) {
		req := kmsg.NewPtrCreateTopicsRequest()
		req.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: name, NumPartitions: 12, ReplicationFactor: 1}}
		resp := ask[*kmsg.CreateTopicsResponse](f.nodes[1].dial(t), version, req)
		return resp.Topics[0].ErrorCode, resp.ThrottleMillis
	}
	if code, throttle := create(6, "a"); code != 0 || throttle != 2000 {
		t.Errorf("the first: error %d, %d ms", code, throttle)
	}
	if code, throttle := create(6, "b"); code != kerr.ThrottlingQuotaExceeded.Code || throttle != 2000 {
		t.Errorf("the second: error %d, %d ms", code, throttle)
	}
	if code, throttle := create(5, "c"); code != 0 || throttle != 14000 {
		t.Errorf("from a client that does not know the error: error %d, %d ms", code, throttle)
	}
	clk.Advance(15 * time.Second)
	if code, _ := create(6, "b"); code != 0 {
		t.Errorf("after the wait: error %d", code)
	}
}

func TestNewConnectionsAboveTheQuotaWait(t *testing.T) {
	f, clk := quotaFleet(t, map[quota.Kind]float64{quota.ConnectionRate: 1})
	for range 10 {
		ask[*kmsg.DescribeClusterResponse](f.nodes[1].dial(t), 0, kmsg.NewPtrDescribeClusterRequest())
	}
	req := kmsg.NewPtrDescribeClusterRequest()
	c := f.nodes[1].dial(t)
	corr := c.send(0, req)
	poll.Until(t, time.Minute, "the connection is held", func() bool { return clk.Pending() > 0 })
	clk.Advance(time.Second)
	recv[*kmsg.DescribeClusterResponse](c, corr, req)
}

// Clients that give up while they wait for their turn take no place among the new connections.
func TestAbandonedConnectionsTakeNoPlace(t *testing.T) {
	f, clk := quotaFleet(t, map[quota.Kind]float64{quota.ConnectionRate: 1})
	connect := func() (hold func(context.Context)) {
		_, _, hold, _ = f.nodes[1].b.Connect(auth.Connection{Listener: "PLAINTEXT", Remote: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}})
		return hold
	}
	for range 10 {
		connect()(t.Context())
	}
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	for range 100 {
		connect()(gone)
	}
	served := make(chan struct{})
	hold := connect()
	go func() { defer close(served); hold(t.Context()) }()
	poll.Until(t, time.Minute, "the connection is held", func() bool { return clk.Pending() > 0 })
	clk.Advance(time.Second)
	<-served
}

func entityOf(kindsAndNames ...string) (out []kmsg.AlterClientQuotasRequestEntryEntity) {
	for i := 0; i < len(kindsAndNames); i += 2 {
		e := kmsg.AlterClientQuotasRequestEntryEntity{Type: kindsAndNames[i]}
		if name := kindsAndNames[i+1]; name != "<default>" {
			e.Name = &name
		}
		out = append(out, e)
	}
	return out
}

func TestQuotasAreChangedAndDescribed(t *testing.T) {
	f := newFleet(t, 1)
	c := f.nodes[1].dial(t)
	set := func(key string, v float64) []kmsg.AlterClientQuotasRequestEntryOp {
		return []kmsg.AlterClientQuotasRequestEntryOp{{Key: key, Value: v}}
	}
	req := kmsg.NewPtrAlterClientQuotasRequest()
	req.Entries = []kmsg.AlterClientQuotasRequestEntry{
		{Entity: entityOf("user", "ann", "client-id", "<default>"), Ops: set("producer_byte_rate", 1e6)},
		{Entity: entityOf("user", "<default>"), Ops: set("request_percentage", 12.5)},
		{Entity: entityOf("ip", "::ffff:10.0.0.1"), Ops: set("connection_creation_rate", 5)},
		// Refused:
		{Entity: entityOf("user", "<default>"), Ops: set("consumer_byte_rate", 1)},
		{Entity: entityOf("user", "bob"), Ops: set("connection_creation_rate", 1)},
		{Entity: entityOf("user", "bob2"), Ops: set("consumer_byte_rate", 0)},
		{Entity: entityOf("user", "bob3"), Ops: set("bytes", 1)},
		{Entity: entityOf("user", "bob4"), Ops: append(set("consumer_byte_rate", 1), set("consumer_byte_rate", 2)...)},
		{Entity: entityOf("user", ""), Ops: set("consumer_byte_rate", 1)},
		{Entity: entityOf("group", "g"), Ops: set("consumer_byte_rate", 1)},
		{Entity: entityOf("ip", "example.com"), Ops: set("connection_creation_rate", 1)},
		{Ops: set("consumer_byte_rate", 1)},
	}
	for i, e := range ask[*kmsg.AlterClientQuotasResponse](c, 1, req).Entries {
		want := int16(0)
		if i >= 3 {
			want = kerr.InvalidRequest.Code
		}
		if e.ErrorCode != want {
			t.Errorf("entry %d: error %d, want %d", i, e.ErrorCode, want)
		}
	}
	describe := func(strict bool, components ...kmsg.DescribeClientQuotasRequestComponent) string {
		req := kmsg.NewPtrDescribeClientQuotasRequest()
		req.Strict, req.Components = strict, components
		var out bytes.Buffer
		for _, e := range ask[*kmsg.DescribeClientQuotasResponse](c, 1, req).Entries {
			for _, p := range e.Entity {
				name := "<default>"
				if p.Name != nil {
					name = *p.Name
				}
				out.WriteString(p.Type + "=" + name + " ")
			}
			for _, v := range e.Values {
				out.WriteString(v.Key + ";")
			}
		}
		return out.String()
	}
	ann := "ann"
	component := func(kind string, match kmsg.QuotasMatchType, name *string) kmsg.DescribeClientQuotasRequestComponent {
		return kmsg.DescribeClientQuotasRequestComponent{EntityType: kind, MatchType: match, Match: name}
	}
	one, two, three := "client-id=<default> user=ann producer_byte_rate;", "user=<default> request_percentage;", "ip=10.0.0.1 connection_creation_rate;"
	for _, q := range []struct{ got, want string }{
		{describe(false), three + two + one},
		{describe(false, component("user", matchAny, nil)), two + one},
		{describe(true, component("user", matchAny, nil)), two},
		{describe(false, component("user", matchExact, &ann)), one},
		{describe(false, component("user", matchDefault, nil)), two},
		{describe(true, component("ip", matchAny, nil)), three},
	} {
		if q.got != q.want {
			t.Errorf("%s, want %s", q.got, q.want)
		}
	}
	if l := f.nodes[1].Image().Quotas.ForIP(netip.MustParseAddr("10.0.0.1")); l.Rate != 5 {
		t.Errorf("%+v", l)
	}
}
