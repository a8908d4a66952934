package config

import "strings"

// GuardConfigs names the topic configs for schema validation of record keys or values.
type GuardConfigs struct {
	// Part is key or value.
	Part                 string
	Validation, Strategy string
}

// Guards has the configs for keys, and then those for values. They have Confluent's names.
var Guards = [2]GuardConfigs{
	{"key", "confluent.key.schema.validation", "confluent.key.subject.name.strategy"},
	{"value", "confluent.value.schema.validation", "confluent.value.subject.name.strategy"},
}

// These are the subject name strategies. A config value may have strategyPackage as a prefix.
const (
	TopicNameStrategy       = "TopicNameStrategy"
	RecordNameStrategy      = "RecordNameStrategy"
	TopicRecordNameStrategy = "TopicRecordNameStrategy"
)

const strategyPackage = "io.confluent.kafka.serializers.subject."

// On reports whether these topic configs enable schema validation for g.Part.
func (g *GuardConfigs) On(configs map[string]string) bool {
	return strings.EqualFold(strings.TrimSpace(configs[g.Validation]), "true")
}

// StrategyOf returns the strategy that a topic's configs name, without its package, or "".
func (g *GuardConfigs) StrategyOf(configs map[string]string) string {
	return strings.TrimPrefix(strings.TrimSpace(configs[g.Strategy]), strategyPackage)
}

func topicGuardDefs() (defs []*Def) {

	var strategies []string
	for _, prefix := range []string{"", strategyPackage} {
		strategies = append(strategies, prefix+TopicNameStrategy, prefix+RecordNameStrategy, prefix+TopicRecordNameStrategy)
	}
	for _, g := range Guards {
		defs = append(defs,
			&Def{Name: g.Validation, Type: Boolean, Default: "false", Extra: true,
				Doc: "Enables schema validation: a produced batch is rejected unless each " + g.Part +
					" is null, or carries the id or GUID of a schema registered under its subject in the built-in " +
					"schema registry."},
			&Def{Name: g.Strategy, Type: String, Default: strategyPackage + TopicNameStrategy, OneOf: strategies, Extra: true,
				Doc: "The subject name strategy for " + g.Validation + ". The subject is TOPIC-" + g.Part +
					", the fully qualified record name, or TOPIC- followed by that name."})
	}
	return defs
}
