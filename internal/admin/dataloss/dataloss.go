// Package dataloss decides whether a config change loses data. The command line, the console and chronik apply all use
// it, and differ only in how they ask for confirmation.
//
// A change loses data if a healthy cluster would then delete something that the present configs guarantee to keep, or
// deliver a job (a record that a share group consumes) that those configs hold back. The functions compare effective
// values, so unsetting a config is the same as setting it to the value that it inherits.
package dataloss

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/chronik-go/chronik/internal/config"
)

// Loss is the effect of changing one config. The zero value is no loss.
type Loss struct {
	// What is a word for a table column, such as "records".
	What string `json:"what,omitempty"`
	// Why is a clause for a message, such as "the oldest backups may be deleted".
	Why string `json:"why,omitempty"`
	// Retentions has the new limits of each topic that loses records.
	Retentions map[string]Retention `json:"-"`
}

// Retention says which records a topic keeps. A negative limit is none.
type Retention struct {
	Age   time.Duration
	Bytes int64
	// Unpredictable says that the limits do not tell which records are lost, as with compaction.
	Unpredictable bool
}

// Losses has the losses of a change by config name.
type Losses map[string]Loss

// TopicConfigs are the configs that decide which records a topic keeps.
var TopicConfigs = config.Topics.Names(losesData)

func losesData(d *config.Def) bool { return d.LosesData }

// Topic returns the losses of a topic whose effective configs change.
func Topic(topic string, before, after config.Values) Losses {
	losses := Losses{}
	for _, name := range TopicConfigs {
		if !deletesRecords(name, before, after) {
			continue
		}

		retention := retentionAfter(name, before, after)
		why := "the new " + name + " deletes records sooner"
		switch {
		case name == config.RemoteEnable:
			why = "the topic would lose the records that exist only in object storage"
		case retention.Unpredictable:
			why = "the new " + name + " deletes records that are kept today"
		}
		losses[name] = Loss{"records", why, map[string]Retention{topic: retention}}
	}
	return losses
}

// retentionAfter returns the limits that a change of one config brings into force.
func retentionAfter(name string, before, after config.Values) Retention {
	startsCompaction := after.Has("cleanup.policy", "compact") && !before.Has("cleanup.policy", "compact")
	limits := strings.HasPrefix(name, "retention.") || name == "cleanup.policy" && !startsCompaction
	hidden := after.Placeholder("retention.ms")+after.Placeholder("retention.bytes")+after.Placeholder("cleanup.policy") != ""
	if !limits || hidden {
		return Retention{Unpredictable: true}
	}

	r := Retention{Age: -1, Bytes: after.Int("retention.bytes")}
	if ms := after.Int("retention.ms"); ms >= 0 {
		r.Age = config.Milliseconds(ms)
	}
	return r
}

func deletesRecords(name string, before, after config.Values) bool {
	// The value behind a placeholder is unknown, so replacing it, or falling back to it, may lose records.
	unknown := before.Placeholder(name) != after.Placeholder(name)
	mayHave := func(policy string) bool {
		return after.Has("cleanup.policy", policy) || after.Placeholder("cleanup.policy") != ""
	}
	lower := func() bool {
		unlimited := after.Placeholder(name) == "" && limit(after, name) == math.MaxInt64
		return !unlimited && (unknown || limit(after, name) < limit(before, name))
	}

	switch name {
	case "cleanup.policy":
		return unknown || slices.ContainsFunc(after.List(name), func(policy string) bool { return !before.Has(name, policy) })
	case config.RemoteEnable:
		return before.Bool(name) && !after.Bool(name)
	case "retention.ms", "retention.bytes":
		return mayHave("delete") && lower()
	case "min.compaction.lag.ms", "delete.retention.ms":
		return mayHave("compact") && lower()
	}
	return false
}

// limit returns the value of a config for which a negative number means no limit.
func limit(v config.Values, name string) int64 {
	if n := v.Int(name); n >= 0 {
		return n
	}
	return math.MaxInt64
}

// HiddenTopics is a placeholder name for the topics whose configs the user may not see. They are assumed to have no
// config overrides.
const HiddenTopics = "topics that you may not describe"

// Brokers returns the losses of a change of broker configs. topics has the losses that the new defaults cause in each
// topic, and backups the ages of the scheduled backups, the oldest first.
func Brokers(before, after config.Layers, topics map[string]Losses, backups []time.Duration) Losses {
	affected := map[string]map[string]Retention{}
	for _, losses := range topics {
		for name, loss := range losses {
			if affected[name] == nil {
				affected[name] = map[string]Retention{}
			}
			maps.Copy(affected[name], loss.Retentions)
		}
	}

	losses := ofBackups(before, after, backups)
	for name, retentions := range affected {
		why := "the new default reduces what is kept of " + Some(slices.Sorted(maps.Keys(retentions)))
		for _, synonym := range defaultsOf(name) {
			losses[synonym] = Loss{"records", why, retentions}
		}
	}
	if mayFall(config.ClockJumpDelay, before, after) {
		const why = "a node whose clock has jumped may delete records and committed offsets at once"
		losses[config.ClockJumpDelay] = Loss{What: "records", Why: why}
	}
	return losses
}

