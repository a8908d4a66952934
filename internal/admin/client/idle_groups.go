package client

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

// IdleGroup is a group that has had neither members nor commits for some time.
type IdleGroup struct {
	Group        string `json:"group"`
	Type         string `json:"type"`
	EmptySeconds int64  `json:"empty_seconds"`
}

// IdleGroups returns those of the named groups that have been idle for at least the given time, in the order of names.
// It fails unless all coordinators respond, and know the times of these groups.
func (s *Cluster) IdleGroups(ctx context.Context, names []string, least time.Duration) ([]IdleGroup, error) {
	req := kmsg.NewPtrListGroupsRequest()
	req.UnknownTags.Set(adminapi.IdleTag, nil)
	shards := s.Client.RequestSharded(ctx, req)
	if _, err := groupsOf(shards); err != nil {
		return nil, err
	}

	listed := map[string]kmsg.ListGroupsResponseGroup{}
	for _, shard := range shards {
		for _, g := range shard.Resp.(*kmsg.ListGroupsResponse).Groups {
			listed[g.Group] = g
		}
	}

	idle := []IdleGroup{}
	for _, name := range names {
		g, exists := listed[name]
		if !exists {
			s.Note(fmt.Sprintf("there is no group %q", name))
			continue
		}

		ms, err := adminapi.Get[int64](&g.UnknownTags, adminapi.IdleTag)
		if err != nil {
			return nil, fmt.Errorf("only Chronik reports how long the group %q has been empty", name)
		}
		if ms >= max(least.Milliseconds(), 0) {
			idle = append(idle, IdleGroup{Group: name, Type: g.GroupType, EmptySeconds: ms / 1000})
		}
	}
	return idle, nil
}
