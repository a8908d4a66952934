package audit

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node"
)

// An operator lengthens a retention while a reconciler applies the short one again. If the reconciler's request is the
// later one, it has shortened the retention.
func TestAConfigChangeThatUndoesAConcurrentOneIsLogged(t *testing.T) {
	const short, long = "60000", "-1"
	c := start(t, 1)
	m, topic := c.nodes[0], c.newTopic()
	operator, reconciler := m.admin, kadm.NewClient(c.connect(m.endpoint))
	set := func(by *kadm.Client, value string) {
		got, err := by.AlterTopicConfigs(t.Context(), []kadm.AlterConfig{{Name: "retention.ms", Value: &value}}, topic)
		if err != nil || got[0].Err != nil {
			t.Error(got, err)
		}
	}

	for round := range 100 {
		set(reconciler, short)
		c.newEntries()

		var both sync.WaitGroup
		both.Go(func() { set(operator, long) })
		both.Go(func() { set(reconciler, short) })
		both.Wait()

		configs, err := operator.DescribeTopicConfigs(t.Context(), topic)
		check(t, err)
		i := slices.IndexFunc(configs[0].Configs, func(c kadm.Config) bool { return c.Key == "retention.ms" })
		now := configs[0].Configs[i].MaybeValue()
		entries := c.newEntries()
		if !anyEntry(entries, audit.ConfigChanged, "new="+now) && !anyEntry(entries, audit.ConfigsRepeated, "configs=retention.ms="+now) {
			t.Fatalf("round %d: the last change has set retention.ms to %s, but the log has only %v", round, now, entries)
		}
	}
}

// Terraform and other reconcilers send all configs of a resource to change one. Release 0.7.0 logged that one.
func TestUnchangedConfigsDoNotCrowdOutTheChangedOne(t *testing.T) {
	serverLog, err := os.Create(filepath.Join(t.TempDir(), "server.log"))
	check(t, err)
	defer serverLog.Close()

	cfg := config.Default()
	cfg.KafkaAddr, cfg.AdminAddr, cfg.DataDir = "127.0.0.1:0", "127.0.0.1:0", "/data"
	cfg.Limits.WALFileBytes, cfg.Limits.WALMaxBytes = 2*config.MaxBatchBytes, 4*config.MaxBatchBytes
	check(t, cfg.Validate())
	n, err := node.Open(node.Options{Config: cfg, FS: vfs.NewMem(1), Logger: slog.New(slog.NewTextHandler(serverLog, nil))})
	check(t, err)
	defer n.Close(context.Background())
	<-n.Ready()

	client, err := kgo.NewClient(kgo.SeedBrokers(n.KafkaAddr()))
	check(t, err)
	defer client.Close()
	admin := kadm.NewClient(client)

	configs := map[string]*string{
		"compression.type": new("producer"), "file.delete.delay.ms": new("60000"), "index.interval.bytes": new("4096"),
		"max.message.bytes": new("1048588"), "message.timestamp.type": new("CreateTime"), "min.cleanable.dirty.ratio": new("0.5"),
		"min.insync.replicas": new("1"), "preallocate": new("false"), "segment.bytes": new("1073741824"),
		"segment.index.bytes": new("10485760"), "segment.jitter.ms": new("0"), "segment.ms": new("604800000"),
	}
	_, err = admin.CreateTopic(t.Context(), 1, 1, configs, "orders")
	check(t, err)

	configs["segment.ms"] = new("3600000")
	var all []kadm.AlterConfig
	for name, value := range configs {
		all = append(all, kadm.AlterConfig{Name: name, Value: value})
	}
	got, err := admin.AlterTopicConfigsState(t.Context(), all, "orders")
	check(t, err)
	check(t, got[0].Err)

	text, err := os.ReadFile(serverLog.Name())
	check(t, err)
	if !strings.Contains(string(text), "config=segment.ms old=604800000 new=3600000") {
		t.Errorf("the only change is not logged, but %d configs that kept their values are", strings.Count(string(text), "a config was changed"))
	}
}

// MirrorMaker sends all configs of each topic every ten minutes.
func TestASyncThatChangesNothingTakesTwoEntries(t *testing.T) {
	c := start(t, 1)
	topic := c.newTopic()
	edits := []kadm.AlterConfig{{Name: "retention.ms", Value: new("60000")}}
	for _, name := range []string{"cleanup.policy", "retention.bytes", "segment.ms", "segment.bytes"} {
		edits = append(edits, kadm.AlterConfig{Op: kadm.DeleteConfig, Name: name})
	}

	for range 2 {
		c.newEntries()
		_, err := c.nodes[0].admin.AlterTopicConfigs(t.Context(), edits, topic)
		check(t, err)
	}
	if entries := c.newEntries(); len(entries) > 2 || !anyEntry(entries, audit.ConfigsRepeated, "name="+topic) {
		t.Errorf("the entries are %v", entries)
	}
}
