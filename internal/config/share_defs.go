package config

import (
	"regexp"
	"strconv"
	"strings"
	"time"
)

// The configs of share groups (KIP-932) and of their dead letters (KIP-1191).
const (
	ShareSessionTimeout    = "share.session.timeout.ms"
	ShareHeartbeatInterval = "share.heartbeat.interval.ms"
	ShareLockDuration      = "share.record.lock.duration.ms"
	ShareDeliveryLimit     = "share.delivery.count.limit"
	ShareMaxLocks          = "share.partition.max.record.locks"
	ShareOffsetReset       = "share.auto.offset.reset"
	ShareIsolation         = "share.isolation.level"
	ShareRenew             = "share.renew.acknowledge.enable"
	ShareRedeliveryDelay   = "share.redelivery.delay.ms"
	ShareMaxSize           = "group.share.max.size"
	ShareMaxSessions       = "group.share.max.share.sessions"

	DeadLetterTopic      = "errors.deadletterqueue.topic.name"
	DeadLetterCopy       = "errors.deadletterqueue.copy.record.enable"
	DeadLetterEnable     = "errors.deadletterqueue.group.enable"
	DeadLetterPrefix     = "errors.deadletterqueue.topic.name.prefix"
	DeadLetterAutoCreate = "errors.deadletterqueue.auto.create.topics.enable"
)

// shareDefs returns the group or broker configs of share groups, with Kafka's types, defaults and
// bounds.
func shareDefs(kind string) (defs []*Def) {
	bounded := map[string]string{
		ShareSessionTimeout:    "How long a member of a share group may go without a heartbeat before it is removed, in milliseconds.",
		ShareHeartbeatInterval: "How often the members of a share group are told to send a heartbeat, in milliseconds.",
		ShareLockDuration:      "How long a member of a share group may hold a record before it is delivered again, in milliseconds.",
		ShareDeliveryLimit:     "How many times a share group delivers a record before it gives the record up.",
		ShareMaxLocks:          "How many records of one partition the members of a share group may hold together.",
	}
	docs := map[string]string{
		ShareOffsetReset:     "Where a share group begins in a topic when a member first subscribes to it.",
		ShareIsolation:       "With read_committed, a share group gets no records of open or aborted transactions.",
		ShareRenew:           "Whether the members of a share group may renew their locks.",
		ShareMaxSize:         "The most members of a share group.",
		ShareMaxSessions:     "The most share sessions on a node. A member has one on each node that it fetches from.",
		DeadLetterTopic:      "The topic that gets a dead letter for each record that a share group rejects or gives up. If it is empty, such records are dropped.",
		DeadLetterCopy:       "Whether a dead letter has its record's key, value and headers.",
		DeadLetterPrefix:     "How the names of topics for dead letters must begin.",
		DeadLetterAutoCreate: "Whether a missing topic for dead letters is created.",
	}
	for name, doc := range bounded {
		what := strings.TrimPrefix(name, "share.")
		docs[name], docs["group."+name] = doc, doc
		docs["group.share.min."+what] = "The lowest " + name + " that can be set on a share group."
		docs["group.share.max."+what] = "The highest " + name + " that can be set on a share group."
	}
	rules := map[string]*rule{
		ShareOffsetReset: {accepts: "latest, earliest or by_duration:PnDTnHnMn.nS", holds: func(v string) bool {
			_, ok := ResetTimestamp(v, time.Time{})
			return ok
		}},
		DeadLetterTopic: {accepts: "a name that does not begin with two underscores", holds: func(v string) bool {
			return !strings.HasPrefix(strings.TrimSpace(v), "__")
		}},
	}
	for _, k := range kafkaDefs() {
		if d := k.Def; k.kind == kind && docs[d.Name] != "" {
			d.Doc, d.check, d.ReadOnly = docs[d.Name], rules[d.Name], kind == "broker" && !k.dynamic
			if bounded[d.Name] != "" {
				d.Synonyms = syn("group." + d.Name)
			}
			defs = append(defs, &d)
		}
	}
	return defs
}

var byDuration = regexp.MustCompile(`^by_duration:(?i)P(?:(\d+)D)?(?:T(?:(\d+)H)?(?:(\d+)M)?(?:(\d+(?:\.\d*)?)S)?)?$`)

// ResetTimestamp turns a value of share.auto.offset.reset into a timestamp of ListOffsets: -1 for
// latest, -2 for earliest, or ms since 1970. ok is false if the value is not valid.
func ResetTimestamp(value string, now time.Time) (timestamp int64, ok bool) {
	switch value = strings.TrimSpace(value); value {
	case "latest":
		return -1, true
	case "earliest":
		return -2, true
	}
	parts := byDuration.FindStringSubmatch(value)
	if parts == nil || strings.ContainsAny(value[len(value)-1:], "PTpt") {
		return -1, false
	}
	at := float64(now.UnixMilli())
	for i, ms := range []float64{86_400_000, 3_600_000, 60_000, 1000} {
		n, _ := strconv.ParseFloat(parts[i+1], 64) // 0 for a part that is left out
		at -= n * ms
	}
	return int64(max(at, 0)), true
}
