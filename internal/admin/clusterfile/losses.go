package clusterfile

import (
	"github.com/chronik-go/chronik/internal/admin/dataloss"
	"github.com/chronik-go/chronik/internal/config"
)

// keptByPrune are the configs that pruning skips without AllowDataLoss, if their removal loses data. It does not fail,
// because a file that lists only some groups would then never apply.
var keptByPrune = []string{config.ShareDeliveryDelay, config.ShareOrder, config.DeadLetterTopic, config.DeadLetterCopy}

// topicTransition says how a topic gets to its new effective configs. That takes two requests: one changes the topic's
// overrides, and the other the broker defaults. Each loss is attributed to the request that causes it.
type topicTransition struct {
	overridePhase  phase // overriding is before the defaults change, and inheriting is after
	overrideLosses dataloss.Losses
	defaultLosses  dataloss.Losses
}

// planTransition plans the change of a topic's overrides from have to next.
//
// The order matters, because records can be deleted between the two requests. Suppose that a file removes a topic's
// retention.ms of 30 days, and raises the default from 7 days to 30. Removing the override first would leave the topic
// with 7 days for a moment.
func (d *differ) planTransition(topic string, have, next map[string]string) topicTransition {
	oldDefaults := d.state.defaults
	newDefaults := d.next
	current := oldDefaults.Topic(have)

	// 1. Choose the order whose intermediate state has fewer losses. In a tie, the overrides change first.
	ifOverridesFirst := dataloss.Topic(topic, current, oldDefaults.Topic(next))
	ifDefaultsFirst := dataloss.Topic(topic, current, newDefaults.Topic(have))

	transition := topicTransition{overrideLosses: dataloss.Losses{}, defaultLosses: dataloss.Losses{}}
	if len(ifOverridesFirst) <= len(ifDefaultsFirst) {
		transition.overridePhase = overriding
		transition.overrideLosses = ifOverridesFirst
	} else {
		transition.overridePhase = inheriting
		transition.defaultLosses = ifDefaultsFirst
	}

	// 2. Add the losses of the final state, which no order avoids.
	for name, loss := range dataloss.Topic(topic, current, newDefaults.Topic(next)) {
		if overrideChanges(name, have, next) {
			transition.overrideLosses[name] = loss
		} else {
			transition.defaultLosses[name] = loss
		}
	}
	return transition
}

// overrideChanges reports whether a config is added, removed or given another value.
func overrideChanges(name string, have, next map[string]string) bool {
	oldValue, wasSet := have[name]
	newValue, isSet := next[name]
	return wasSet != isSet || oldValue != newValue
}

// lossesByDefaults returns the losses of the changed broker configs.
func (d *differ) lossesByDefaults() dataloss.Losses {
	byTopic := map[string]dataloss.Losses{}
	for topic, next := range d.plannedOverrides() {
		have := d.state.topics[topic].configs
		byTopic[topic] = d.planTransition(topic, have, next).defaultLosses
	}
	return dataloss.Brokers(d.state.defaults, d.next, byTopic, d.state.backups)
}

// plannedOverrides returns the overrides that each existing user topic will have. It includes the topics that the file
// does not name, because new defaults affect them too.
func (d *differ) plannedOverrides() map[string]map[string]string {
	overrides := map[string]map[string]string{}
	for name, topic := range d.state.topics {
		described := topic.configs != nil
		if described && !topic.own {
			overrides[name] = topic.configs
		}
	}

	for _, topic := range d.file.topics {
		if have, exists := overrides[topic.name]; exists {
			overrides[topic.name] = d.after(have, topic.configured)
		}
	}

	if d.state.hidden > 0 {
		overrides[dataloss.HiddenTopics] = nil // They are assumed to inherit every default.
	}
	return overrides
}

// addLossesOfOtherBrokers adds the losses on brokers that follow a cluster-wide config. They are missing from losses if
// the broker that described the topics has its own override of that config.
func (d *differ) addLossesOfOtherBrokers(losses dataloss.Losses) {
	for name, loss := range d.withoutBrokerOverrides().lossesByDefaults() {
		if _, known := losses[name]; !known {
			loss.Why = "on brokers without their own " + name + ", " + loss.Why
			losses[name] = loss
		}
	}
}

// withoutBrokerOverrides returns a differ with the view of a broker that has no dynamic configs of its own.
func (d *differ) withoutBrokerOverrides() *differ {
	state := *d.state
	state.defaults.Broker = nil

	next := d.next
	next.Broker = nil

	return &differ{Options: d.Options, file: d.file, state: &state, next: next}
}

func (d *differ) warn(subject, why string) {
	d.Warnings = append(d.Warnings, subject+": "+why)
}
