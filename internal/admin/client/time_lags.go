package client

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

// TimeLag says how long the oldest unread record of a partition has waited for a group.
type TimeLag adminapi.TimeLag

// String returns a time such as 2m10s. ">" marks a record that was there before the coordinator's first sample, and "-"
// an unknown lag.
func (l *TimeLag) String() string {
	if l == nil {
		return "-"
	}

	waited := (time.Duration(l.Seconds) * time.Second).String()
	if l.AtLeast {
		return ">" + waited
	}
	return waited
}

// stalledFrom is the shortest stall that is worth a remark. Applications may commit only once a minute.
const stalledFrom = 2 * time.Minute

// Stalled returns for how long the committed offset has stood still while records wait, or "" if that is not remarkable.
func (l *TimeLag) Stalled() string {
	if l == nil || l.StalledSeconds < int64(stalledFrom.Seconds()) {
		return ""
	}
	return (time.Duration(l.StalledSeconds) * time.Second).String()
}

// AddTimeLags sets PartitionLag.Time where the lag is known, except in a share group. Kafka reports none.
func (s *Cluster) AddTimeLags(ctx context.Context, g *GroupDetail) {
	if g.Type == ShareGroup || len(g.Partitions) == 0 {
		return
	}

	of := kmsg.NewOffsetFetchRequestGroup()
	of.Group = g.Group
	of.UnknownTags.Set(adminapi.TimeLagsTag, nil)
	req := kmsg.NewPtrOffsetFetchRequest()
	req.Groups = []kmsg.OffsetFetchRequestGroup{of}

	// The client's own routing would drop the tag.
	resp, err := req.RequestWith(ctx, s.Client.Broker(int(g.Coordinator)))
	if err != nil {
		s.Note("the time lag is missing, because the coordinator does not respond")
		return
	}

	topics := map[string]adminapi.TimeLags{}
	for _, group := range resp.Groups {
		for _, t := range group.Topics {
			if lags, err := adminapi.Get[adminapi.TimeLags](&t.UnknownTags, adminapi.TimeLagsTag); err == nil {
				topics[lags.Topic] = lags
			}
		}
	}

	for i := range g.Partitions {
		p := &g.Partitions[i]
		lags, reported := topics[p.Topic]
		switch {
		case reported && p.Lag > 0:
			p.Time = new(TimeLag(lags.Partitions[p.Partition]))
		case reported && p.Lag == 0:
			p.Time = &TimeLag{}
		}
	}
}
