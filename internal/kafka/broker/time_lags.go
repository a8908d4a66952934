package broker

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/coord/group/timelag"
)

// putTimeLags adds adminapi.TimeLagsTag to each topic of a group's offsets. So whoever may not see a topic's offsets does
// not see its lag either.
func (b *Broker) putTimeLags(img *metadata.Image, byID bool, out *kmsg.OffsetFetchResponseGroup) {
	now := b.env.Clock.Now()
	for i := range out.Topics {
		t := &out.Topics[i]
		name, _ := nameOf(img, byID, t.Topic, t.TopicID)

		lags := adminapi.TimeLags{Topic: name, Partitions: map[int32]adminapi.TimeLag{}}
		for _, p := range t.Partitions {
			key := timelag.Key{Group: out.Group, Topic: name, Partition: p.Partition}
			lag := b.coordinators.groups.TimeLags().Lag(now, key, p.Offset)
			if lag != (timelag.Lag{}) {
				lags.Partitions[p.Partition] = adminapi.TimeLag{
					Seconds: int64(lag.Waited.Seconds()), AtLeast: lag.AtLeast, StalledSeconds: int64(lag.Stalled.Seconds()),
				}
			}
		}
		adminapi.Put(&t.UnknownTags, adminapi.TimeLagsTag, lags)
	}
}
