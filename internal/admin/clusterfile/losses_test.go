package clusterfile

import (
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/config"
)

func TestKeepingUnfinishedJobsForLessTimeNeedsTheFlag(t *testing.T) {
	for groups, risky := range map[string]bool{
		"":          true,
		"{name: g}": true,
		"{name: g, configs: {share.keep.unfinished: ''}}":                    true,
		"{name: g, configs: {share.keep.unfinished: 'plain:89d'}}":           true,
		"{name: g, configs: {share.keep.unfinished: 'long:90d'}}":            true,
		"{name: g, configs: {share.keep.unfinished: 'long:1d, plain:100d'}}": false,
	} {
		s := sample()
		s.groups["g"] = values{config.ShareKeep: "plain:90d"}
		got := differences("groups: ["+groups+"]", s, true)
		if !strings.HasPrefix(got, "change group g") || strings.HasSuffix(got, string(LosesData)) != risky {
			t.Errorf("%s: %s", groups, got)
		}
	}
}

func TestUnfinishedJobsAreKeptBeforeTheRetentionShrinks(t *testing.T) {
	s := sample()
	s.groups["g"] = values{}
	got := differences("topics: [{name: long, configs: {retention.ms: 1d}}]\n"+
		"groups: [{name: g, configs: {share.keep.unfinished: 'long:30d', share.order: key}}]", s, false)
	const want = "change group g share.keep.unfinished (default) -> long:30d; " +
		"change topic long retention.ms 30d -> 1d allow-data-loss; change group g share.order (default) -> key"
	if got != want {
		t.Error(got)
	}
}

func TestKeepingFewerBackupsNeedsTheFlag(t *testing.T) {
	for configs, risky := range map[string]bool{"": true, "backup.keep: 29": true, "backup.keep: 31": false} {
		cluster := values{config.BackupKeep: "30"}
		got := differences("cluster: {configs: {"+configs+"}}", &State{cluster: cluster, defaults: config.Layers{Cluster: cluster}}, true)
		if !strings.HasPrefix(got, "change cluster") || strings.HasSuffix(got, string(LosesData)) != risky {
			t.Errorf("%s: %s", configs, got)
		}
	}
}

func TestOneBrokersOverrideDoesNotHideALoss(t *testing.T) {
	s := sample()
	s.defaults.Broker = values{"log.retention.ms": "-1"}
	f, err := parse("cluster: {configs: {log.retention.ms: 1d}}")
	if err != nil {
		t.Fatal(err)
	}
	plan, err := Diff(f, s, Options{})
	if err != nil {
		t.Fatal(err)
	}
	if err := plan.Refuse(); err == nil || !strings.Contains(err.Error(), "reduces what is kept of plain") {
		t.Errorf("got %v", err)
	}
}

func TestPruningDeadLetterConfigsNeedsTheFlag(t *testing.T) {
	for _, file := range []string{"groups: []", "groups: [{name: g}]"} {
		f, err := parse(file)
		if err != nil {
			t.Fatal(err)
		}

		for _, allowed := range []bool{false, true} {
			s := &State{groups: map[string]values{"g": {config.DeadLetterTopic: "dlq.t", config.DeadLetterCopy: "true"}}}
			plan, err := Diff(f, s, Options{Prune: true, All: true, AllowDataLoss: allowed})
			if err != nil {
				t.Fatal(err)
			}

			pruned := len(plan.steps) > 0
			reported := len(plan.Notes) == 2
			if pruned != allowed || reported == allowed {
				t.Errorf("%s, with the flag %v: pruned is %v, and the notes are %q", file, allowed, pruned, plan.Notes)
			}
		}
	}
}

func TestPruningKeepsADeadLetterTopicUsable(t *testing.T) {
	s := sample()
	topic := s.topics["plain"]
	topic.configs = values{config.DeadLetterEnable: "true"}
	s.topics["plain"] = topic

	f, err := parse("topics: [{name: plain}]")
	if err != nil {
		t.Fatal(err)
	}
	for _, allowed := range []bool{false, true} {
		plan, err := Diff(f, s, Options{Prune: true, All: true, AllowDataLoss: allowed})
		if err != nil {
			t.Fatal(err)
		}
		if pruned := len(plan.steps) > 0; pruned != allowed {
			t.Errorf("with the flag %v, pruned is %v", allowed, pruned)
		}
	}
}
