package broker

import (
	"testing"
	"time"
	"uuid"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/metadata/metadatatest"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// A topic was deleted and created again, and a consumer of the new one has committed. The group's
// next coordinator has not heard of that yet when a consumer of the old one commits for the last
// time. The answers are the same with topic ids (v10) and with names.
func TestACoordinatorWithOldMetadataTakesNoCommitForADeletedTopic(t *testing.T) {
	t.Parallel()
	for _, v := range []int16{9, 10} {
		f := newGroupFleet(t, 1)
		first := f.topic("t", 1)
		c := f.nodes[1].dial(t)
		findCoordinator(c, 4, "g")
		commit := func(topic uuid.UUID, offset int64) int16 {
			req := kmsg.NewPtrOffsetCommitRequest()
			req.Group, req.Generation = "g", -1
			req.Topics = []kmsg.OffsetCommitRequestTopic{
				{Topic: "t", TopicID: topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset, LeaderEpoch: -1}}},
			}
			return ask[*kmsg.OffsetCommitResponse](c, v, req).Topics[0].Partitions[0].ErrorCode
		}
		old := f.nodes[1].Image()
		f.editImage(func(img *metadata.Image) { metadatatest.Delete(img, "t") })
		second := f.topic("t", 1)
		poll.Until(t, time.Minute, "committed", func() bool { return commit(second.ID, 7) == 0 })

		f.nodes[1].keep(old)
		code := commit(first.ID, 1000)
		f.nodes[1].keep(nil)

		fetch := kmsg.NewPtrOffsetFetchRequest()
		fetch.Group, fetch.Topics = "g", []kmsg.OffsetFetchRequestTopic{{Topic: "t", Partitions: []int32{0}}}
		if at := ask[*kmsg.OffsetFetchResponse](c, 7, fetch).Topics[0].Partitions[0].Offset; at != 7 {
			t.Errorf("v%d: the late commit is answered with %d, and the offset is %d, want 7", v, code, at)
		}
	}
}
