package metadata

import (
	"slices"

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

// PolicyTracker keeps a policy.Ledger up to date, so that only the topics that have changed are examined again. The zero
// value is ready for use. It is not safe for concurrent use.
type PolicyTracker struct {
	ledger *policy.Ledger
	// seen has the topics that the ledger knows. A change replaces a Topic, so comparing the pointers is enough.
	seen map[string]*Topic
}

// Ledger returns the ledger for a builder's present state. It is valid until the next call. static has the broker configs
// with which this node was started.
func (pt *PolicyTracker) Ledger(b *Builder, static map[string]string) *policy.Ledger {
	brokers := policy.Brokers{Static: static, Dynamic: map[int32]map[string]string{-1: b.BrokerConfigs(-1)}}
	b.EachNode(func(n *Node) { brokers.Dynamic[n.ID] = b.BrokerConfigs(n.ID) })
	if pt.ledger == nil || !pt.ledger.IsFor(b.policies, brokers) {
		pt.ledger = b.policies.Ledger(slices.Values([]policy.Topic{}), brokers)
		pt.seen = map[string]*Topic{}
	}

	if b.policies.Len() > 0 {
		pt.update(b)
	}
	return pt.ledger
}

func (pt *PolicyTracker) update(b *Builder) {
	existing := 0
	for name, t := range b.topics.All() {
		existing++
		if pt.seen[name] != t {
			pt.seen[name] = t
			pt.ledger.Put(t.ForPolicy())
		}
	}
	if len(pt.seen) == existing {
		return
	}

	for name := range pt.seen {
		if b.Topic(name) == nil {
			delete(pt.seen, name)
			pt.ledger.Delete(name)
		}
	}
}

// Policies returns the topic policies.
func (b *Builder) Policies() *policy.Set { return b.policies }

// PutPolicies replaces the topic policies.
func (b *Builder) PutPolicies(s *policy.Set) {
	b.policies = s
	b.changed = true
}
