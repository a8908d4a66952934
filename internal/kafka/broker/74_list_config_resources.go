package broker

import (
	"context"
	"iter"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// ListConfigResources (key 74), 0–1. KIP-714, KIP-1142.
//
// v0 client metrics only, of which there are none v1 resources of the given types; without types
// topics, brokers, and groups that have configs of their own
//
// Broker loggers and client metrics are types of Kafka that have no configs here; the list has none
// of them. Unknown types are refused.

func init() {
	serve(api{
		key: 74, min: 0, max: 1, handle: handleListConfigResources,
		access: []need{{auth.DescribeConfigs, auth.Cluster}},
		audit:  audit.ReadOnly,
	})
}

func handleListConfigResources(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.ListConfigResourcesRequest)
	resp := req.ResponseKind().(*kmsg.ListConfigResourcesResponse)
	if err := b.authorizer.mayCluster(rc, auth.DescribeConfigs); err != nil {
		resp.ErrorCode, _ = b.env.Refusal(rc, err)
		return resp, nil
	}
	if rc.Version < 1 {
		return resp, nil
	}
	types := req.ResourceTypes
	if len(types) == 0 {
		types = []int8{int8(kmsg.ConfigResourceTypeTopic), int8(kmsg.ConfigResourceTypeBroker), int8(kmsg.ConfigResourceTypeGroupConfig)}
	}
	img := b.env.Cluster.Image()
	size := int64(0)
	count := func(t kmsg.ConfigResourceType, names iter.Seq[string]) {
		if slices.Contains(types, int8(t)) {
			for name := range names {
				size += int64(itemBytes + len(name))
			}
		}
	}
	count(kmsg.ConfigResourceTypeTopic, img.Topics.Keys())
	count(kmsg.ConfigResourceTypeGroupConfig, img.GroupConfigs.Keys())
	if err := b.env.ReserveAnswer(ctx, rc, size); err != nil {
		return nil, err
	}
	add := func(t int8, name string) {
		c := kmsg.NewListConfigResourcesResponseConfigResource()
		c.Name, c.Type = name, t
		resp.ConfigResources = append(resp.ConfigResources, c)
	}
	slices.Sort(types)
	for _, t := range slices.Compact(types) {
		switch kmsg.ConfigResourceType(t) {
		case kmsg.ConfigResourceTypeTopic:
			for _, name := range b.view.sortedTopics(img) {
				add(t, name)
			}
		case kmsg.ConfigResourceTypeBroker:
			if rc.Mode.ProxyMode { // as in Metadata
				add(t, strconv.Itoa(int(frontID(img))))
				continue
			}
			for _, n := range sortedNodes(img) {
				add(t, strconv.Itoa(int(n.ID)))
			}
		case kmsg.ConfigResourceTypeGroupConfig:
			for _, name := range slices.Sorted(img.GroupConfigs.Keys()) {
				add(t, name)
			}
		case kmsg.ConfigResourceTypeBrokerLogger, kmsg.ConfigResourceTypeClientMetrics:
		default:
			resp.ConfigResources = nil
			resp.ErrorCode, _ = b.env.Refusal(rc, kerr.UnsupportedVersion)
			return resp, nil
		}
	}
	return resp, nil
}
