package link

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
)

const (
	// timestampDifference is the config that limited both past and future timestamps before Kafka 4.0 (KIP-937).
	timestampDifference = "message.timestamp.difference.max.ms"
	unbounded           = "9223372036854775807"
)

var (
	// roleConfigs mark a topic as a DLQ or as the registry's topic.
	roleConfigs = config.WithMirroring(config.MirroredIfTrue)
	// followedConfigs are copied in each pass.
	followedConfigs = slices.Concat(config.WithMirroring(config.Mirrored), roleConfigs)
	// tieringConfigs are copied only to a new mirror.
	tieringConfigs = config.WithMirroring(config.MirroredIfTiered)
)

type describedConfigs = kmsg.DescribeConfigsResponseResource

// describeConfigs returns the named configs of topics or groups at the source, or all their configs if configs is nil.
func (c *source) describeConfigs(
	ctx context.Context, kind kmsg.ConfigResourceType, names, configs []string,
) ([]describedConfigs, error) {
	var all []describedConfigs
	for chunk := range slices.Chunk(names, topicsAtOnce) {
		req := kmsg.NewPtrDescribeConfigsRequest()
		for _, name := range chunk {
			req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{
				ResourceType: kind,
				ResourceName: name,
				ConfigNames:  configs,
			})
		}
		resp, err := ask[*kmsg.DescribeConfigsResponse](ctx, c, "", req)
		if err != nil {
			return nil, err
		}
		all = append(all, resp.Resources...)
	}
	return all, nil
}

// topicConfigs is describeConfigs for topics. A topic that the source fails to describe is reported as a problem and
// left out.
func (c *source) topicConfigs(ctx context.Context, topics, configs []string, o *outcome) ([]describedConfigs, error) {
	all, err := c.describeConfigs(ctx, kmsg.ConfigResourceTypeTopic, topics, configs)
	return slices.DeleteFunc(all, func(r describedConfigs) bool {
		o.problem("describing the configs of "+r.ResourceName+" at the source", kerr.ErrorForCode(r.ErrorCode))
		return r.ErrorCode != 0
	}), err
}

// valueOf returns the effective value of a config, or the empty string.
func valueOf(r describedConfigs, name string) string {
	for _, e := range r.Configs {
		if e.Name == name {
			return text(e.Value)
		}
	}
	return ""
}

func isOn(value string) bool { return strings.EqualFold(strings.TrimSpace(value), "true") }

// copyableConfigs returns the effective values of the named topic configs, except those that are invalid here.
func copyableConfigs(r describedConfigs, names []string, o *outcome) map[string]string {
	values := map[string]string{}
	for _, e := range r.Configs {
		if e.Value == nil || !slices.Contains(names, e.Name) || slices.Contains(roleConfigs, e.Name) && !isOn(*e.Value) {
			continue
		}
		if err := config.Topics.Validate(e.Name, *e.Value); err != nil {
			o.note("%s lacks a config: %v", r.ResourceName, err)
			continue
		}
		values[e.Name] = *e.Value
	}
	return values
}

// mirroredConfigs returns the configs that a mirror takes from its source in each pass. The timestamp limits are always
// set: they fall back to the source's timestampDifference, and then to no limit.
func mirroredConfigs(r describedConfigs, o *outcome) map[string]string {
	values := copyableConfigs(r, followedConfigs, o)
	for _, name := range []string{"message.timestamp.before.max.ms", "message.timestamp.after.max.ms"} {
		if cmp.Or(values[name], unbounded) != unbounded {
			continue
		}
		values[name] = valueOf(r, timestampDifference)
		if config.Topics.Validate(name, values[name]) != nil {
			values[name] = unbounded
		}
	}
	return values
}

// firstConfigs returns the configs of new mirrors by topic. It notes every config that is set at the
// source, on the topic or its brokers, and is not copied.
func firstConfigs(topics []describedConfigs, hasBucket, withValidation bool, o *outcome) map[string]map[string]string {
	out := map[string]map[string]string{}
	leftOut := map[string][]string{} // topics by config
	var untiered []string
	for _, r := range topics {
		values := mirroredConfigs(r, o)
		if withValidation {
			maps.Copy(values, validationConfigsOf(r, o))
		}
		tiered := isOn(valueOf(r, config.RemoteEnable)) && r.ResourceName != metadata.SchemasTopic
		if tiered && hasBucket {
			maps.Copy(values, copyableConfigs(r, tieringConfigs, o))
		} else if tiered {
			untiered = append(untiered, r.ResourceName)
		}
		for _, e := range r.Configs {
			_, copied := values[e.Name]
			set := e.Source != kmsg.ConfigSourceDefaultConfig && e.Source != kmsg.ConfigSourceUnknown
			if set && !copied && e.Name != timestampDifference {
				leftOut[e.Name] = append(leftOut[e.Name], r.ResourceName)
			}
		}
		out[r.ResourceName] = values
	}
	if untiered != nil {
		o.note("%v are tiered at the source, but this cluster has no bucket (--remote-url): "+
			"its disks will hold their whole retention", shorten(untiered))
	}
	for _, name := range slices.Sorted(maps.Keys(leftOut)) {
		o.note("the config %s of %v is not copied", name, shorten(leftOut[name]))
	}
	return out
}

// configChange returns the change that gives a mirror the configs of its source. The change removes no config. A local
// retention that would exceed the total retention is set to -2, which means the total retention.
func configChange(t *metadata.Topic, atSource map[string]string) controller.ConfigChange {
	change := controller.ConfigChange{Resource: controller.Resource{Type: controller.ResourceTopic, Name: t.Name}, ForLink: true}
	for _, name := range followedConfigs {
		value, ok := atSource[name]
		if !ok || value == t.Configs[name] {
			continue
		}
		change.Ops = append(change.Ops, config.Op{Name: name, Value: &value})
		if keepsMore(t.Configs["local."+name], value) {
			change.Ops = append(change.Ops, config.Op{Name: "local." + name, Value: new("-2")})
		}
	}
	return change
}

// keepsMore reports whether a local retention is set, and exceeds the total retention. -1 keeps everything.
func keepsMore(local, whole string) bool {
	l, localErr := strconv.ParseInt(local, 10, 64)
	w, wholeErr := strconv.ParseInt(whole, 10, 64)
	return localErr == nil && wholeErr == nil && w >= 0 && (l == -1 || l > w)
}
