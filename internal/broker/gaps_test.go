package broker

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/quota"
	"github.com/chronik-go/chronik/internal/record"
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
	request := func(sequence int32) *kmsg.ProduceRequest {
		b := record.NewBuilder()
		b.ProducerID, b.ProducerEpoch, b.BaseSequence = 7, 0, sequence
		b.Add(1000, nil, []byte(strings.Repeat("x", 20_000)))
		records, err := b.Build()
		if err != nil {
			t.Fatal(err)
		}
		return produceReq(topic, 0, records, -1)
	}
	c := f.nodes[1].dial(t)
	one, two := request(0), request(1)
	a, b := c.send(9, one), c.send(9, two)
	if p := firstProduced(recv[*kmsg.ProduceResponse](c, a, one)); p.ErrorCode != 56 {
		t.Fatalf("first batch: error %d", p.ErrorCode)
	}
	until(t, "the connection is held", func() bool { return clk.Pending() > 0 })
	at, _ := clk.NextDeadline()
	clk.RunUntil(at)
	if p := firstProduced(recv[*kmsg.ProduceResponse](c, b, two)); p.ErrorCode != 6 {
		t.Errorf("second batch: error %d, offset %d", p.ErrorCode, p.BaseOffset)
	}
}
