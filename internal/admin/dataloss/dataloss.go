// Package dataloss decides whether a config change loses data. The command line, the console and chronik apply all use
// it, and differ only in how they ask for confirmation.
//
// A change loses data if a healthy cluster would then delete something that the present configs guarantee to keep, or
// deliver a job (a record that a share group consumes) that those configs hold back. The functions compare effective
// values, so unsetting a config is the same as setting it to the value that it inherits.
package dataloss

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/config"
)

// Loss is the effect of changing one config. The zero value is no loss.
type Loss struct {
	// What is a word for a table column, such as "records".
	What string
	// Why is a clause for a message, such as "the oldest backups may be deleted".
	Why string
}

// Losses has the losses of a change by config name.
type Losses map[string]Loss

// TopicConfigs are the configs that decide which records a topic keeps.
var TopicConfigs = config.Topics.Names(losesData)

func losesData(d *config.Def) bool { return d.LosesData }

// Topic returns the losses of a topic whose effective configs change.
func Topic(before, after config.Values) Losses {
	losses := Losses{}
	for _, name := range TopicConfigs {
		if deletesRecords(name, before, after) {
			losses[name] = Loss{"records", "the new " + name + " may delete records"}
		}
	}
	if _, ok := losses[config.RemoteEnable]; ok {
		losses[config.RemoteEnable] = Loss{"records", "the topic would lose the records that exist only in object storage"}
	}
	return losses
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

// Brokers returns the losses of a change of broker configs. topics has the losses that the new
// defaults cause in each topic.
func Brokers(before, after config.Layers, topics map[string]Losses) Losses {
	affected := map[string][]string{}
	for topic, losses := range topics {
		for name := range losses {
			affected[name] = append(affected[name], topic)
		}
	}
	losses := Losses{}
	for name, topics := range affected {
		slices.Sort(topics)
		for _, synonym := range defaultsOf(name) {
			losses[synonym] = Loss{"records", "the new default may delete records of " + Some(topics)}
		}
	}
	if mayFall(config.BackupKeep, before, after) {
		losses[config.BackupKeep] = Loss{"backups", "the oldest backups may be deleted"}
	}
	if mayFall(config.ClockJumpDelay, before, after) {
		losses[config.ClockJumpDelay] = Loss{"records", "a node whose clock has jumped may delete records and committed offsets at once"}
	}
	unknown := func(name string) bool { return hasPlaceholder(name, before, after) }
	scheduled := after.BrokerNumber(config.BackupInterval) > 0 || config.HasPlaceholder(after.BrokerValue(config.BackupInterval))
	shorter := backupWindow(after) < backupWindow(before) || unknown(config.BackupInterval) || unknown(config.BackupKeep)
	if scheduled && mayFall(config.BackupInterval, before, after) && shorter {
		losses[config.BackupInterval] = Loss{"backups", "the oldest backups are replaced sooner, unless you raise " + config.BackupKeep}
	}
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
		losses[config.ShareKeep] = Loss{"jobs", "retention may then delete unfinished jobs of " + Some(topics)}
	}
	if after.Int(config.ShareDeliveryDelay) < before.Int(config.ShareDeliveryDelay) {
		losses[config.ShareDeliveryDelay] = Loss{"schedule", "delayed jobs may be delivered early"}
	}
	if before.String(config.ShareOrder) == "key" && after.String(config.ShareOrder) != "key" {
		losses[config.ShareOrder] = Loss{"order", "jobs with the same key may be delivered out of order"}
	}
	if before.String(config.DeadLetterTopic) == "" {
		return losses
	}
	if after.String(config.DeadLetterTopic) == "" {
		losses[config.DeadLetterTopic] = Loss{"jobs", "failed jobs are then dropped without a dead-letter record"}
	}
	if before.Bool(config.DeadLetterCopy) && !after.Bool(config.DeadLetterCopy) {
		losses[config.DeadLetterCopy] = Loss{"jobs", "dead-letter records then lack the contents of failed jobs"}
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
