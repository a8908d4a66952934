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
	StreamsAssignor          = "streams.assignor.name"
	StreamsMaxSize           = "group.streams.max.size"
)

// stickyAssignor is the name of the one assignor of streams groups.
const stickyAssignor = "sticky"

// streamsDefs returns the group or broker configs of streams groups, with Kafka's types, defaults
// and bounds.
func streamsDefs(kind string) (defs []*Def) {
	docs := map[string]string{StreamsMaxSize: "The maximum number of members in a streams group."}
	for name, doc := range map[string]string{
		StreamsSessionTimeout: "How long a streams group member may go without a heartbeat before its tasks are " +
			"reassigned, in milliseconds.",
		StreamsHeartbeatInterval: "The maximum heartbeat interval for streams group members, in milliseconds. " +
			"Members that may be assigned tasks get a shorter one.",
		StreamsInitialDelay: "How long the coordinator delays an empty streams group's first assignment so that " +
			"more members can join, in milliseconds.",
		StreamsOffsetInterval: "How often streams group members report their tasks' changelog offsets, in milliseconds.",
		StreamsStandbys:       "The number of standby replicas for each stateful task in a streams group.",
		StreamsWarmups: "The maximum number of concurrent warm-up tasks in a streams group. " +
			"A warm-up restores a task's state on its next owner before the task moves. With 0, tasks move immediately.",
		StreamsAcceptableLag: "The maximum lag, in records, at which a streams group member is considered caught " +
			"up enough to take over a task.",
		StreamsTags: "The client tags, such as a zone, across which a streams group spreads each task " +
			"and its standby replicas.",
	} {
		what := strings.TrimPrefix(strings.TrimPrefix(name, "streams."), "num.")
		docs[name], docs["group."+name] = doc, doc
		docs["group.streams.min."+what] = "The minimum " + name + " that can be set on a streams group."
		docs["group.streams.max."+what] = "The maximum " + name + " that can be set on a streams group."
	}
	for _, k := range kafkaDefs() {
		if d := k.Def; k.kind == kind && docs[d.Name] != "" {
			if d.Doc, d.ReadOnly = docs[d.Name], kind == "broker"; kind == "group" {
				d.Synonyms = syn("group." + d.Name)
			}
			defs = append(defs, &d)
		}
	}
	if kind == "group" {
		defs = append(defs, &Def{Name: StreamsAssignor, Type: String, Default: stickyAssignor,
			Doc: "The task assignor of a streams group. Only sticky can be set."})
	}
	return defs
}
