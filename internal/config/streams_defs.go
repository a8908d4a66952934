package config

import "strings"

// Configs of streams groups (KIP-1071).
const (
	StreamsSessionTimeout    = "streams.session.timeout.ms"
	StreamsHeartbeatInterval = "streams.heartbeat.interval.ms"
	StreamsInitialDelay      = "streams.initial.rebalance.delay.ms"
	StreamsOffsetInterval    = "streams.task.offset.interval.ms"
	StreamsStandbys          = "streams.num.standby.replicas"
	StreamsWarmups           = "streams.num.warmup.replicas"
	StreamsAcceptableLag     = "streams.acceptable.recovery.lag"
	StreamsTags              = "streams.rack.aware.assignment.tags"
	StreamsMaxSize           = "group.streams.max.size"
)

// streamsDefs returns the group or broker configs of streams groups, with Kafka's types, defaults
// and bounds.
func streamsDefs(kind string) (defs []*Def) {
	docs := map[string]string{StreamsMaxSize: "The most members of a streams group."}
	for name, doc := range map[string]string{
		StreamsSessionTimeout:    "How long a member of a streams group may go without a heartbeat before its tasks go to others, in milliseconds.",
		StreamsHeartbeatInterval: "The longest time between the heartbeats of a streams group's member, in milliseconds. Members that may get tasks are told a shorter one.",
		StreamsInitialDelay:      "How long a streams group that was empty waits for more members before it assigns tasks, in milliseconds.",
		StreamsOffsetInterval:    "How often the members of a streams group report the offsets that the state of their tasks has reached, in milliseconds.",
		StreamsStandbys:          "How many standby copies of its state each stateful task of a streams group has.",
		StreamsWarmups:           "How many tasks of a streams group may be warming up at a time, which means that the next owner loads their state before they move. With 0, tasks move at once.",
		StreamsAcceptableLag:     "By how many records the state of a task's next owner may be behind when a streams group moves the task there.",
		StreamsTags:              "The client tags, such as a zone, in which the members of a streams group that hold a task and its standbys should differ.",
	} {
		what := strings.TrimPrefix(strings.TrimPrefix(name, "streams."), "num.")
		docs[name], docs["group."+name] = doc, doc
		docs["group.streams.min."+what] = "The lowest " + name + " that can be set on a streams group."
		docs["group.streams.max."+what] = "The highest " + name + " that can be set on a streams group."
	}
	for _, k := range kafkaDefs() {
		if d := k.Def; k.kind == kind && docs[d.Name] != "" {
			if d.Doc, d.ReadOnly = docs[d.Name], kind == "broker"; kind == "group" {
				d.Synonyms = syn("group." + d.Name)
			}
			defs = append(defs, &d)
		}
	}
	return defs
}
