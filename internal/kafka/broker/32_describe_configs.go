package broker

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// DescribeConfigs (key 32), 1–4. KIP-133, KIP-226, KIP-569.
//
// v1  sources and synonyms
// v3  types and documentation
// v4  flexible
//
// Only a broker itself knows its configs. The broker "" stands for the configs set at run time for
// all brokers. A null or empty list of names means all configs, and names that do not exist are
// left out. A group has configs even if it does not exist.

func init() {
	serve(api{
		key: 32, min: 1, max: 4, handle: handleDescribeConfigs,
		access:    []need{{auth.DescribeConfigs, auth.Topic}},
		audit:     audit.ReadOnly,
		forwarded: true,
	})
}

// The memory that the configs of one resource take in an answer, with synonyms and documentation. A
// broker has many more of them.
const (
	describedBytes       = 16 << 10
	describedBrokerBytes = 256 << 10
)

func handleDescribeConfigs(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.DescribeConfigsRequest)
	resp := req.ResponseKind().(*kmsg.DescribeConfigsResponse)
	img := b.env.Cluster.Image()
	size := int64(0)
	for i := range req.Resources {
		if size += describedBytes; req.Resources[i].ResourceType == kmsg.ConfigResourceTypeBroker {
			size += describedBrokerBytes
		}
	}
	if err := b.env.Reserve(ctx, rc, min(size, int64(b.env.MaxAnswerBytes))); err != nil {
		return nil, err
	}
	size = 0
	for i := range req.Resources {
		in := &req.Resources[i]
		out := kmsg.NewDescribeConfigsResponseResource()
		out.ResourceType, out.ResourceName = in.ResourceType, in.ResourceName
		var entries []config.Entry
		var answer *kmsg.DescribeConfigsResponseResource
		var forwarded bool
		err := b.authorizer.mayConfigs(rc, auth.DescribeConfigs, in.ResourceType, in.ResourceName)
		if err == nil && rc.Mode.ProxyMode && in.ResourceType == kmsg.ConfigResourceTypeBroker && in.ResourceName != "" {
			answer, forwarded, err = b.configsOfFront(ctx, rc, req, in)
		}
		if err == nil && !forwarded {
			entries, err = b.describeConfigs(rc, img, in)
		}
		if tooLong := checkValueSizes(in.ResourceName, entries, req.IncludeSynonyms); tooLong != nil {
			entries = nil
			err = tooLong
		}
		switch {
		case forwarded:
			out = *answer
		case err != nil:
			out.ErrorCode, out.ErrorMessage = b.env.Refusal(rc, err)
		default:
			out.ErrorMessage = kmsg.StringPtr("") // empty instead of null, as in Kafka
		}
		for _, e := range entries {
			out.Configs = append(out.Configs, describedConfig(e, in.ResourceType, req))
		}
		for j := range out.Configs {
			size += configBytes(&out.Configs[j])
		}
		if err := b.env.CheckAnswerSize(rc, size); err != nil {
			return nil, err
		}
		resp.Resources = append(resp.Resources, out)
	}
	return resp, nil
}

// checkValueSizes returns an error if a value is too long for a response, which could then describe no resource at all.
// Such a value comes from a node's settings, or from appends that were stored without a limit.
func checkValueSizes(resource string, entries []config.Entry, withSynonyms bool) error {
	for _, e := range entries {
		size := len(e.Value)
		if withSynonyms {
			for _, synonym := range e.Synonyms {
				size = max(size, len(synonym.Value))
			}
		}

		if size > config.MaxValueBytes && !e.Def.Secret {
			return request.Coded(kerr.InvalidConfig, fmt.Sprintf("The value of %s for '%s' has %d bytes, but Kafka's protocol allows %d. "+
				"Shorten or remove it.", e.Def.Name, resource, size, config.MaxValueBytes))
		}
	}
	return nil
}

// configsOfFront asks frontNode for the configs of the broker that clients in proxy mode see. Its
// results are like those of coordinatorRouter.
func (b *Broker) configsOfFront(
	ctx context.Context, rc *request.Context, req *kmsg.DescribeConfigsRequest,
	in *kmsg.DescribeConfigsRequestResource,
) (_ *kmsg.DescribeConfigsResponseResource, forwarded bool, err error) {
	may, err := b.authorizer.permitCluster(rc, auth.DescribeConfigs)
	if err != nil {
		return nil, false, err
	}
	one := *req
	one.Resources = []kmsg.DescribeConfigsRequestResource{*in}
	one.Resources[0].ResourceName = b.front.nodeNamed(rc, b.env.Cluster.Image(), in.ResourceName)
	if isSuperUsersQuery(in.ConfigNames) {
		// A client's request must differ from a node's own. No config has an empty name.
		one.Resources[0].ConfigNames = []string{config.SuperUsers, ""}
	}
	answer, forwarded, err := b.front.route(ctx, rc, may, &one)
	if !forwarded {
		return nil, false, err
	}
	got := answer.(*kmsg.DescribeConfigsResponse).Resources
	if len(got) != 1 {
		return nil, false, kerr.UnknownServerError
	}
	got[0].ResourceName = in.ResourceName
	return &got[0], true, nil
}

