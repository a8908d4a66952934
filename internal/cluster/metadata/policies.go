package metadata

import (
	"github.com/chronik-go/chronik/internal/cluster/policy"
)

// ForPolicy returns the facts about a topic that policies limit. A recovered partition counts with the replicas that it
// gets back by itself.
func (t *Topic) ForPolicy() policy.Topic {
	facts := policy.Topic{Name: t.Name, Partitions: len(t.Partitions), Configs: t.Configs}
	for i, p := range t.Partitions {
		replicas := max(len(p.Target()), int(p.Wanted))
		if i == 0 || replicas < facts.Replicas {
			facts.Replicas = replicas
		}
	}
	return facts
}

// PolicyReports says how the topics stand to each policy. static has the broker configs with which this node was started.
func (img *Image) PolicyReports(static map[string]string) []policy.Report {
	topics := func(yield func(policy.Topic) bool) {
		for _, t := range img.Topics.All() {
			if !yield(t.ForPolicy()) {
				return
			}
		}
	}
	return img.Policies.Reports(topics, policy.Brokers{Static: static, Dynamic: img.BrokerConfigs})
}

// ReviewChanges starts the review of one request by the policies. The builder must not change until it ends. static has
// the broker configs with which this node was started.
func (b *Builder) ReviewChanges(static map[string]string) *policy.Review {
	topics := func(yield func(policy.Topic) bool) {
		for _, t := range b.topics.All() {
			if !yield(t.ForPolicy()) {
				return
			}
		}
	}

	dynamic := map[int32]map[string]string{-1: b.BrokerConfigs(-1)}
	b.EachNode(func(n *Node) { dynamic[n.ID] = b.BrokerConfigs(n.ID) })
	return b.policies.Review(topics, policy.Brokers{Static: static, Dynamic: dynamic})
}

// Policies returns the topic policies.
func (b *Builder) Policies() *policy.Set { return b.policies }

// PutPolicies replaces the topic policies.
func (b *Builder) PutPolicies(s *policy.Set) {
	b.policies = s
	b.changed = true
}
