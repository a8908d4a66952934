package client

import (
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/config"
)

// resourcesPerRequest bounds the resources in one request.
const resourcesPerRequest = 500

// ConfigResources lists all topics, or the groups that have configs.
func (s *Cluster) ConfigResources(ctx context.Context, kind kmsg.ConfigResourceType) (names []string, err error) {
	req := kmsg.NewPtrListConfigResourcesRequest()
	req.ResourceTypes = []int8{int8(kind)}
	resp, err := req.RequestWith(ctx, s.Client)
	if err != nil {
		return nil, err
	}
	for _, r := range resp.ConfigResources {
		names = append(names, r.Name)
	}
	return names, kerr.ErrorForCode(resp.ErrorCode)
}

// describeConfigs sends one request. Each resource of the response has its own error code.
func (s *Cluster) describeConfigs(ctx context.Context, kind kmsg.ConfigResourceType, names []string) ([]kmsg.DescribeConfigsResponseResource, error) {
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.IncludeSynonyms = true
	for _, name := range names {
		req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: kind, ResourceName: name})
	}
	resp, err := req.RequestWith(ctx, s.Client)
	if err != nil {
		return nil, err
	}
	return resp.Resources, nil
}

// DescribeEach calls found for each resource. It skips topics and groups that are gone or forbidden.
func (s *Cluster) DescribeEach(ctx context.Context, kind kmsg.ConfigResourceType, names []string, found func(string, Described)) error {
	for some := range slices.Chunk(names, resourcesPerRequest) {
		resources, err := s.describeConfigs(ctx, kind, some)
		if err != nil {
			return err
		}
		for _, r := range resources {
			switch err := ResponseError(r.ErrorCode, r.ErrorMessage); {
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

// DescribeEachBroker calls found for each node that is up.
func (s *Cluster) DescribeEachBroker(ctx context.Context, found func(string, Described)) error {
	brokers, err := s.Admin.ListBrokers(ctx)
	if err != nil {
		return err
	}
	return s.DescribeEach(ctx, kmsg.ConfigResourceTypeBroker, brokerNames(brokers), found)
}

// Described has all configs of a resource, each with the values that it overrides.
type Described []kmsg.DescribeConfigsResponseResourceConfig

// From returns the configs whose effective value comes from source.
func (all Described) From(source kmsg.ConfigSource) map[string]string {
	values := map[string]string{}
	for _, c := range all {
		if c.Source == source && c.Value != nil {
			values[c.Name] = *c.Value
		}
	}
	return values
}

// AddDefaults copies the broker configs into those layers that are not nil.
func (all Described) AddDefaults(to config.Layers) {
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

// layers returns the per-broker, cluster-wide and static broker configs from which a resource inherits values.
func (all Described) layers() config.Layers {
	l := config.Layers{Broker: map[string]string{}, Cluster: map[string]string{}, Static: map[string]string{}}
	all.AddDefaults(l)
	return l
}

// value returns a config's effective value, or nil if it has none.
func (all Described) value(name string) *string {
	for _, c := range all {
		if c.Name == name {
			return c.Value
		}
	}
	return nil
}
