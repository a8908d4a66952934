package broker

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth/quota"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// A producer's first batch fails, and a quota keeps the second one in the socket for a long time.
// The second batch must not reach the partition. librdkafka repeats both batches together, and a
// partition that sees the second one twice writes it and refuses the first one for good.
func TestABatchThatWasLongInTheSocketOvertakesNoFailedOne(t *testing.T) {
	f, clk := quotaFleet(t, map[quota.Kind]float64{quota.ProduceRate: 1000})
	topic := f.topic("t", 1)
	f.part("t", 0).fail = func(n int) error {
		if n == 1 {
			return partition.ErrStorage
		}
		return nil
	}
	c := f.nodes[1].dial(t)
	one, two := sequencedReq(t, topic, 0, 20_000), sequencedReq(t, topic, 1, 20_000)
	a, b := c.send(9, one), c.send(9, two)
	if p := firstProduced(recv[*kmsg.ProduceResponse](c, a, one)); p.ErrorCode != 56 {
		t.Fatalf("first batch: error %d", p.ErrorCode)
	}
	poll.Until(t, time.Minute, "the connection is held", func() bool { return clk.Pending() > 0 })
	at, _ := clk.NextDeadline()
	clk.RunUntil(at)
	if p := firstProduced(recv[*kmsg.ProduceResponse](c, b, two)); p.ErrorCode != 6 {
		t.Errorf("second batch: error %d, offset %d", p.ErrorCode, p.BaseOffset)
	}
}

// A partition has forgotten a producer, and a quota keeps each of its batches in the socket for
// over a minute. If the second batch reached the partition, it would replace the first one as the
// early batch in every attempt, and neither would ever be written.
func TestAForgottenProducerGoesOnUnderAQuota(t *testing.T) {
	f, clk := quotaFleet(t, map[quota.Kind]float64{quota.ProduceRate: 100})
	topic := f.topic("t", 1)
	// The rule of partition.earlyBatches for batches that are over a minute apart.
	known, early := false, int32(-1)
	f.part("t", 0).intercept = func(h record.Header, reject func(error)) bool {
		if known = known || h.BaseSequence == early; !known {
			early = h.BaseSequence
			reject(partition.ErrEarlyBatch)
		}
		return !known
	}
	c := f.nodes[1].dial(t)
	release := func() {
		poll.Until(t, time.Minute, "the connection is held", func() bool { return clk.Pending() > 0 })
		at, _ := clk.NextDeadline()
		clk.RunUntil(at)
	}
	for attempt := range 2 {
		for i := range int32(2) {
			req := sequencedReq(t, topic, 50+i, 8000)
			corr := c.send(9, req)
			if attempt > 0 || i > 0 {
				release()
			}
			p := firstProduced(recv[*kmsg.ProduceResponse](c, corr, req))
			if attempt > 0 && (p.ErrorCode != 0 || p.BaseOffset != int64(i)) {
				t.Errorf("second attempt of batch %d: error %d, offset %d", i, p.ErrorCode, p.BaseOffset)
			}
		}
	}
}

// sequencedReq returns a request with a batch of an idempotent producer, of about size bytes.
func sequencedReq(t *testing.T, topic *metadata.Topic, sequence int32, size int) *kmsg.ProduceRequest {
	t.Helper()
	b := record.NewBuilder()
	b.ProducerID, b.ProducerEpoch, b.BaseSequence = 7, 0, sequence
	records, err := b.Add(1000, nil, []byte(strings.Repeat("x", size))).Build()
	if err != nil {
		t.Fatal(err)
	}
	return produceReq(topic, 0, records, -1)
}
