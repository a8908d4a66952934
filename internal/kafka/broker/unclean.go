package broker

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

// uncleanRequest returns whether ElectLeaders has adminapi.UncleanTag, and what that asks for.
func uncleanRequest(req *kmsg.ElectLeadersRequest) (execute, ok bool) {
	content, _ := adminapi.Bytes(&req.UnknownTags, adminapi.UncleanTag)
	if len(content) != 1 || req.ElectionType != electUnclean {
		return false, false
	}
	return content[0] == adminapi.UncleanExecute, true
}

// recoverPartitions answers such a request.
func (b *Broker) recoverPartitions(ctx context.Context, req *kmsg.ElectLeadersRequest, execute bool) (kmsg.Response, error) {
	var named map[string][]int32
	if req.Topics != nil {
		named = map[string][]int32{}
	}
	for _, t := range req.Topics {
		named[t.Topic] = append(named[t.Topic], t.Partitions...)
	}
	plan, err := b.cfg.ElectUnclean(ctx, named, execute)
	answer := adminapi.UncleanAnswer{Partitions: plan}
	if err != nil {
		answer.Error = err.Error()
	}
	resp := req.ResponseKind().(*kmsg.ElectLeadersResponse)
	adminapi.Put(&resp.UnknownTags, adminapi.UncleanTag, answer)
	return resp, nil
}
