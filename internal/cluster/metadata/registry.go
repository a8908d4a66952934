package metadata

import (
	"strings"

	"github.com/chronik-go/chronik/internal/config"
)

// SchemasTopic is the topic of schema registries. It is not internal, because another registry than
// the nodes' own may be using it.
const SchemasTopic = "_schemas"

// OfRegistry reports whether a topic, which may be nil, belongs to the nodes' schema registry. Then
// nothing else changes its records.
func (t *Topic) OfRegistry() bool {
	return t != nil && t.Name == SchemasTopic && len(t.Partitions) == 1 && Marked(t.Configs) && t.Configs["cleanup.policy"] == "compact" && !t.Mirror.ReadOnly()
}

// Marked reports whether a topic's configs have config.RegistryMark=true.
func Marked(configs map[string]string) bool {
	return strings.EqualFold(strings.TrimSpace(configs[config.RegistryMark]), "true")
}
