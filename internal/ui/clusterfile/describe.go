package clusterfile

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/ui/client"
)

// perRequest bounds the resources or ACLs in one request.
const perRequest = 500

// resources lists all topics, or the groups that have configs.
func (c *Cluster) resources(ctx context.Context, kind kmsg.ConfigResourceType) (names []string, err error) {
	req := kmsg.NewPtrListConfigResourcesRequest()
	req.ResourceTypes = []int8{int8(kind)}
	resp, err := req.RequestWith(ctx, c.Client)
	if err != nil {
		return nil, err
	}
	for _, r := range resp.ConfigResources {
		names = append(names, r.Name)
	}
	return names, kerr.ErrorForCode(resp.ErrorCode)
}

// describe calls found for each resource. It skips topics and groups that are gone or forbidden.
func (c *Cluster) describe(ctx context.Context, kind kmsg.ConfigResourceType, names []string, found func(string, described)) error {
	for some := range slices.Chunk(names, perRequest) {
		req := kmsg.NewPtrDescribeConfigsRequest()
		req.IncludeSynonyms = true
		for _, name := range some {
			req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: kind, ResourceName: name})
		}
		resp, err := req.RequestWith(ctx, c.Client)
		if err != nil {
			return err
		}
		for _, r := range resp.Resources {
			switch err := client.Answer(r.ErrorCode, r.ErrorMessage); {
			case err == nil:
				found(r.ResourceName, r.Configs)
			case errors.Is(err, kerr.TopicAuthorizationFailed), errors.Is(err, kerr.GroupAuthorizationFailed):
			case !errors.Is(err, kerr.UnknownTopicOrPartition):
				return err
			}
		}
	}
	return nil
}

// describeNodes calls found for each node that is up.
func (c *Cluster) describeNodes(ctx context.Context, found func(string, described)) error {
	brokers, err := c.Admin.ListBrokers(ctx)
	if err != nil {
		return err
	}
	var nodes []string
	for _, id := range brokers.NodeIDs() {
		nodes = append(nodes, fmt.Sprint(id))
	}
	return c.describe(ctx, kmsg.ConfigResourceTypeBroker, nodes, found)
}

// described has all configs of a resource, each with the values that it overrides.
type described []kmsg.DescribeConfigsResponseResourceConfig

func (all described) from(source kmsg.ConfigSource) map[string]string {
	values := map[string]string{}
	for _, c := range all {
		if c.Source == source && c.Value != nil {
			values[c.Name] = *c.Value
		}
	}
	return values
}

func (all described) addDefaults(to config.Layers) {
	layers := map[kmsg.ConfigSource]map[string]string{
		kmsg.ConfigSourceDynamicBrokerConfig:        to.Broker,
		kmsg.ConfigSourceDynamicDefaultBrokerConfig: to.Cluster,
		kmsg.ConfigSourceStaticBrokerConfig:         to.Static,
	}
	for _, c := range all {
		for _, s := range c.ConfigSynonyms {
			if layer := layers[s.Source]; layer != nil && s.Value != nil {
				layer[s.Name] = *s.Value
			}
		}
	}
}

func (all described) addSuperUsers(to map[auth.Principal]bool) {
	for _, c := range all {
		for _, s := range c.ConfigSynonyms {
			if s.Name == config.SuperUsers && s.Value != nil {
				maps.Copy(to, auth.ParseSuperUsers(*s.Value))
			}
		}
	}
}
