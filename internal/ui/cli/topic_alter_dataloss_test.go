package cli

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

func TestAlterAndApplyReportTheSameLosses(t *testing.T) {
	beside(t)
	single(t, func(c *config.Node) { c.Kafka["log.retention.hours"] = "720" })
	applied(t, `
cluster: {configs: {backup.keep: 9, backup.interval.ms: 1d}}
topics: [{name: log, partitions: 1}, {name: table, partitions: 1, configs: {cleanup.policy: compact}}]
groups: [{name: g, configs: {share.keep.unfinished: "log:90d", share.order: key, share.delivery.delay.ms: 1h}}]`, "--execute", 0, "")
	files := map[string]string{
		"config alter brokers": "cluster: {configs: {%s: %q}}",
		"config alter group:g": "groups: [{name: g, configs: {%s: %q}}]",
		"topic alter log":      "topics: [{name: log, configs: {%s: %q}}]",
		"topic alter table":    "topics: [{name: table, configs: {%s: %q}}]",
	}
	for _, c := range []struct{ command, name, value, why string }{
		{"config alter brokers", "backup.keep", "8", "backups may be deleted"},
		{"config alter brokers", "backup.interval.ms", "1h", "replaced sooner"},
		{"config alter brokers", "log.retention.ms", "29d", "reduces what is kept of log"},
		{"config alter brokers", "log.retention.ms", "31d", ""},
		{"config alter brokers", "log.cleaner.delete.retention.ms", "1h", "reduces what is kept of table"},
		{"config alter group:g", "share.keep.unfinished", "log:1h", "unfinished jobs of log"},
		{"config alter group:g", "share.order", "none", "out of order"},
		{"config alter group:g", "share.delivery.delay.ms", "0", "delivered early"},
		{"config alter group:g", "share.delivery.delay.ms", "2h", ""},
		{"topic alter log", "retention.ms", "29d", "deletes records"},
		{"topic alter table", "retention.ms", "1h", ""},
		{"topic alter table", "delete.retention.ms", "1h", "deletes records"},
	} {
		_, _, alter := chronik(t, "", append(strings.Fields(c.command), "--execute=false", "--set", c.name+"="+c.value)...)
		_, plan, errs := chronik(t, fmt.Sprintf(files[c.command], c.name, c.value), "apply", "-f", "-")
		for _, got := range []string{alter, plan + errs} {
			loses := strings.Contains(got, "warning:") || strings.Contains(got, "--allow-data-loss")
			if loses != (c.why != "") || !strings.Contains(got, c.why) {
				t.Errorf("%+v:\n%s", c, got)
			}
		}
	}
	answers(t, "config alter broker:1 --set log.retention.ms=29d --dry-run", 0, "reduces what is kept of log")
	answers(t, "config alter brokers --append log.cleanup.policy=compact --execute=false", 1, "reduces what is kept of log")

	answers(t, "config alter brokers --unset backup.keep", 1, "warning: backup.keep: the oldest backups may be deleted")
	answers(t, "topic alter missing log --set retention.ms=1h", 1, "warning: log: the new retention.ms deletes records")
	if got := configs(t, "brokers")["backup.keep"]; got != "9" {
		t.Errorf("backup.keep is %q", got)
	}

	applied(t, "groups: [{name: g, configs: {share.order: none}}]", "--execute", 1, "add --allow-data-loss")
	applied(t, "cluster: {configs: {backup.interval.ms: 1h}}", "--execute", 1, "add --allow-data-loss")
	applied(t, "groups: [{name: g, configs: {share.order: none}}]", "--execute --allow-data-loss", 0, "")
	if got := configs(t, "group:g")[config.ShareOrder]; got != "none" {
		t.Errorf("share.order is %q", got)
	}
}

func TestPruneKeepsDelayOrderAndDeadLetters(t *testing.T) {
	beside(t)
	single(t)
	kept := map[string]string{config.ShareDeliveryDelay: "0", config.ShareOrder: "key", config.DeadLetterTopic: "dlq.t"}
	for _, file := range []string{"groups: []", "groups: [{name: g}]"} {
		for name, value := range kept {
			must(t, "", "config", "alter", "group:g", "--set", name+"="+value)
		}
		applied(t, file, "--prune-all --execute", 0, "note: group g keeps "+config.DeadLetterTopic)
		applied(t, file, "--prune-all --check", 0, "note: group g keeps share.delivery.delay.ms")
		pruned := configs(t, "group:g")
		applied(t, file, "--prune-all --execute --allow-data-loss", 0, "share.order key -> (default)")
		forced := configs(t, "group:g")
		for name, value := range kept {
			if pruned[name] != value || forced[name] != "" {
				t.Errorf("%s: %s is %q after --prune, and %q after --allow-data-loss", file, name, pruned[name], forced[name])
			}
		}
	}
}

// Any broker may describe a topic, and any other may lead its partitions.
func TestOneBrokersOverrideDoesNotHideATopicsLoss(t *testing.T) {
	beside(t)
	single(t)
	must(t, "", "topic", "create", "t", "-p", "1", "-c", "retention.ms=90d")
	must(t, "", "config", "alter", "broker:1", "--set", "log.retention.ms=-1")
	answers(t, "topic alter t --unset retention.ms --execute=false", 1, "deletes records")
}

// The check for data loss asks every broker, while the validation needs only one.
func TestADryRunSucceedsIfTheCheckForDataLossHangs(t *testing.T) {
	long.Test(t)
	beside(t)
	singleBehindFilter(t, kmsg.DescribeConfigs, func([]byte) bool { return false })
	answers(t, "config alter brokers --set log.retention.ms=1d --dry-run --timeout 9s", 0, "check for data loss failed")
}
