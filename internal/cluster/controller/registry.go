package controller

import (
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
)

// rejectForRegistry rejects a change to the topic of the schema registry.
func rejectForRegistry(change string) *Error {
	return reject(ErrPolicy, "%s can't %s while it belongs to the schema registry (%s=true)", metadata.SchemasTopic, change, config.RegistryMark)
}

// protectRegistry validates the new configs want if t is the schema registry's topic. A request that replaces all
// configs keeps config.RegistryMark and cleanup.policy, which protect the schemas, unless the request sets them
// explicitly.
func protectRegistry(t *metadata.Topic, want map[string]string, replace bool) *Error {
	if !t.OfRegistry() {
		return nil
	}

	for _, name := range []string{config.RegistryMark, "cleanup.policy"} {
		if _, named := want[name]; replace && !named {
			want[name] = t.Configs[name]
		}
	}
	if metadata.Marked(want) && want["cleanup.policy"] != "compact" {
		return rejectForRegistry("have another cleanup.policy than compact")
	}
	return nil
}
