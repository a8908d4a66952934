package broker

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/raft/rpc"
)

// countingPeers counts the calls for high watermarks, and gives all peers one protocol version.
type countingPeers struct {
	Forwarder
	calls *atomic.Int32
}

func (p countingPeers) Call(ctx context.Context, node int32, method uint16, body []byte) ([]byte, error) {
	if method == rpc.MethodLeaderEnds {
		p.calls.Add(1)
	}
	return p.Forwarder.Call(ctx, node, method, body)
}

// hangingLeaders never responds to a call for high watermarks. It notes whether a caller has waited longer than patience.
type hangingLeaders struct {
	Forwarder
	patience  time.Duration
	exhausted *atomic.Bool
}

func (p hangingLeaders) Call(ctx context.Context, node int32, method uint16, body []byte) ([]byte, error) {
	if method != rpc.MethodLeaderEnds {
		return p.Forwarder.Call(ctx, node, method, body)
	}

	select {
	case <-ctx.Done():
	case <-time.After(p.patience):
		p.exhausted.Store(true)
	}
	return nil, context.DeadlineExceeded
}

// Node 1 leads the first partition, and stands in for the new leader of the second, which hangs.
func TestAHangingLeaderDoesNotHoldBackADirectFetch(t *testing.T) {
	var exhausted atomic.Bool
	f := newFleet(t, 2, func(_ int32, cfg *Config) {
		peers := countingPeers{cfg.Forwarder, new(atomic.Int32)}
		cfg.Forwarder = hangingLeaders{peers, request.ConfirmTimeout * 9 / 10, &exhausted}
	})
	topic := f.topic("t", 2)
	for i := range int32(2) {
		fillPart(t, f, topic, i, 5, 10)
	}

	resp := ask[*kmsg.FetchResponse](f.nodes[1].dial(t), 12, fetchReq(topic, 200, 0, 0))
	if exhausted.Load() {
		t.Error("the fetch has waited for the leader far beyond its maximum wait")
	}

	own, other := resp.Topics[0].Partitions[0], resp.Topics[0].Partitions[1]
	if fetchedEnd(own.RecordBatches) != 5 || other.ErrorCode != kerr.NotLeaderForPartition.Code {
		t.Errorf("got %+v and %+v, want five records and NOT_LEADER_OR_FOLLOWER", own, other)
	}
}

// The leader has five records in each partition, of which the follower knows three to be committed.
func TestAFollowerBehindASingleEndpointReportsTheLeadersEnd(t *testing.T) {
	for _, c := range []struct {
		name        string
		unreachable bool
		offset      int64
		calls       int32
		recordsEnd  int64
	}{
		{name: "the follower has records", offset: 1, calls: 1, recordsEnd: 3},
		{name: "only the leader has records", offset: 3, calls: 1, recordsEnd: 5},
		{name: "the leader can't be reached", unreachable: true, offset: 3},
	} {
		t.Run(c.name, func(t *testing.T) {
			var calls atomic.Int32
			f := newFleet(t, 2, func(_ int32, cfg *Config) { cfg.Forwarder = countingPeers{cfg.Forwarder, &calls} })
			topic := f.topic("t", 2, 2)
			for i := range int32(2) {
				fillPart(t, f, topic, i, 5, 10)
				f.part("t", i).followerHW = 3
			}
			f.edit(func() { f.dead[2] = c.unreachable })

			resp := ask[*kmsg.FetchResponse](f.nodes[1].dial(t, "one"), 12, fetchReq(topic, 0, c.offset, c.offset))
			if c.unreachable {
				if p := firstFetched(t, resp); p.ErrorCode != kerr.NotLeaderForPartition.Code {
					t.Errorf("an unconfirmed end was reported: %+v", p)
				}
				return
			}

			for _, p := range resp.Topics[0].Partitions {
				if p.HighWatermark != 5 || p.LastStableOffset != 5 || fetchedEnd(p.RecordBatches) != c.recordsEnd {
					t.Errorf("%+v, want the end 5, and records up to %d", p, c.recordsEnd)
				}
			}

			ask[*kmsg.FetchResponse](f.nodes[2].dial(t), 12, fetchReq(topic, 0, 0)) // A direct fetch adds no call.
			if calls.Load() != c.calls {
				t.Errorf("%d calls, want %d", calls.Load(), c.calls)
			}
		})
	}
}
