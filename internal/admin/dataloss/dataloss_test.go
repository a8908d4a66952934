package dataloss

import (
	"maps"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/config"
)

// change has configs as name=value pairs, and the names of those that lose data.
type change struct{ before, after, want string }

func check(t *testing.T, changes []change, rule func(before, after map[string]string) Losses) {
	t.Helper()
	parse := func(text string) map[string]string {
		configs := map[string]string{}
		for pair := range strings.FieldsSeq(text) {
			name, value, _ := strings.Cut(pair, "=")
			configs[name] = value
		}
		return configs
	}
	for _, c := range changes {
		losses := rule(parse(c.before), parse(c.after))
		if got := strings.Join(slices.Sorted(maps.Keys(losses)), " "); got != c.want {
			t.Errorf("%q -> %q: got %q, want %q", c.before, c.after, got, c.want)
		}
	}
}

func TestTopic(t *testing.T) {
	const compact = "cleanup.policy=compact "
	defaults := config.Layers{Static: map[string]string{"log.retention.minutes": "1"}}
	check(t, []change{
		{"", "retention.ms=59999", "retention.ms"},
		{"", "retention.ms=60000", ""},
		{"", "retention.ms=-1", ""},
		{"retention.ms=-1", "", "retention.ms"},
		{"retention.ms=-1", "retention.ms=9223372036854775807", ""},
		{"retention.ms=5", "", ""},
		{"", "retention.bytes=0", "retention.bytes"},
		{"retention.bytes=5", "", ""},
		{"", compact, "cleanup.policy"},
		{compact, "", "cleanup.policy"},
		{"cleanup.policy=compact,delete", compact, ""},
		{"", "cleanup.policy=", ""},
		{"cleanup.policy=", "", "cleanup.policy"},
		{compact, compact + "retention.ms=1", ""},
		{compact, compact + "delete.retention.ms=1", "delete.retention.ms"},
		{compact + "min.compaction.lag.ms=5", compact, "min.compaction.lag.ms"},
		{"min.compaction.lag.ms=5", "delete.retention.ms=1", ""},
		{"remote.storage.enable=TRUE", "", "remote.storage.enable"},
		{"", "remote.storage.enable=true local.retention.ms=1", ""},
	}, func(before, after map[string]string) Losses {
		return Topic("t", defaults.Topic(before), defaults.Topic(after))
	})
}

func TestBrokers(t *testing.T) {
	check(t, []change{
		{"", "log.retention.bytes=5", "log.retention.bytes"},
		{"", "log.cleanup.policy=compact", "log.cleanup.policy"},
		{"log.retention.bytes=5", "", ""},
		{"", "clock.jump.deletion.delay.ms=0", "clock.jump.deletion.delay.ms"},
		{"clock.jump.deletion.delay.ms=0", "", ""},
		{"", "backup.keep=6", "backup.keep"},
		{"backup.keep=8", "", "backup.keep"},
		{"backup.keep=6", "", ""},
		{"", "backup.interval.ms=10", ""},
		{"backup.interval.ms=10", "", ""},
		{"backup.interval.ms=10", "backup.interval.ms=5", "backup.interval.ms"},
		{"backup.interval.ms=10", "backup.interval.ms=5 backup.keep=14", ""},
	}, func(have, next map[string]string) Losses {
		before := config.Layers{Cluster: have}
		after := config.Layers{Cluster: next}
		return Brokers(before, after, map[string]Losses{"t": Topic("t", before.Topic(nil), after.Topic(nil))}, nil)
	})
}

var groupChanges = []change{
	{"share.keep.unfinished=a:2d", "share.keep.unfinished=a:1d,b:9d", config.ShareKeep},
	{"share.keep.unfinished=a:2d", "share.keep.unfinished=a:3d", ""},
	{"share.delivery.delay.ms=0", "", config.ShareDeliveryDelay},
	{"share.delivery.delay.ms=5", "share.delivery.delay.ms=0", config.ShareDeliveryDelay},
	{"share.order=key", "", config.ShareOrder},
	{"share.delivery.delay.ms=-1 share.order=none", "", ""},
	{"", "share.delivery.delay.ms=0 share.order=key", ""},
	{config.DeadLetterTopic + "=a", "", config.DeadLetterTopic},
	{config.DeadLetterTopic + "=a", config.DeadLetterTopic + "=b", ""},
	{config.DeadLetterTopic + "=a " + config.DeadLetterCopy + "=true", config.DeadLetterTopic + "=a", config.DeadLetterCopy},
	{config.DeadLetterCopy + "=true", "", ""},
}

func TestGroup(t *testing.T) { check(t, groupChanges, Group) }