// configBytes estimates the memory of a config in an answer, decoded and encoded.
func configBytes(c *kmsg.DescribeConfigsResponseResourceConfig) int64 {
	n := 200 + len(c.Name)
	for _, s := range []*string{c.Value, c.Documentation} {
		if s != nil {
			n += len(*s)
		}
	}
	for i := range c.ConfigSynonyms {
		n += 120 + len(c.ConfigSynonyms[i].Name)
		if v := c.ConfigSynonyms[i].Value; v != nil {
			n += len(*v)
		}
	}
	return int64(n)
}

// describeConfigs returns the configs of a resource.
func (b *Broker) describeConfigs(rc *request.Context, img *metadata.Image, in *kmsg.DescribeConfigsRequestResource) ([]config.Entry, error) {
	layers := b.nodeConfigs.configLayers(img)
	names := in.ConfigNames
	if len(names) == 0 {
		names = nil
	}
	switch in.ResourceType {
	case kmsg.ConfigResourceTypeTopic:
		if err := controller.CheckTopicName(in.ResourceName); err != nil {
			return nil, err
		}
		t := img.Topics.At(in.ResourceName)
		if t == nil || in.ResourceName == metadata.MetadataTopic {
			return nil, request.Coded(kerr.UnknownTopicOrPartition, "")
		}
		return layers.DescribeTopic(t.Configs, names), nil
	case kmsg.ConfigResourceTypeBroker:
		if in.ResourceName == "" {
			return layers.DescribeClusterDefault(names), nil
		}
		id, err := strconv.ParseInt(in.ResourceName, 10, 32)
		if err != nil {
			return nil, request.Coded(kerr.InvalidRequest, fmt.Sprintf("Broker id must be an integer, but it is: %.64q", in.ResourceName))
		}
		if self := b.env.Cluster.NodeID(); int32(id) != self && !(rc.Mode.ProxyMode && int32(id) == frontID(img)) {
			return nil, request.Coded(kerr.InvalidRequest, fmt.Sprintf("Unexpected broker id, expected %d or empty string, but received %d", self, id))
		}
		if !rc.FromPeer || !isSuperUsersQuery(in.ConfigNames) {
			layers = b.nodeConfigs.shownLayers(img)
		}
		return layers.DescribeBroker(names), nil
	case kmsg.ConfigResourceTypeGroupConfig:
		if in.ResourceName == "" {
			return nil, errGroupWithoutName
		}
		return layers.DescribeGroup(img.GroupConfigs.At(in.ResourceName), names), nil
	}
	return nil, unsupportedResource(in.ResourceType)
}

func describedConfig(e config.Entry, t kmsg.ConfigResourceType, req *kmsg.DescribeConfigsRequest) kmsg.DescribeConfigsResponseResourceConfig {
	out := kmsg.NewDescribeConfigsResponseResourceConfig()
	out.Name, out.Value = e.Def.Name, entryValue(e)
	out.ReadOnly, out.IsSensitive = t == kmsg.ConfigResourceTypeBroker && e.Def.ReadOnly, e.Def.Secret
	out.Source = kmsg.ConfigSource(e.Source)
	out.ConfigType = kmsg.ConfigType(e.Def.Type)
	if req.IncludeSynonyms {
		for _, c := range e.Synonyms {
			if c.Source == config.SourceDefault && !shownDefault(e, t, c.Name) {
				continue
			}
			s := kmsg.NewDescribeConfigsResponseResourceConfigConfigSynonym()
			s.Name, s.Source = c.Name, kmsg.ConfigSource(c.Source)
			if !e.Def.Secret {
				s.Value = &c.Value
			}
			out.ConfigSynonyms = append(out.ConfigSynonyms, s)
		}
	}
	if req.IncludeDocumentation {
		out.Documentation = &e.Def.Doc
	}
	return out
}

// shownDefault says whether Kafka lists a built-in default as a synonym. Kafka lists no default for a topic config that
// has no broker config as a synonym. If there are several such synonyms, Kafka always lists the default of the first,
// and lists the other defaults only if the first synonym is set.
func shownDefault(e config.Entry, t kmsg.ConfigResourceType, name string) bool {
	if len(e.Def.Synonyms) == 0 {
		return t != kmsg.ConfigResourceTypeTopic
	}
	first := e.Def.Synonyms[0].Name
	return name == first || t == kmsg.ConfigResourceTypeTopic && slices.ContainsFunc(e.Synonyms, func(c config.Candidate) bool { return c.Name == first })
}
