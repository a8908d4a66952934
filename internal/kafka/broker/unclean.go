package broker

import (
	"context"
	"encoding/json"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// uncleanRequest returns whether ElectLeaders has metadata.UncleanTag, and what that asks for.
func uncleanRequest(req *kmsg.ElectLeadersRequest) (execute, ok bool) {
	req.UnknownTags.Each(func(tag uint32, b []byte) {
		if tag == metadata.UncleanTag && len(b) == 1 && req.ElectionType == electUnclean {
			execute, ok = b[0] == 1, true
		}
	})
	return execute, ok
}

// recoverPartitions answers such a request.
func recoverPartitions(ctx context.Context, b *Broker, req *kmsg.ElectLeadersRequest, execute bool) (kmsg.Response, error) {
	var named map[string][]int32
	if req.Topics != nil {
		named = map[string][]int32{}
	}
	for _, t := range req.Topics {
		named[t.Topic] = append(named[t.Topic], t.Partitions...)
	}
	plan, err := b.cfg.ElectUnclean(ctx, named, execute)
	answer := metadata.UncleanAnswer{Partitions: plan}
	if err != nil {
		answer.Error = err.Error()
	}
	body, err := json.Marshal(answer)
	resp := req.ResponseKind().(*kmsg.ElectLeadersResponse)
	resp.UnknownTags.Set(metadata.UncleanTag, body)
	return resp, err
}