// harmless has patterns for the dynamic configs that lose no data, by the reason.
var harmless = map[string]string{
	"They affect only new writes.": "compression.* confluent.* max.message.bytes message.timestamp.* schema.registry",
	"They only time the deletion of records that other configs have given up.": "segment.* internal.segment.bytes " +
		"max.compaction.lag.ms min.cleanable.dirty.ratio log.cleaner.backoff.ms log.cleaner.dedupe.* log.cleaner.io.*",
	"They matter only after a fault.": "write.caching flush.* unclean.leader.election.enable log.scrub.* " +
		"remote.upload.interval.ms producer.id.expiration.ms",
	"They decide where records are, and how fast they move.": "replica.catchup.* local.retention.* remote.copy.lag.* remote.log.copy.disable " +
		"remote.fetch.* remote.replication.enable remote.log.manager.* *.throttled.* leader.racks rack.fault.* replicas.pinned auto.partition.balance.* node.drain sick.node.*",
	"It only permits the change of remote.storage.enable.": "remote.log.delete.on.disable",
	"Dead-letter records wait until they can be written.": "errors.deadletterqueue.group.enable " +
		"errors.deadletterqueue.auto.create.topics.enable errors.deadletterqueue.topic.name.prefix",
	"They control access.":                    "allow.everyone.if.no.acl.found authorizer.groups.* authorizer.mode sasl.enabled.mechanisms super.users",
	"They control membership and assignment.": "consumer.* streams.* share.heartbeat.interval.ms share.session.timeout.ms",
	"They control locks and retries.": "share.delivery.count.limit share.redelivery.delay.ms share.record.lock.duration.ms " +
		"share.partition.max.record.locks share.renew.acknowledge.enable",
	"They choose which records become jobs.": "share.auto.offset.reset share.isolation.level",
}

func TestEveryDynamicConfigIsClassified(t *testing.T) {
	known := slices.Concat(TopicConfigs, BrokerConfigs(), config.Groups.Names(losesData))
	for _, patterns := range harmless {
		known = append(known, strings.Fields(patterns)...)
	}
	for _, def := range slices.Concat(config.Topics.Defs(), config.Groups.Defs(), config.Brokers.Defs()) {
		classified := slices.ContainsFunc(known, func(pattern string) bool {
			matches, _ := path.Match(pattern, def.Name)
			return matches
		})
		if !classified && !def.ReadOnly && !def.Inert {
			t.Errorf("can a change of %s lose data? Give it LosesData and a rule, or add it to harmless", def.Name)
		}
		for _, synonym := range def.Synonyms {
			known = append(known, synonym.Name)
		}
	}
}

// The test searches for a change that loses data, so it finds a mark without a rule, and a rule without a mark.
func TestRulesAgreeWithDefinitions(t *testing.T) {
	type configs = map[string]string
	topic := func(have, next configs) Losses {
		return Topic("t", config.Layers{}.Topic(have), config.Layers{}.Topic(next))
	}
	brokers := func(have, next configs) Losses {
		before := config.Layers{Cluster: have}
		after := config.Layers{Cluster: next}
		return Brokers(before, after, map[string]Losses{"t": Topic("t", before.Topic(nil), after.Topic(nil))}, nil)
	}
	changes := [][2]string{{"2", "1"}, {"true", "false"}, {"compact", "delete"}, {"key", "none"}, {"t:1d", ""}}

	for _, c := range []struct {
		table  *config.Table
		others configs
		losses func(have, next configs) Losses
	}{
		{config.Topics, configs{"cleanup.policy": "compact,delete"}, topic},
		{config.Brokers, configs{"log.cleanup.policy": "compact,delete"}, brokers},
		{config.Groups, configs{config.DeadLetterTopic: "dlq.t"}, Group},
	} {
		for _, def := range c.table.Defs() {
			with := func(value string) configs {
				set := maps.Clone(c.others)
				set[def.Name] = value
				return set
			}
			found := slices.ContainsFunc(changes, func(change [2]string) bool {
				return len(c.losses(with(change[0]), with(change[1]))) > 0
			})
			if found != def.LosesData {
				t.Errorf("%s: LosesData is %t, but whether one of %v loses data is %t", def.Name, def.LosesData, changes, found)
			}
		}
	}
}

func TestAValueBehindAPlaceholderMayBeAny(t *testing.T) {
	static := map[string]string{"log.retention.hours": "${env:HOURS}", "log.cleanup.policy": "${env:POLICY}", config.BackupKeep: "${env:KEEP}"}
	defaults := config.Layers{Static: static}
	check(t, []change{
		{"", "retention.ms=99999999999", "retention.ms"},
		{"retention.ms=5", "", "retention.ms"},
		{"", "retention.ms=-1", ""},
		{"", "segment.ms=5", ""},
		{"", "cleanup.policy=delete", "cleanup.policy"},
		{"", "delete.retention.ms=1", "delete.retention.ms"},
	}, func(before, after map[string]string) Losses {
		return Topic("t", defaults.Topic(before), defaults.Topic(after))
	})
	check(t, []change{
		{"", "backup.keep=100", "backup.keep"},
		{"", "backup.interval.ms=10", ""},
		{"backup.interval.ms=10", "backup.interval.ms=5", "backup.interval.ms"},
	}, func(before, after map[string]string) Losses {
		return Brokers(config.Layers{Static: static, Cluster: before}, config.Layers{Static: static, Cluster: after}, nil, nil)
	})
}

func TestAResumedScheduleReplacesTheBackupsOfItsPast(t *testing.T) {
	hourly := config.Layers{Cluster: map[string]string{config.BackupInterval: "3600000"}}
	for _, c := range []struct {
		ages []time.Duration
		want string
	}{
		{nil, ""},
		{[]time.Duration{2 * time.Hour}, ""},
		{[]time.Duration{72 * time.Hour, 48 * time.Hour}, "reaches back 7h0m0s; the oldest of today's 2 is 72h0m0s old"},
	} {
		why := Brokers(config.Layers{}, hourly, nil, c.ages)[config.BackupInterval].Why
		if (why == "") != (c.want == "") || !strings.HasSuffix(why, c.want) {
			t.Errorf("with backups of the ages %v: %q, want %q", c.ages, why, c.want)
		}
	}
}
