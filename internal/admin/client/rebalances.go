package client

import (
	"cmp"
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

// Rebalance is an entry of a group's rebalance history.
type Rebalance adminapi.Rebalance

var rebalanceReasons = map[adminapi.RebalanceReason]string{
	adminapi.SessionTimeout:    "session timed out",
	adminapi.RebalanceTimeout:  "rebalance timed out",
	adminapi.MetadataChanged:   "metadata changed",
	adminapi.CoordinatorForced: "forced by the coordinator",
}

// Why returns the reason in words, with its details.
func (r Rebalance) Why() string {
	why := cmp.Or(rebalanceReasons[r.Reason], string(r.Reason))
	if r.Detail != "" {
		why += ": " + r.Detail
	}
	return why
}

// AddRebalances asks a group's coordinator for its last rebalances. Kafka reports none.
func (s *Cluster) AddRebalances(ctx context.Context, g *GroupDetail) {
	req := kmsg.NewPtrDescribeGroupsRequest()
	req.Groups = []string{g.Group}
	req.UnknownTags.Set(adminapi.RebalancesTag, nil)

	// The client's own routing would drop the tag.
	resp, err := req.RequestWith(ctx, s.Client.Broker(int(g.Coordinator)))
	if err != nil || len(resp.Groups) != 1 {
		s.Note("the last rebalances are missing, because the coordinator does not respond")
		return
	}
	g.Rebalances, _ = adminapi.Get[[]Rebalance](&resp.Groups[0].UnknownTags, adminapi.RebalancesTag)
}