// ofBackups returns the losses of a new backup schedule.
func ofBackups(before, after config.Layers, ages []time.Duration) Losses {
	losses := Losses{}
	if mayFall(config.BackupKeep, before, after) {
		why := "the oldest backups may be deleted"
		if surplus := int64(len(ages)) - after.BrokerNumber(config.BackupKeep); surplus > 0 {
			why = fmt.Sprintf("the oldest %d of %d scheduled backups are deleted", surplus, len(ages))
		}
		losses[config.BackupKeep] = Loss{What: "backups", Why: why}
	}

	unknown := hasPlaceholder(config.BackupInterval, before, after) || hasPlaceholder(config.BackupKeep, before, after)
	scheduled := after.BrokerNumber(config.BackupInterval) > 0 || config.HasPlaceholder(after.BrokerValue(config.BackupInterval))
	shortens := mayFall(config.BackupInterval, before, after) && (backupWindow(after) < backupWindow(before) || unknown)
	resumes := before.BrokerNumber(config.BackupInterval) == 0 && len(ages) > 0 && float64(ages[0].Milliseconds()) > backupWindow(after)
	if !scheduled || !shortens && !resumes {
		return losses
	}

	why := "the oldest backups are replaced sooner, unless you raise " + config.BackupKeep
	if !unknown {
		why += fmt.Sprintf(": the schedule then reaches back %v", config.Milliseconds(int64(min(backupWindow(after), 1<<62))))
	}
	if len(ages) > 0 {
		why += fmt.Sprintf("; the oldest of today's %d is %v old", len(ages), ages[0].Round(time.Second))
	}
	losses[config.BackupInterval] = Loss{What: "backups", Why: why}
	return losses
}

// mayFall reports whether a change lowers a numeric broker config, or may do so because a placeholder hides a value.
func mayFall(name string, before, after config.Layers) bool {
	if hasPlaceholder(name, before, after) {
		return before.BrokerValue(name) != after.BrokerValue(name)
	}
	return after.BrokerNumber(name) < before.BrokerNumber(name)
}

func hasPlaceholder(name string, before, after config.Layers) bool {
	return config.HasPlaceholder(before.BrokerValue(name)) || config.HasPlaceholder(after.BrokerValue(name))
}

// backupWindow returns how many milliseconds the scheduled backups reach back. An int64 could overflow.
func backupWindow(l config.Layers) float64 {
	return float64(l.BrokerNumber(config.BackupInterval)) * float64(l.BrokerNumber(config.BackupKeep))
}

// BrokerConfigs returns the configs for which Brokers can report a loss.
func BrokerConfigs() []string {
	return config.Brokers.Names(losesData)
}

// defaultsOf returns the broker configs that supply a topic config's default.
func defaultsOf(name string) (names []string) {
	def, _ := config.Topics.Lookup(name)
	for _, synonym := range def.Synonyms {
		names = append(names, synonym.Name)
	}
	return names
}

// Group returns the losses of a group whose own configs change. None of the relevant configs inherits its default from
// a broker config.
func Group(have, next map[string]string) Losses {
	before := config.Layers{}.Group(have)
	after := config.Layers{}.Group(next)
	losses := Losses{}
	if topics := KeptLonger(have, next); len(topics) > 0 {
		losses[config.ShareKeep] = Loss{What: "jobs", Why: "retention may then delete unfinished jobs of " + Some(topics)}
	}
	if after.Int(config.ShareDeliveryDelay) < before.Int(config.ShareDeliveryDelay) {
		losses[config.ShareDeliveryDelay] = Loss{What: "schedule", Why: "delayed jobs may be delivered early"}
	}
	if before.String(config.ShareOrder) == "key" && after.String(config.ShareOrder) != "key" {
		losses[config.ShareOrder] = Loss{What: "order", Why: "jobs with the same key may be delivered out of order"}
	}
	if before.String(config.DeadLetterTopic) == "" {
		return losses
	}
	if after.String(config.DeadLetterTopic) == "" {
		losses[config.DeadLetterTopic] = Loss{What: "jobs", Why: "failed jobs are then dropped without a dead-letter record"}
	}
	if before.Bool(config.DeadLetterCopy) && !after.Bool(config.DeadLetterCopy) {
		losses[config.DeadLetterCopy] = Loss{What: "jobs", Why: "dead-letter records then lack the contents of failed jobs"}
	}
	return losses
}

// KeptLonger returns the topics whose unfinished jobs one set of group configs keeps for longer
// than another. An invalid value keeps nothing.
func KeptLonger(configs, than map[string]string) []string {
	kept, _ := config.ParseKept(configs[config.ShareKeep])
	other, _ := config.ParseKept(than[config.ShareKeep])
	return slices.DeleteFunc(kept.Topics(), func(topic string) bool { return kept[topic] <= other[topic] })
}

// Some lists the first few of many names.
func Some(all []string) string {
	const most = 5
	if len(all) > most {
		return fmt.Sprintf("%s, and %d more", strings.Join(all[:most], ", "), len(all)-most)
	}
	return strings.Join(all, ", ")
}
