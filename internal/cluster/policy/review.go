package policy

import (
	"cmp"
	"iter"
	"maps"
	"slices"

	"github.com/chronik-go/chronik/internal/config"
)

// Topic has those facts about a topic that policies limit.
type Topic struct {
	Name       string
	Partitions int
	// Replicas is the lowest replication factor among the partitions. In a change, it is that of the new partitions.
	Replicas int
	// Configs are those that are set on the topic. The map is only read.
	Configs map[string]string
}

// Review decides the changes of one request in order. It remembers those that were accepted, so that they can't exceed a
// budget together. Its methods return nil for a change that the policies allow. It is not safe for concurrent use.
type Review struct {
	set     *Set
	brokers Brokers
	// existing yields the cluster's topics from before the request.
	existing iter.Seq[Topic]

	// topics has the topics with a policy, including the accepted changes. It is nil until it is first needed.
	topics map[string]Topic
	// tallies caches what the topics take of the budgets, by node (see Brokers.nodes) and prefix.
	tallies map[int32]map[string]*tally
}

// Review starts the review of a request. topics is read at most once, and only if a policy applies to a change.
func (s *Set) Review(topics iter.Seq[Topic], brokers Brokers) *Review {
	return &Review{set: s, brokers: brokers, existing: topics, tallies: map[int32]map[string]*tally{}}
}

// governed returns the topics that have a policy, by name.
func (r *Review) governed() map[string]Topic {
	if r.topics != nil {
		return r.topics
	}

	r.topics = map[string]Topic{}
	for t := range r.existing {
		if r.set.deciding(t.Name) != nil {
			r.topics[t.Name] = t
		}
	}
	return r.topics
}

// cost returns what a topic takes of the budgets on a node.
func (r *Review) cost(node int32, t Topic) cost {
	if t.Partitions == 0 {
		return cost{}
	}
	return r.set.cost(t, r.brokers.values(node, t))
}

// tally returns what the topics take of a policy's budgets on a node.
func (r *Review) tally(node int32, p *compiled) *tally {
	if r.tallies[node] == nil {
		r.tallies[node] = map[string]*tally{}
		for prefix := range r.set.byPrefix {
			r.tallies[node][prefix] = &tally{}
		}
		for _, t := range r.governed() {
			r.count(node, t, 1)
		}
	}
	return r.tallies[node][p.Prefix]
}

// count adds a topic to the tallies of its policies if sign is 1, and takes it out if sign is -1.
func (r *Review) count(node int32, t Topic, sign int) {
	cost := r.cost(node, t)
	for _, p := range r.set.matching(t.Name) {
		r.tallies[node][p.Prefix].add(cost, sign)
	}
}

// Check decides whether a topic may be created as t, or changed to t. Call Accept if the change is then made.
func (r *Review) Check(t Topic) *Violation {
	p := r.set.deciding(t.Name)
	if p == nil {
		return nil
	}

	before, exists := r.governed()[t.Name]
	if !exists {
		if violation := p.checkName(t.Name); violation != nil {
			return violation
		}
	}
	if t.Partitions > before.Partitions {
		if violation := p.checkReplicas(t.Name, t.Replicas); violation != nil {
			return violation
		}
	}

	for _, node := range r.brokers.nodes() {
		if violation := r.checkOn(node, p, before, t); violation != nil {
			return violation
		}
	}
	return nil
}

// checkOn checks the configs and budgets of a change on one node. before is the zero value for a new topic.
func (r *Review) checkOn(node int32, p *compiled, before, after Topic) *Violation {
	values := r.brokers.values(node, after)
	if before.Partitions > 0 {
		if violation := r.checkConfigs(node, p, before, values); violation != nil {
			return violation
		}
	} else if broken := p.brokenBounds(after.Name, values); len(broken) > 0 {
		return broken[0]
	}

	for _, budget := range r.set.matching(after.Name) {
		if !budget.hasBudget() {
			continue
		}
		if violation := budget.checkBudgets(after.Name, r.tally(node, budget), r.cost(node, before), r.cost(node, after)); violation != nil {
			return violation
		}
	}
	return nil
}

// checkConfigs checks the bounds and protections of an existing topic whose effective configs on a node become after.
func (r *Review) checkConfigs(node int32, p *compiled, t Topic, after config.Values) *Violation {
	change := protectedChange{policy: p, topic: t.Name, before: r.brokers.values(node, t), after: after, share: unlimited}
	for _, budget := range r.set.matching(t.Name) {
		if budget.MaxBytes > 0 {
			change.share = min(change.share, budget.share(r.tally(node, budget), r.cost(node, t)))
		}
	}
	return cmp.Or(p.checkBounds(t.Name, change.before, after), change.check())
}

// Accept records that a topic is created as t, or changed to t.
func (r *Review) Accept(t Topic) {
	if r.set.deciding(t.Name) == nil {
		return
	}

	before := r.governed()[t.Name]
	r.topics[t.Name] = t
	for node := range r.tallies {
		r.count(node, before, -1)
		r.count(node, t, 1)
	}
}

// CheckBroker decides whether the dynamic configs of a node, or of all nodes (-1), may become configs. It treats that as
// a change of every topic that inherits from them. Call AcceptBroker if the change is then made.
func (r *Review) CheckBroker(node int32, configs map[string]string) *Violation {
	if r.set.Len() == 0 || maps.Equal(topicDefaults(r.brokers.Dynamic[node]), topicDefaults(configs)) {
		return nil
	}

	next := r.set.Review(maps.Values(r.governed()), r.brokers)
	next.AcceptBroker(node, configs)
	affected := []int32{node}
	if node == allNodes {
		affected = r.brokers.nodes()
	}

	for _, on := range affected {
		for _, name := range slices.Sorted(maps.Keys(r.topics)) {
			if violation := r.checkInherited(on, r.topics[name], next); violation != nil {
				return violation
			}
		}
	}
	return nil
}

// checkInherited checks what the broker configs of next make of a topic on one node.
func (r *Review) checkInherited(node int32, t Topic, next *Review) *Violation {
	if violation := r.checkConfigs(node, r.set.deciding(t.Name), t, next.brokers.values(node, t)); violation != nil {
		return violation
	}

	before := r.cost(node, t)
	after := next.cost(node, t)
	if after.limit <= before.limit {
		return nil // This includes a first limit, because only administrators change defaults.
	}

	for _, budget := range r.set.matching(t.Name) {
		today := r.tally(node, budget)
		if budget.MaxBytes > 0 && after.limit == unlimited {
			return budget.needsLimit(t.Name, today)
		}
		if then := next.tally(node, budget); budget.exceedsBytes(&then.bytes) {
			return budget.violation(t.Name, "max_bytes", "the budget is %s, %s are in use, and the new default makes that %s",
				config.FormatBytes(budget.MaxBytes), showBytes(&today.bytes), showBytes(&then.bytes))
		}
	}
	return nil
}

// AcceptBroker records that the dynamic configs of a node, or of all nodes (-1), become configs.
func (r *Review) AcceptBroker(node int32, configs map[string]string) {
	dynamic := map[int32]map[string]string{}
	maps.Copy(dynamic, r.brokers.Dynamic)
	dynamic[node] = configs

	r.brokers.Dynamic = dynamic
	clear(r.tallies)
}
