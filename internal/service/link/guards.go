package link

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
)

// A topic that demands a schema takes no records unless this cluster's registry has that schema. So the
// configs that demand one are copied only together with the schemas of a Chronik's registry.

var guardConfigs = []string{
	config.Guards[0].Validation, config.Guards[0].Strategy, config.Guards[1].Validation, config.Guards[1].Strategy,
}

// followsGuards reports whether a link's mirrors follow their sources' guardConfigs.
func followsGuards(img *metadata.Image, link string) bool {
	t := img.Topics.At(metadata.SchemasTopic)
	return keepsStandbys(img) && belongsTo(t, link) && metadata.Marked(t.Configs)
}

// copiesGuards is followsGuards for new mirrors, among which that of the schemas may be.
func (c *source) copiesGuards(ctx context.Context, link *metadata.Link, md *sourceMetadata) (bool, error) {
	img := c.s.Image()
	if img.Topics.At(metadata.SchemasTopic) != nil {
		return followsGuards(img, c.link), nil
	}
	if !keepsStandbys(img) || md.topics[metadata.SchemasTopic] == nil || !link.Selects()(metadata.SchemasTopic) {
		return false, nil
	}
	described, err := c.describeConfigs(ctx, kmsg.ConfigResourceTypeTopic, []string{metadata.SchemasTopic}, []string{config.RegistryMark})
	return len(described) == 1 && isOn(valueOf(described[0], config.RegistryMark)), err
}

// guardsOf returns the guardConfigs that are set on a source's topic. Defaults are left out, because
// any value of these configs keeps older nodes out of the cluster.
func guardsOf(r describedConfigs, o *outcome) map[string]string {
	r.Configs = slices.DeleteFunc(slices.Clone(r.Configs), func(e kmsg.DescribeConfigsResponseResourceConfig) bool {
		return e.Source != kmsg.ConfigSourceDynamicTopicConfig
	})
	return copyableConfigs(r, guardConfigs, o)
}

// guardOps returns the operations that give a mirror the guardConfigs of its source.
func guardOps(here, atSource map[string]string) (ops []config.Op) {
	for _, name := range guardConfigs {
		switch value := atSource[name]; value {
		case here[name]:
		case "":
			ops = append(ops, config.Op{Kind: config.OpDelete, Name: name})
		default:
			ops = append(ops, config.Op{Name: name, Value: &value})
		}
	}
	return ops
}

func demandsSchema(configs map[string]string) bool {
	return config.Guards[0].On(configs) || config.Guards[1].On(configs)
}

// guardNotes names the promoted topics of a link that wait for the promotion of their schemas.
func guardNotes(img *metadata.Image, link string) []string {
	if t := img.Topics.At(metadata.SchemasTopic); t == nil || !t.Mirror.Follows() {
		return nil
	}
	var o outcome
	waiting := slices.DeleteFunc(topicsOf(img, link, metadata.Promoted), func(t *metadata.Topic) bool { return !demandsSchema(t.Configs) })
	if len(waiting) > 0 {
		o.note("%v demand a schema, and take no records until %s is promoted too", shorten(namesOf(waiting)), metadata.SchemasTopic)
	}
	return o.notes
}
