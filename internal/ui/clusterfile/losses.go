package clusterfile

import (
	"maps"
	"math/big"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/config"
)

// keeping are the topic configs that decide which records a topic keeps.
var keeping = []string{
	"cleanup.policy", "retention.ms", "retention.bytes", "min.compaction.lag.ms", "delete.retention.ms", "remote.storage.enable",
}

// inForce returns the values of keeping for a topic that has the configs in own.
func inForce(own map[string]string, defaults config.Layers) map[string]string {
	values := map[string]string{}
	for _, entry := range defaults.DescribeTopic(own, keeping) {
		values[entry.Def.Name] = entry.Value
	}
	return values
}

// losing compares two results of inForce. It returns the configs by which the topic would delete
// records that it keeps now.
func losing(before, after map[string]string) (names []string) {
	had := config.SplitList(before["cleanup.policy"])
	has := config.SplitList(after["cleanup.policy"])
	for _, name := range keeping {
		var loses bool
		switch name {
		case "cleanup.policy":
			loses = slices.ContainsFunc(has, func(policy string) bool { return !slices.Contains(had, policy) })
		case "remote.storage.enable":
			loses = isTrue(before[name]) && !isTrue(after[name])
		case "retention.ms", "retention.bytes":
			loses = slices.Contains(has, "delete") && lower(after[name], before[name])
		default:
			loses = slices.Contains(has, "compact") && lower(after[name], before[name])
		}
		if loses {
			names = append(names, name)
		}
	}
	return names
}

// lower reports whether one limit is below another. A negative number is no limit.
func lower(limit, than string) bool {
	a, b := number(limit), number(than)
	return a.Sign() >= 0 && (b.Sign() < 0 || a.Cmp(b) < 0)
}

// number reads a whole or decimal number exactly. Other text counts as 0.
func number(text string) *big.Rat {
	if n, ok := new(big.Rat).SetString(strings.TrimSpace(text)); ok {
		return n
	}
	return new(big.Rat)
}

func isTrue(text string) bool { return strings.EqualFold(strings.TrimSpace(text), "true") }

// passage says when a topic's own configs change, and which configs then delete records.
type passage struct {
	when             phase
	byOwn, byDefault []string
}

// passage chooses whether a topic's configs change before or after the defaults. The topic must lose
// nothing between the two changes either.
func (d *differ) passage(have, next map[string]string) passage {
	start := inForce(have, d.state.defaults)
	end := losing(start, inForce(next, d.next))
	ownFirst := losing(start, inForce(next, d.state.defaults))
	defaultsFirst := losing(start, inForce(have, d.next))
	p := passage{when: overriding, byOwn: ownFirst}
	if len(defaultsFirst) < len(ownFirst) {
		p = passage{when: inheriting, byDefault: defaultsFirst}
	}
	for _, name := range end {
		from, had := have[name]
		to, has := next[name]
		if had != has || from != to {
			p.byOwn = append(p.byOwn, name)
		} else {
			p.byDefault = append(p.byDefault, name)
		}
	}
	return p
}

// lossesByDefaults returns the broker configs whose change deletes records, with the reasons.
func (d *differ) lossesByDefaults() map[string]string {
	next := map[string]map[string]string{}
	for name, t := range d.state.topics {
		if !t.own && t.configs != nil {
			next[name] = t.configs
		}
	}
	for _, t := range d.file.topics {
		if have := next[t.name]; have != nil {
			next[t.name] = d.after(have, t.configs)
		}
	}
	if d.state.hidden > 0 {
		next["topics that you may not describe"] = nil
	}
	victims := map[string][]string{}
	for _, topic := range slices.Sorted(maps.Keys(next)) {
		for _, name := range d.passage(d.state.topics[topic].configs, next[topic]).byDefault {
			victims[name] = append(victims[name], topic)
		}
	}
	losses := map[string]string{}
	for name, topics := range victims {
		def, _ := config.Topics.Lookup(name)
		for _, synonym := range def.Synonyms {
			losses[synonym.Name] = "the new default may delete records of " + some(slices.Compact(slices.Clone(topics)))
		}
	}
	if d.next.BrokerNumber(config.BackupKeep) < d.state.defaults.BrokerNumber(config.BackupKeep) {
		losses[config.BackupKeep] = "the oldest backups may be deleted"
	}
	return losses
}

// keptLonger returns the topics whose unfinished jobs one set of a group's configs keeps for longer
// than another.
func keptLonger(configs, than map[string]string) []string {
	kept, _ := config.ParseKept(configs[config.ShareKeep]) // Parse or the cluster has validated both.
	other, _ := config.ParseKept(than[config.ShareKeep])
	return slices.DeleteFunc(kept.Topics(), func(topic string) bool { return kept[topic] <= other[topic] })
}
