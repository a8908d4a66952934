package broker

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/coord/group"
	"github.com/chronik-go/chronik/internal/raft/transport"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// stalledLink holds a call back until the caller has given it up. The function that it sends to
// held delivers the call together with its cancellation.
type stalledLink struct {
	Forwarder
	held chan func()
}

func (l stalledLink) Call(ctx context.Context, node int32, method uint16, body []byte) ([]byte, error) {
	body = slices.Clone(body)
	l.held <- func() { _, _ = l.Forwarder.Call(ctx, node, method, body) }
	<-ctx.Done()
	return nil, transport.ErrUnknownOutcome
}

// A node stops while a commit is on its way to the coordinator, and tells the client to try again.
// The client commits a later offset through another node before the first commit arrives.
func TestAForwardedCommitThatWasGivenUpIsNotCarriedOut(t *testing.T) {
	t.Parallel()
	f := newGroupFleet(t, 2)
	link := stalledLink{f.nodes[1], make(chan func(), 1)}
	f.nodes[1].b.env.Forwarder = link
	f.topic(group.Topic, 1, 2)
	f.topic("t", 1)
	first, second := f.nodes[1].dial(t, "one"), f.nodes[2].dial(t, "one")
	commit := func(offset int64) kmsg.Request {
		req := kmsg.NewPtrOffsetCommitRequest()
		req.Group, req.Generation = "g", -1
		req.Topics = []kmsg.OffsetCommitRequestTopic{{
			Topic: "t", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset}},
		}}
		return req
	}
	deliver := make(chan func(), 1)
	go func() {
		deliver <- <-link.held
		f.nodes[1].b.Drain()
	}()
	r := ask[*kmsg.OffsetCommitResponse](first, 8, commit(5))
	if code := r.Topics[0].Partitions[0].ErrorCode; code != kerr.NotCoordinator.Code {
		t.Fatalf("the first commit is answered with %d", code)
	}
	poll.Until(t, time.Minute, "committed", func() bool {
		r := ask[*kmsg.OffsetCommitResponse](second, 8, commit(9))
		return r.Topics[0].Partitions[0].ErrorCode == 0
	})
	(<-deliver)()

	fetch := kmsg.NewPtrOffsetFetchRequest()
	fetch.Group = "g"
	fetch.Topics = []kmsg.OffsetFetchRequestTopic{{Topic: "t", Partitions: []int32{0}}}
	if at := ask[*kmsg.OffsetFetchResponse](second, 7, fetch).Topics[0].Partitions[0].Offset; at != 9 {
		t.Errorf("the committed offset is %d, want 9", at)
	}
}
