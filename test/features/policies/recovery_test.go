package policies

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// forbidAll allows no new topic, and no change of an existing one.
const forbidAll = "policy set * --name-pattern none --min-replication-factor 3 --max-partitions 1 --max-bytes 1 " +
	"--max retention.ms=1ms --default segment.ms=12345 --protect deletion,truncation,retention,cleanup_policy"

// await runs a command until it prints all parts.
func (c *cluster) await(line string, parts ...string) {
	c.t.Helper()
	poll.NoError(c.t, 2*bound, func() error {
		output, _ := c.chronik(strings.Fields(line)...)
		for _, part := range parts {
			if !strings.Contains(strings.Join(strings.Fields(output), " "), part) {
				return fmt.Errorf("%s lacks %q:\n%s", line, part, output)
			}
		}
		return nil
	})
}

func TestTheInternalTopicsAreExempt(t *testing.T) {
	t.Parallel()
	c := start(t, 1)
	c.must("topic create orders")
	c.must(forbidAll)

	producer := c.connect(kgo.SeedBrokers(c.nodes[0].KafkaAddr()), kgo.TransactionalID("writer"))
	check(t, producer.BeginTransaction())
	check(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte("kept")}).FirstErr())
	check(t, producer.EndTransaction(t.Context(), kgo.TryCommit))
	contains(t, c.must("consume orders --group g --from start -n 1"), "kept")
	c.must("topic create _schemas -p 1 -c cleanup.policy=compact")

	contains(t, c.must("policy describe *"), "topics 1 ")
}

func TestRestoresAreNeverBlockedAndBringBackThePolicies(t *testing.T) {
	t.Parallel()
	bucket := "file://" + t.TempDir()
	c := start(t, 1, func(cfg *config.Node) { cfg.Remote.URL = bucket })
	c.must("topic create orders -p 2 -c retention.ms=-1")
	c.write("orders")
	c.must(forbidAll)
	c.must("backup create monday --wait")

	c.must("topic restore orders --from monday --as copy --wait")
	contains(t, c.must("policy describe *"), "copy name_pattern", "4 of 1")
	if configs := c.must("export"); strings.Count(configs, "12345") != 1 {
		t.Errorf("a restored topic has got the policy's default:\n%s", configs)
	}

	restored := start(t, 1, func(cfg *config.Node) {
		cfg.Remote.URL = "file://" + t.TempDir()
		cfg.Remote.RestoreFrom = bucket
		cfg.Remote.Restore = "monday"
	})
	restored.await("consume orders --from start -n 1", "v")
	contains(t, restored.must("policy describe *"), "orders name_pattern", "protect deletion")
}

func TestALinkIsNeverBlockedAndNamesTheMissingPolicies(t *testing.T) {
	t.Parallel()
	source := start(t, 1)
	source.must("topic create payments.cards -p 2 -c retention.ms=-1")
	source.write(cards)
	source.must("policy set payments. --owner team-payments")

	links := t.TempDir()
	check(t, os.WriteFile(filepath.Join(links, "main.properties"), []byte("bootstrap.servers="+source.nodes[0].KafkaAddr()), 0o600))
	standby := start(t, 1, func(cfg *config.Node) { cfg.LinksDir = links })
	standby.must(forbidAll)
	standby.must("link create main --topics payments.* --execute")
	standby.await("consume payments.cards --from start -n 1", "v")

	// Setting the link again makes it look at its source at once.
	source.must("topic grow payments.cards --partitions 3 --execute")
	source.must("topic alter payments.cards --set retention.ms=1d --set retention.bytes=1GiB --execute")
	standby.must("link create main --topics payments.+ --execute")
	standby.await("export", "partitions: 3", "retention.ms: 1d", "retention.bytes: 1GiB")
	standby.await("link status", `the source has topic policies for ["payments."]`)

	standby.must("link promote main --all --force --execute")
	standby.await("link status", "promoted")
	standby.write(cards)
}

// A mirror stops if its source is created again. It resumes only after the old copy is deleted.
func TestAProtectionDoesNotKeepAStandbyFromReplacingAMirror(t *testing.T) {
	t.Parallel()
	source := start(t, 1)
	source.must("topic create payments.cards -p 1")
	source.write(cards)

	links := t.TempDir()
	check(t, os.WriteFile(filepath.Join(links, "main.properties"), []byte("bootstrap.servers="+source.nodes[0].KafkaAddr()), 0o600))
	standby := start(t, 1, func(cfg *config.Node) { cfg.LinksDir = links })
	standby.must("policy set payments. --protect deletion")
	standby.must("link create main --topics payments.* --execute")
	standby.await("consume payments.cards --from start -n 1", "v")

	if preview, _ := standby.chronik("topic", "delete", cards, "--execute=false"); strings.Contains(preview, "protected") {
		t.Errorf("the dry run says:\n%s", preview)
	}
	standby.must("topic delete payments.cards --execute")
}

func TestAnExportWithAnOldTopicCanBeAppliedToANewCluster(t *testing.T) {
	t.Parallel()
	c := start(t, 1)
	c.must("topic create payments.old -p 1 -c retention.ms=-1")
	c.must("policy set payments. --max retention.ms=30d --default retention.bytes=1GiB")

	fresh := start(t, 1)
	exported := c.must("export")
	contains(t, fresh.must("apply --execute --policies-last -f "+fresh.file(exported)), "before their new policy")
	if rebuilt := fresh.must("export"); rebuilt != exported {
		t.Errorf("the new cluster has:\n%s\nwant:\n%s", rebuilt, exported)
	}
}
