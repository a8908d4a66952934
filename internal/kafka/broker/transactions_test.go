package broker

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/coord/txn"
	"github.com/chronik-go/chronik/internal/kafka/proxy"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// hung stands for a connection to a node that takes calls and does not answer.
type hung struct {
	Forwarder
	called chan struct{}
}

func (h hung) Call(ctx context.Context, _ int32, _ uint16, _ []byte) ([]byte, error) {
	h.called <- struct{}{}
	<-ctx.Done()
	return nil, ctx.Err()
}

// Another node may lead by the time at which it turns out that the first one hangs. So a marker
// must soon be sent again.
func TestAMarkerDoesNotWaitForANodeThatHangs(t *testing.T) {
	clk, called := clock.NewSim(time.Unix(1_700_000_000, 0)), make(chan struct{})
	f := newDryFleet(t, 2, func(id int32, c *Config) { c.Clock, c.Forwarder = clk, hung{c.Forwarder, called} })
	f.topic("t", 1, 2)
	ended := make(chan error, 1)
	f.nodes[1].b.EndTransaction(txn.Partition{Topic: "t"}, partition.Ending{}, func(err error) { ended <- err })
	<-called
	clk.Advance(request.CallTimeout)
	if err := <-ended; err == nil {
		t.Error("the marker is taken for written")
	}
}

// The answer to markers for several partitions does not wait for one that can't write.
func TestAPartitionThatCantWriteHoldsUpNoOther(t *testing.T) {
	clk := clock.NewSim(time.Unix(1_700_000_000, 0))
	f := newDryFleet(t, 2, func(_ int32, c *Config) { c.Clock = clk })
	topic := f.topic("t", 2, 1)
	f.part("t", 0).stuck = true
	answer := make(chan []int16, 1)
	go func() {
		codes, err := proxy.AskEnd(t.Context(), f.nodes[2], 1, []proxy.Ending{{RaftGroup: topic.Partitions[0].Group}, {RaftGroup: topic.Partitions[1].Group}})
		if err != nil {
			t.Error(err)
		}
		answer <- codes
	}()
	poll.Until(t, time.Minute, "the node waits", func() bool { _, waits := clk.NextDeadline(); return waits })
	clk.Advance(request.CallTimeout * 2 / 3)
	if codes := <-answer; !slices.Equal(codes, []int16{kerr.CoordinatorNotAvailable.Code, 0}) {
		t.Errorf("codes %v", codes)
	}
}
