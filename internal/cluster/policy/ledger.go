package policy

import (
	"iter"
	"slices"
)

// Ledger records how the existing topics stand to a set of policies. Examining a topic takes microseconds, so a caller
// with many topics keeps the ledger, and tells it what has changed. It is not safe for concurrent use.
type Ledger struct {
	set     *Set
	brokers Brokers
	// nodes caches Brokers.nodes.
	nodes []int32
	// topics has the topics with a policy, by name.
	topics  map[string]*entry
	tallies tallies
}

// entry is a topic in a ledger.
type entry struct {
	Topic
	// broken has the rules that the topic breaks, once examined is set.
	broken   []Violation
	examined bool
}

// account names the tally of one policy on one node.
type account struct {
	node   int32
	prefix string
}

type tallies map[account]*tally

// Ledger returns a ledger of topics that inherit their configs from brokers.
func (s *Set) Ledger(topics iter.Seq[Topic], brokers Brokers) *Ledger {
	l := &Ledger{set: s, brokers: brokers, nodes: brokers.nodes(), topics: map[string]*entry{}, tallies: tallies{}}
	for t := range topics {
		l.Put(t)
	}
	return l
}

// IsFor reports whether the ledger was made for these policies, and for brokers with the same topic defaults.
func (l *Ledger) IsFor(s *Set, brokers Brokers) bool {
	return l.set == s && l.brokers.sameDefaults(brokers)
}

// Put adds or replaces a topic.
func (l *Ledger) Put(t Topic) {
	if l.set.deciding(t.Name) == nil {
		return
	}

	l.Delete(t.Name)
	l.topics[t.Name] = &entry{Topic: t}
	l.count(l.tally, t, 1)
}

// Delete removes a topic, if the ledger has it.
func (l *Ledger) Delete(name string) {
	if old := l.topics[name]; old != nil {
		l.count(l.tally, old.Topic, -1)
		delete(l.topics, name)
	}
}

// account returns the account of a policy on a node. The nodes without topic defaults of their own share one.
func (l *Ledger) account(node int32, p *compiled) account {
	if !slices.Contains(l.nodes, node) {
		node = allNodes
	}
	return account{node, p.Prefix}
}

// tally returns what the topics take of a policy's budgets on a node.
func (l *Ledger) tally(node int32, p *compiled) *tally {
	key := l.account(node, p)
	if l.tallies[key] == nil {
		l.tallies[key] = &tally{}
	}
	return l.tallies[key]
}

// count adds a topic to the tallies of its policies if sign is 1, and takes it out if sign is -1.
func (l *Ledger) count(tallyOf func(int32, *compiled) *tally, t Topic, sign int) {
	for _, p := range l.set.matching(t.Name) {
		for _, node := range l.nodes {
			tallyOf(node, p).add(l.cost(node, p, t), sign)
		}
	}
}

// cost returns what a topic takes of a policy's budgets on a node.
func (l *Ledger) cost(node int32, budget *compiled, t Topic) cost {
	switch {
	case t.Partitions == 0:
		return cost{}
	case l.set.exemptsFrom(budget, t.Name):
		return cost{partitions: t.Partitions, exempt: true}
	}
	return cost{partitions: t.Partitions, limit: retention(l.brokers.values(node, t), retentionBytes)}
}
