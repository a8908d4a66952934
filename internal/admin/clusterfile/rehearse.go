package clusterfile

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"github.com/chronik-go/chronik/internal/admin/dataloss"
	"github.com/chronik-go/chronik/internal/cluster/policy"
)

// The cluster's dry run judges each step alone, and by today's policies. But steps use up a budget together, and one may
// make room for the next. So this file plays them through in order. What the client can't know counts in the file's favor,
// because the cluster decides in any case.

// enoughReplicas stands for a replication factor that the client does not know.
const enoughReplicas = math.MaxInt16

// effect is what a step does to a topic. The zero value of a field of the topic leaves it as it is. In the phase
// defaults, the effect is the change of the cluster's configs.
type effect struct {
	phase phase
	at    location
	topic policy.Topic
}

// on returns what the effect makes of a topic.
func (e effect) on(t policy.Topic) policy.Topic {
	t.Name = e.topic.Name
	t.Partitions = cmp.Or(e.topic.Partitions, t.Partitions)
	t.Replicas = cmp.Or(e.topic.Replicas, t.Replicas)
	if e.topic.Configs != nil {
		t.Configs = e.topic.Configs
	}
	return t
}

// foreseeCreations adds the effects of creating topics, and warns of those that precede their policy.
func (d *differ) foreseeCreations(topics []topic) {
	var early []string
	for _, t := range topics {
		d.effects = append(d.effects, effect{inheriting, t.at, policy.Topic{
			Name: t.name, Partitions: max(t.partitions, 1), Replicas: cmp.Or(t.replicas, enoughReplicas),
			Configs: d.policies.WithDefaults(t.name, t.configs),
		}})
		if _, precedes := d.introduced.For(t.name); precedes {
			early = append(early, t.name)
		}
	}

	if len(early) > 0 {
		const precede = "these topics are created before their new policy, so they get none of its defaults and may break it: "
		d.Warnings = append(d.Warnings, precede+dataloss.Some(early))
	}
}

// rehearse reports the steps that the policies would reject in their order, unless the cluster's dry run does so.
func (d *differ) rehearse() {
	if d.policies.Len() == 0 || len(d.effects) == 0 {
		return
	}

	today := d.state.topicsForPolicies()
	brokers := policy.Brokers{Static: d.state.defaults.Static, Dynamic: map[int32]map[string]string{-1: d.state.defaults.Cluster}}
	ledger := d.policies.Ledger(maps.Values(today), brokers)
	review := ledger.Review()
	topics := maps.Clone(today)

	var errs []error
	slices.SortStableFunc(d.effects, func(a, b effect) int { return cmp.Compare(a.phase, b.phase) })
	for _, e := range d.effects {
		inOrder := d.checkEffect(review, e, topics)
		alone := d.checkEffect(ledger.Review(), e, today)
		if d.state.isCertain(inOrder) != d.state.isCertain(alone) {
			d.outdatesDryRun = true
		}

		switch {
		case d.state.isCertain(inOrder):
			errs = append(errs, e.at.errorf("%w%s", inOrder, d.adviceOn(inOrder)))
		case e.phase == defaults:
			review.AcceptBroker(-1, d.next.Cluster)
		default:
			topics[e.topic.Name] = e.on(topics[e.topic.Name])
			review.Accept(topics[e.topic.Name])
		}
	}

	if d.outdatesDryRun {
		d.errs = append(d.errs, errs...)
	}
}

// adviceOn says how an export with older topics is applied, if a violation is of a policy that the file introduces.
func (d *differ) adviceOn(v *policy.Violation) string {
	if _, exists := d.state.policies.Get(v.Prefix); exists {
		return ""
	}
	return "; --policies-last lets the file's topics break its new policies"
}

// checkEffect returns the violation that an effect on the topics would be, or nil.
func (d *differ) checkEffect(review *policy.Review, e effect, topics map[string]policy.Topic) *policy.Violation {
	if e.phase != defaults {
		return review.Check(e.on(topics[e.topic.Name]))
	}

	violation := review.CheckBroker(-1, d.next.Cluster)
	if violation != nil && d.state.topics[violation.Topic].configs == nil {
		return nil // The topic's hidden configs may override the default.
	}
	return violation
}

// isCertain reports whether there is a violation that the cluster would find too. Without the brokers' defaults, only
// the rules that do not depend on them are certain.
func (s *State) isCertain(v *policy.Violation) bool {
	return v != nil && (s.knowsDefaults || slices.Contains([]string{"max_partitions", "name_pattern"}, v.Rule))
}

// topicsForPolicies returns the topics that the user sees, by name. One with hidden configs takes nothing of a byte budget.
func (s *State) topicsForPolicies() map[string]policy.Topic {
	all := map[string]policy.Topic{}
	for name, t := range s.topics {
		configs := t.configs
		if configs == nil {
			configs = map[string]string{"retention.bytes": "0"}
		}
		all[name] = policy.Topic{Name: name, Partitions: t.partitions, Replicas: cmp.Or(t.replicas, enoughReplicas), Configs: configs}
	}
	return all
}
