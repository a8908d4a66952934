package controller

import (
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// refuseForRegistry refuses a change to the topic of the schema registry.
func refuseForRegistry(change string) *Error {
	return refuse(ErrPolicy, "%s can't %s while it belongs to the schema registry (%s=true)", metadata.SchemasTopic, change, config.RegistryMark)
}

// keepRegistry checks the configs that a topic is to have, if it is the registry's. A request that
// replaces all configs keeps the two that protect the schemas, unless it names them.
func keepRegistry(t *metadata.Topic, want map[string]string, replace bool) *Error {
	if !t.OfRegistry() {
		return nil
	}
	for _, name := range []string{config.RegistryMark, "cleanup.policy"} {
		if _, named := want[name]; replace && !named {
			want[name] = t.Configs[name]
		}
	}
	if metadata.Marked(want) && want["cleanup.policy"] != "compact" {
		return refuseForRegistry("have another cleanup.policy than compact")
	}
	return nil
}

// checkGuard rejects schema validation configs while an older node would ignore them.
func checkGuard(r *round, want map[string]string) *Error {
	if !config.HasGuardConfigs(want) {
		return nil
	}
	return refuseOlderThan(r, transport.GuardVersion)
}

// applyGuard keeps such nodes out of the cluster, with the same command that sets the configs.
func applyGuard(b *metadata.Builder, configs map[string]string) {
	if config.HasGuardConfigs(configs) {
		b.RequireVersion(transport.GuardVersion)
	}
}
