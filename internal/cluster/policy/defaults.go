package policy

import (
	"fmt"
	"maps"
	"slices"
	"strconv"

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

// firstLimit returns the retention.bytes that a topic without one may always take: the default with which a new topic
// would meet its byte budgets. ok is false if there is no such budget or default.
func (s *Set) firstLimit(topic string) (limit int64, ok bool) {
	if !s.needsLimit(topic) {
		return 0, false
	}

	limit, err := strconv.ParseInt(normalized(retentionBytes, s.WithDefaults(topic, nil)[retentionBytes]), 10, 64)
	if err != nil || limit == unlimited {
		return 0, false
	}
	return limit, true
}

// Warnings returns the reasons for which the policy of a prefix rejects every topic that is created without options.
// layers has the brokers' configs, and nodes is the size of the cluster.
func (s *Set) Warnings(prefix string, layers config.Layers, nodes int) []string {
	p := s.byPrefix[prefix]
	values := layers.Topic(s.WithDefaults(prefix, nil)) // The prefix stands for the name of a topic.

	var warnings []string
	if p.MinReplicationFactor > nodes {
		warnings = append(warnings, fmt.Sprintf("no topic can be created until the cluster has %d nodes, and it has %d: lower min_replication_factor",
			p.MinReplicationFactor, nodes))
	}

	const rejected = "a new topic is rejected unless it sets its own configs, because %s: give the policy a default"
	for _, violation := range p.brokenBounds(prefix, values) {
		warnings = append(warnings, fmt.Sprintf(rejected, violation.Detail))
	}
	if s.needsLimit(prefix) && retention(values, retentionBytes) == unlimited {
		warnings = append(warnings, fmt.Sprintf(rejected, "max_bytes needs retention.bytes"+whyUnlimited(retentionBytes, values)))
	}
	return warnings
}

// DefaultReplicationFactor returns the replication factor of a new topic that asks for the default.
func (s *Set) DefaultReplicationFactor(topic string, clusterDefault int) int {
	p, _ := s.For(topic)
	return max(clusterDefault, p.MinReplicationFactor)
}

// ResetToDefaults gives the configs that a change removes from a topic its policy's defaults, by editing after. The
// brokers' defaults could delete what the policy means to keep, and MirrorMaker removes all that its source does not set.
// It reports whether it has added one.
func (s *Set) ResetToDefaults(topic string, before, after map[string]string) (changed bool) {
	for name, value := range s.WithDefaults(topic, nil) {
		_, had := before[name]
		if _, has := after[name]; had && !has {
			after[name] = value
			changed = true
		}
	}
	return changed
}
