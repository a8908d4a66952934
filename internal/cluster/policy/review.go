package policy

import (
	"cmp"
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
	ledger *Ledger
	// accepted has the topics that the request has changed since the ledger was made, and tallies includes them.
	accepted map[string]Topic
	tallies  tallies
}

// Review starts the review of a request. It leaves the ledger as it is, and the ledger must not change until it ends.
func (l *Ledger) Review() *Review {
	return &Review{ledger: l, accepted: map[string]Topic{}, tallies: tallies{}}
}

// topic returns a topic with the accepted changes, or the zero value.
func (r *Review) topic(name string) Topic {
	if t, changed := r.accepted[name]; changed {
		return t
	}
	if t := r.ledger.topics[name]; t != nil {
		return t.Topic
	}
	return Topic{}
}

// topics returns the topics that have a policy with the accepted changes, in order of name.
func (r *Review) topics() []Topic {
	names := slices.AppendSeq(slices.Collect(maps.Keys(r.accepted)), maps.Keys(r.ledger.topics))
	slices.Sort(names)

	var all []Topic
	for _, name := range slices.Compact(names) {
		all = append(all, r.topic(name))
	}
	return all
}

// tally returns what the topics take of a policy's budgets on a node.
func (r *Review) tally(node int32, p *compiled) *tally {
	key := r.ledger.account(node, p)
	if r.tallies[key] == nil {
		r.tallies[key] = r.ledger.tally(node, p).clone()
	}
	return r.tallies[key]
}

// Check decides whether a topic may be created as t, or changed to t. Call Accept if the change is then made.
func (r *Review) Check(t Topic) *Violation {
	p := r.ledger.set.deciding(t.Name)
	if p == nil {
		return nil
	}

	before := r.topic(t.Name)
	if before.Partitions == 0 {
		if violation := p.checkName(t.Name); violation != nil {
			return violation
		}
	}
	if t.Partitions > before.Partitions {
		if violation := p.checkReplicas(t.Name, t.Replicas); violation != nil {
			return violation
		}
	}

	for _, node := range r.ledger.nodes {
		if violation := r.checkOn(node, p, before, t); violation != nil {
			return violation
		}
	}
	return nil
}

// checkOn checks the configs and budgets of a change on one node. before is the zero value for a new topic.
func (r *Review) checkOn(node int32, p *compiled, before, after Topic) *Violation {
	values := r.ledger.brokers.values(node, after)
	if before.Partitions > 0 {
		if violation := r.checkConfigs(node, p, before, values); violation != nil {
			return violation
		}
	} else if broken := p.brokenBounds(after.Name, values); len(broken) > 0 {
		return broken[0]
	}

	first, _ := r.ledger.set.firstLimit(after.Name)
	for _, budget := range r.ledger.set.matching(after.Name) {
		if !budget.hasBudget() {
			continue
		}

		takes := r.ledger.cost(node, budget, before)
		wouldTake := r.ledger.cost(node, budget, after)
		if violation := budget.checkBudgets(after.Name, r.tally(node, budget), takes, wouldTake, first); violation != nil {
			return violation
		}
	}
	return nil
}

// checkConfigs checks the bounds and protections of an existing topic whose effective configs on a node become after.
func (r *Review) checkConfigs(node int32, p *compiled, t Topic, after config.Values) *Violation {
	change := protectedChange{set: r.ledger.set, policy: p, topic: t.Name, before: r.ledger.brokers.values(node, t), after: after}
	return cmp.Or(p.checkBounds(t.Name, change.before, after), change.check())
}

// CheckReleasedJobs is like Set.CheckKeptJobs for a protected retention, under which jobs may not be kept for a shorter
// time. A job is kept for as long as the group or its topic's retention.ms says, whichever is longer.
func (r *Review) CheckReleasedJobs(before, after string) *Violation {
	had, _ := config.ParseKept(before) // An invalid value keeps nothing.
	kept, _ := config.ParseKept(after)
	for _, name := range had.Topics() {
		t := r.topic(name)
		p := r.ledger.set.deciding(name)
		if t.Partitions == 0 || !p.Protects(Retention) || p.exempts(name) {
			continue
		}

		change := protectedChange{set: r.ledger.set, policy: p, topic: name}
		for _, node := range r.ledger.nodes {
			retained := retention(r.ledger.brokers.values(node, t), retentionMs)
			violation := change.checkLimit(retentionMs, max(had[name].Milliseconds(), retained), max(kept[name].Milliseconds(), retained))
			if violation != nil {
				violation.Detail = "for the jobs that " + config.ShareKeep + " keeps, " + violation.Detail
				return violation
			}
		}
	}
	return nil
}

// Accept records that a topic is created as t, or changed to t.
func (r *Review) Accept(t Topic) {
	if r.ledger.set.deciding(t.Name) == nil {
		return
	}

	r.ledger.count(r.tally, r.topic(t.Name), -1)
	r.ledger.count(r.tally, t, 1)
	r.accepted[t.Name] = t
}

// CheckBroker decides whether the dynamic configs of a node, or of all nodes (-1), may become configs. It treats that as
// a change of every topic that inherits from them. Call AcceptBroker if the change is then made.
func (r *Review) CheckBroker(node int32, configs map[string]string) *Violation {
	brokers := r.ledger.brokers.with(node, configs)
	if brokers.sameDefaults(r.ledger.brokers) {
		return nil
	}

	topics := r.topics()
	next := r.ledger.set.Ledger(slices.Values(topics), brokers)
	affected := []int32{node}
	if node == allNodes {
		affected = r.ledger.nodes
	}

	for _, on := range affected {
		for _, t := range topics {
			if violation := r.checkInherited(on, t, next); violation != nil {
				return violation
			}
		}
	}
	return nil
}

// checkInherited checks what the broker configs of next make of a topic on one node.
func (r *Review) checkInherited(node int32, t Topic, next *Ledger) *Violation {
	if violation := r.checkConfigs(node, r.ledger.set.deciding(t.Name), t, next.brokers.values(node, t)); violation != nil {
		return violation
	}

	for _, budget := range r.ledger.set.matching(t.Name) {
		limit := next.cost(node, budget, t).limit
		if limit <= r.ledger.cost(node, budget, t).limit {
			continue // This includes a first limit, because only administrators change defaults.
		}

		today := r.tally(node, budget)
		if budget.MaxBytes > 0 && limit == unlimited {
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
	if brokers := r.ledger.brokers.with(node, configs); !brokers.sameDefaults(r.ledger.brokers) {
		*r = *r.ledger.set.Ledger(slices.Values(r.topics()), brokers).Review()
	}
}
