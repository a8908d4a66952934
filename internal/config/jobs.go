package config

import (
	"maps"
	"slices"
	"strings"
	"time"
)

// Share group configs for ordered delivery, delayed delivery and the retention of unfinished records.
// Kafka has none of them.
const (
	ShareOrder         = "share.order"
	ShareDeliveryDelay = "share.delivery.delay.ms"
	ShareKeep          = "share.keep.unfinished"
)

func jobDefs() []*Def {
	const tenYears = 3650 * day
	kept := &rule{accepts: "topics with their longest times, such as mails:30d,bills:90d", holds: func(v string) bool {
		_, ok := ParseKept(v)
		return ok
	}}
	return []*Def{
		{Name: ShareOrder, Type: String, Default: "none", OneOf: []string{"none", "key"}, Extra: true,
			LosesData: true,
			Doc: "Set to key for per-key ordering: a record is delivered only after the share group has accepted or " +
				"given up on all earlier records with the same key."},
		{Name: ShareDeliveryDelay, Type: Long, Default: "-1", Min: -1, Max: float64(tenYears.Milliseconds()), Extra: true,
			LosesData: true,
			Doc: "The delay between a record's timestamp and its delivery to a share group, in milliseconds. " +
				"With -1, timestamps are ignored."},
		{Name: ShareKeep, Type: String, Extra: true, check: kept,
			LosesData: true,
			Doc: "The topics in which a share group's unfinished records are exempt from retention.ms, each with the " +
				"maximum age of such records. " +
				"Setting it requires the AlterConfigs permission on these topics."},
	}
}

var jobConfigs = namesOf(jobDefs())

// HasJobConfigs reports whether any config of jobDefs is set on a group.
func HasJobConfigs(set map[string]string) bool {
	return slices.ContainsFunc(jobConfigs, func(name string) bool {
		_, ok := set[name]
		return ok
	})
}

// Kept is a parsed share.keep.unfinished: the maximum record age for each topic.
type Kept map[string]time.Duration

// ParseKept parses a value of share.keep.unfinished. ok is false if it is not valid.
func ParseKept(value string) (kept Kept, ok bool) {
	if strings.TrimSpace(value) == "" {
		return nil, true
	}
	kept = Kept{}
	for item := range strings.SplitSeq(value, ",") {
		topic, longest, _ := strings.Cut(item, ":")
		topic = strings.TrimSpace(topic)
		d, err := ParseDuration(longest)
		if err != nil || d <= 0 || topic == "" || strings.ContainsAny(topic, "* \"'[") || kept[topic] > 0 {
			return nil, false
		}
		kept[topic] = d
	}
	return kept, true
}

// Topics returns the sorted names.
func (k Kept) Topics() []string { return slices.Sorted(maps.Keys(k)) }

// KeptOnly returns a value of share.keep.unfinished without the topics that are not allowed.
func KeptOnly(value string, allowed func(topic string) bool) string {
	items := slices.DeleteFunc(strings.Split(value, ","), func(item string) bool {
		topic, _, _ := strings.Cut(item, ":")
		return !allowed(strings.TrimSpace(topic))
	})
	return strings.Join(items, ",")
}
