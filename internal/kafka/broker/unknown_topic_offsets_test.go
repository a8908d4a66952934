package broker

import (
	"context"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/coord/group"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// ACLs apply, and the client's node has not heard of a topic for which the coordinator has an
// offset. The client gets the offset, or is told to ask again if its node can't catch up.
func TestOffsetsOfATopicThatTheClientsNodeDidNotKnow(t *testing.T) {
	f := newGroupFleet(t, 2)
	front := f.nodes[1]
	slow := &slowMetadata{fleetNode: front}
	front.b.env.Controller = slow
	f.topic(group.Topic, 1, 2)
	f.allow("ANONYMOUS", auth.Read, auth.Group, "g")
	f.allow("ANONYMOUS", auth.Read, auth.Topic, "t")
	f.set(config.AuthorizerMode, config.AuthorizerEnforce)
	old := front.Image()
	topic := f.topic("t", 1)
	commit := kmsg.NewPtrOffsetCommitRequest()
	commit.Group, commit.Generation = "g", -1
	commit.Topics = []kmsg.OffsetCommitRequestTopic{{
		Topic: "t", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 9}},
	}}
	c := front.dial(t, "one")
	poll.Until(t, time.Minute, "committed", func() bool {
		return ask[*kmsg.OffsetCommitResponse](c, 8, commit).Topics[0].Partitions[0].ErrorCode == 0
	})

	for name, topics := range map[string][]kmsg.OffsetFetchRequestGroupTopic{
		"all topics": nil,
		"one topic":  {{TopicID: topic.ID, Partitions: []int32{0}}},
	} {
		front.keep(old)
		slow.reads.Store(0)
		fetch := kmsg.NewPtrOffsetFetchRequest()
		fetch.Groups = []kmsg.OffsetFetchRequestGroup{{Group: "g", MemberEpoch: -1, Topics: topics}}
		g := ask[*kmsg.OffsetFetchResponse](c, 10, fetch).Groups[0]
		if g.ErrorCode != kerr.CoordinatorNotAvailable.Code || len(g.Topics) > 0 {
			t.Errorf("%s, without the latest metadata: %+v", name, g)
		}
		g = ask[*kmsg.OffsetFetchResponse](c, 10, fetch).Groups[0]
		if g.ErrorCode != 0 || len(g.Topics) != 1 || g.Topics[0].Partitions[0].Offset != 9 {
			t.Errorf("%s: %+v, want offset 9", name, g)
		}
	}
}

// The same holds on an ordinary listener if the coordinator has not heard of the topic. franz-go
// gives a partition up after a few answers with UNKNOWN_TOPIC_ID.
func TestOffsetsOfATopicThatTheCoordinatorDoesNotKnow(t *testing.T) {
	f := newGroupFleet(t, 1)
	n := f.nodes[1]
	n.b.env.Cluster = lagsUntilAwaited{n}
	f.topic(group.Topic, 1, 1)
	f.allow("ANONYMOUS", auth.Read, auth.Group, "g")
	f.allow("ANONYMOUS", auth.Read, auth.Topic, "t")
	f.set(config.AuthorizerMode, config.AuthorizerEnforce)
	old := n.Image()
	topics := []kmsg.OffsetFetchRequestGroupTopic{{TopicID: f.topic("t", 1).ID, Partitions: []int32{0}}}
	fetch := kmsg.NewPtrOffsetFetchRequest()
	fetch.Groups = []kmsg.OffsetFetchRequestGroup{{Group: "g", MemberEpoch: -1, Topics: topics}}
	c := n.dial(t)
	poll.Until(t, time.Minute, "loaded", func() bool { return ask[*kmsg.OffsetFetchResponse](c, 10, fetch).Groups[0].ErrorCode == 0 })

	// The metadata arrives while the request waits for it.
	n.keep(old)
	g := ask[*kmsg.OffsetFetchResponse](c, 10, fetch).Groups[0]
	if g.ErrorCode != 0 || g.Topics[0].Partitions[0].ErrorCode != 0 {
		t.Errorf("%+v", g)
	}
}

// lagsUntilAwaited is a node that gets the latest metadata as soon as it waits for a change.
type lagsUntilAwaited struct{ *fleetNode }

func (c lagsUntilAwaited) Await(ctx context.Context, cond func() bool) error {
	c.keep(nil)
	return c.fleetNode.Await(ctx, cond)
}

func TestOffsetFetchListsUnknownTopicIDsLast(t *testing.T) {
	f := newGroupFleet(t, 1)
	topic := f.topic("t", 1)
	f.loadGroups(t)

	fetch := kmsg.NewPtrOffsetFetchRequest()
	fetch.Groups = []kmsg.OffsetFetchRequestGroup{{Group: "g", MemberEpoch: -1, Topics: []kmsg.OffsetFetchRequestGroupTopic{
		{TopicID: [16]byte{9, 9}, Partitions: []int32{0}},
		{TopicID: topic.ID, Partitions: []int32{0}},
	}}}
	g := ask[*kmsg.OffsetFetchResponse](f.nodes[1].dial(t, "one"), 10, fetch).Groups[0]
	if len(g.Topics) != 2 || g.Topics[0].TopicID != topic.ID || g.Topics[1].Partitions[0].ErrorCode != kerr.UnknownTopicID.Code {
		t.Errorf("got %+v", g)
	}
}
