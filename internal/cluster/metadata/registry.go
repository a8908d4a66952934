package metadata

import (
	"strings"

	"github.com/chronik-go/chronik/internal/config"
)

// SchemasTopic is the topic of schema registries. It is not internal, because an external registry may use it instead
// of the built-in one.
const SchemasTopic = "_schemas"

// OfRegistry reports whether a topic, which may be nil, belongs to the built-in schema registry. Only that registry
// may then change its records.
func (t *Topic) OfRegistry() bool {
	return t != nil && t.Name == SchemasTopic && len(t.Partitions) == 1 && Marked(t.Configs) && t.Configs["cleanup.policy"] == "compact" && !t.Mirror.ReadOnly()
}

// Marked reports whether a topic's configs have config.RegistryMark=true. That config assigns the topic to the
// built-in schema registry.
func Marked(configs map[string]string) bool {
	return strings.EqualFold(strings.TrimSpace(configs[config.RegistryMark]), "true")
}
