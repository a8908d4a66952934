package config

import (
	"regexp"
	"strconv"
	"strings"
	"time"
)

// The configs of share groups (KIP-932) and of their dead-letter queues (KIP-1191).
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
		ShareSessionTimeout:    "How long a share group member may go without a heartbeat before it is removed, in milliseconds.",
		ShareHeartbeatInterval: "The heartbeat interval for share group members, in milliseconds.",
		ShareLockDuration: "How long a share group member holds a record's acquisition lock before the record is " +
			"redelivered, in milliseconds.",
		ShareDeliveryLimit: "The maximum number of delivery attempts for a record in a share group.",
		ShareMaxLocks:      "The maximum number of record locks that a share group may hold per partition.",
	}
	docs := map[string]string{
		ShareOffsetReset: "Where a share group starts consuming a topic when a member first subscribes to it.",
		ShareIsolation: "The share group's isolation level. With read_committed, records of open or aborted " +
			"transactions are not delivered.",
		ShareRenew:   "Whether share group members may renew their acquisition locks.",
		ShareMaxSize: "The maximum number of members in a share group.",
		ShareMaxSessions: "The maximum number of share sessions per node. A member has one session on each node " +
			"that it fetches from. While this is not set, the limit grows with the node's memory above 4 GiB.",
		DeadLetterTopic: "The dead-letter queue (DLQ) topic for records that a share group rejects or gives up " +
			"on. If it is empty, such records are dropped.",
		DeadLetterCopy:       "Whether a dead-letter record includes the original key, value and headers.",
		DeadLetterPrefix:     "The required name prefix for dead-letter topics.",
		DeadLetterAutoCreate: "Whether to create a missing dead-letter topic automatically.",
	}
	for name, doc := range bounded {
		what := strings.TrimPrefix(name, "share.")
		docs[name], docs["group."+name] = doc, doc
		docs["group.share.min."+what] = "The minimum " + name + " that can be set on a share group."
		docs["group.share.max."+what] = "The maximum " + name + " that can be set on a share group."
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
			d.LosesData = d.Name == DeadLetterTopic || d.Name == DeadLetterCopy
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
