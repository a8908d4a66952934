package link

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
)

// validationConfigs are the topic configs for schema validation. A validated topic rejects records unless this
// cluster's registry has their schema, so these configs are copied only together with the schemas of a Chronik
// registry.

var validationConfigs = []string{
	config.Guards[0].Validation, config.Guards[0].Strategy, config.Guards[1].Validation, config.Guards[1].Strategy,
}

// followsValidation reports whether a link's mirrors follow their sources' validationConfigs.
func followsValidation(img *metadata.Image, link string) bool {
	t := img.Topics.At(metadata.SchemasTopic)
	return belongsTo(t, link) && metadata.Marked(t.Configs)
}

// copiesValidation is followsValidation for new mirrors, which may include the mirror of _schemas.
func (c *source) copiesValidation(ctx context.Context, link *metadata.Link, md *sourceMetadata) (bool, error) {
	img := c.s.Image()
	if img.Topics.At(metadata.SchemasTopic) != nil {
		return followsValidation(img, c.link), nil
	}
	if md.topics[metadata.SchemasTopic] == nil || !link.Selects()(metadata.SchemasTopic) {
		return false, nil
	}
	described, err := c.describeConfigs(ctx, kmsg.ConfigResourceTypeTopic, []string{metadata.SchemasTopic}, []string{config.RegistryMark})
	return len(described) == 1 && isOn(valueOf(described[0], config.RegistryMark)), err
}

// validationConfigsOf returns the validationConfigs that are set on a source's topic. Defaults are left out.
func validationConfigsOf(r describedConfigs, o *outcome) map[string]string {
	r.Configs = slices.DeleteFunc(slices.Clone(r.Configs), func(e kmsg.DescribeConfigsResponseResourceConfig) bool {
		return e.Source != kmsg.ConfigSourceDynamicTopicConfig
	})
	return copyableConfigs(r, validationConfigs, o)
}

// validationOps returns the operations that give a mirror the validationConfigs of its source.
func validationOps(here, atSource map[string]string) (ops []config.Op) {
	for _, name := range validationConfigs {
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

func validatesSchema(configs map[string]string) bool {
	return config.Guards[0].On(configs) || config.Guards[1].On(configs)
}

// validationNotes lists the promoted topics with schema validation that reject records until _schemas is promoted too.
func validationNotes(img *metadata.Image, link string) []string {
	if t := img.Topics.At(metadata.SchemasTopic); t == nil || !t.Mirror.Follows() {
		return nil
	}
	var o outcome
	waiting := slices.DeleteFunc(topicsOf(img, link, metadata.Promoted), func(t *metadata.Topic) bool { return !validatesSchema(t.Configs) })
	if len(waiting) > 0 {
		o.note("%v have schema validation enabled, and reject records until %s is promoted too", shorten(namesOf(waiting)), metadata.SchemasTopic)
	}
	return o.notes
}
