package policy

import (
	"maps"
	"slices"

	"github.com/chronik-go/chronik/internal/config"
)

// WithDefaults returns the configs of a new topic together with its policy's defaults. It does not change configs.
//
// An exempt topic gets no default that decides its retention, which would delete records that its application needs.
func (s *Set) WithDefaults(topic string, configs map[string]string) map[string]string {
	p := s.deciding(topic)
	if p == nil {
		return configs
	}

	all := map[string]string{}
	if limit, ok := s.budgetDefault(topic); ok && p.Bounds[retentionBytes].admits(retentionBytes, normalized(retentionBytes, limit)) {
		all[retentionBytes] = limit
	}

	maps.Copy(all, p.Defaults)
	if p.exempts(topic) {
		maps.DeleteFunc(all, func(name, _ string) bool { return decidesRetention(name) })
	}
	maps.Copy(all, configs)
	return all
}

// budgetDefault returns the default retention.bytes of the longest prefix that has one, if a byte budget demands that
// config. Budgets reach into longer prefixes, so the default that satisfies them must do so too.
func (s *Set) budgetDefault(topic string) (limit string, ok bool) {
	if !s.needsLimit(topic) {
		return "", false
	}

	for _, p := range s.matching(topic) {
		if limit, ok := p.Defaults[retentionBytes]; ok {
			return limit, true
		}
	}
	return "", false
}

// needsLimit reports whether a topic counts toward any byte budget.
func (s *Set) needsLimit(topic string) bool {
	return slices.ContainsFunc(s.matching(topic), func(p *compiled) bool { return p.MaxBytes > 0 && !s.exemptsFrom(p, topic) })
}

// Limited returns the sorted names of the configs on which a topic's bounds and byte budgets depend.
func (s *Set) Limited(topic string) []string {
	p := s.deciding(topic)
	if p == nil {
		return nil
	}

	names := p.bounded(topic)
	if s.needsLimit(topic) {
		names = append(names, retentionBytes)
	}
	if slices.ContainsFunc(names, isRetentionLimit) {
		names = append(names, cleanupPolicy)
	}

	slices.Sort(names)
	return slices.Compact(names)
}

// Pinned returns a topic's configs together with the values that it would inherit for those of Limited. Other nodes may
// have been started with other defaults, which the deciding node can't know. A cluster-wide dynamic default is the same
// on all nodes and is checked when it changes, so the topic keeps inheriting it. Pinned does not change configs.
func (s *Set) Pinned(topic string, configs map[string]string, layers config.Layers) map[string]string {
	names := s.Limited(topic)
	if len(names) == 0 {
		return configs
	}

	layers.Broker = nil // The result must not depend on the dynamic configs of the node that happens to decide.
	all := map[string]string{}
	for _, e := range layers.DescribeTopic(configs, names) {
		if !e.Null && e.Source != config.SourceClusterDefault {
			all[e.Def.Name] = layers.Topic(configs).String(e.Def.Name)
		}
	}
	maps.Copy(all, configs)
	return all
}

// DefaultReplicationFactor returns the replication factor of a new topic that asks for the default.
func (s *Set) DefaultReplicationFactor(topic string, clusterDefault int) int {
	p, _ := s.For(topic)
	return max(clusterDefault, p.MinReplicationFactor)
}
