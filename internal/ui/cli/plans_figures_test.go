package cli

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// printed runs a command, and returns all its output with single spaces between words.
func printed(t *testing.T, input, command string) string {
	_, out, errs := chronik(t, input, strings.Fields(command)...)
	return strings.Join(strings.Fields(out+errs), " ")
}

func transactionalProducer(t *testing.T) *kgo.Client {
	producer, err := kgo.NewClient(kgo.SeedBrokers(brokersOf(t)), kgo.TransactionalID("shop"),
		kgo.TransactionTimeout(5*time.Minute))
	noErrors(t, err)
	t.Cleanup(producer.Close)
	return producer
}

func TestAPlanCountsTheRecordsBehindAnOpenTransaction(t *testing.T) {
	beside(t)
	single(t)
	must(t, "", "topic", "create", "orders", "-p", "1", "-c", "retention.ms=-1")
	producer := transactionalProducer(t)
	noErrors(t, producer.BeginTransaction())
	old := time.Now().Add(-48 * time.Hour)
	noErrors(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte("v"), Timestamp: old}).FirstErr())
	must(t, strings.Repeat("acknowledged\n", 100), "produce", "orders", "--time", old.Format(time.RFC3339))

	for command, untrue := range map[string]string{
		"topic delete orders":                      "has 0 records",
		"topic trim orders --before 0@101":         "loses 0 records",
		"topic alter orders --set retention.ms=1h": "loses no record",
	} {
		if plan := printed(t, "", command); strings.Contains(plan, untrue) {
			t.Errorf("%s, with 100 acknowledged records: %s", command, plan)
		}
	}
}

func TestASizeLimitIsPlannedWithTheRecordsInObjectStorage(t *testing.T) {
	beside(t)
	bucket := "file://" + t.TempDir()
	single(t, func(c *config.Node) {
		c.Remote.URL = bucket
		c.Kafka[config.RemoteTaskInterval] = "100"
		c.Kafka["remote.upload.interval.ms"] = "1000"
		c.Kafka["log.retention.check.interval.ms"] = "100"
	})
	must(t, "", "topic", "create", "orders", "-p", "1", "-c", "remote.storage.enable=true",
		"-c", "segment.bytes=1MiB", "-c", "local.retention.bytes=0")

	// Each MiB becomes an object, and leaves the disk.
	for range 6 {
		must(t, strings.Repeat(strings.Repeat("x", 64<<10)+"\n", 16), "produce", "orders", "-z", "none")
		poll.NoError(t, bound, func() error {
			if described := printed(t, "", "topic describe orders -o json"); !strings.Contains(described, `"bytes": 0`) {
				return fmt.Errorf("the records are not offloaded: %s", described)
			}
			return nil
		})
	}

	const lower = "topic alter orders --set retention.bytes=3MiB"
	plan := printed(t, "", lower)
	answers(t, lower+" --execute", 0, "altered")

	start := regexp.MustCompile(`"start_offset": [1-9]\d*`)
	var moved string
	poll.NoError(t, bound, func() error {
		if moved = start.FindString(printed(t, "", "topic describe orders -o json")); moved == "" {
			return fmt.Errorf("nothing was deleted")
		}
		return nil
	})
	if strings.Contains(plan, "loses no record") {
		t.Errorf("the topic now has %s, after the plan: %s", moved, plan)
	}
}

func TestASeekIsPlannedInRecords(t *testing.T) {
	beside(t)
	single(t)
	must(t, "", "topic", "create", "orders", "-p", "1")
	producer := transactionalProducer(t)
	for _, end := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort, kgo.TryCommit} {
		noErrors(t, producer.BeginTransaction())
		noErrors(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte("v")}).FirstErr())
		noErrors(t, producer.EndTransaction(t.Context(), end))
	}
	must(t, "", "group", "seek", "billing", "-t", "orders", "--to", "start", "--execute")

	plan := printed(t, "", "group seek billing --to end")
	if !strings.Contains(plan, "skips up to") {
		t.Errorf("the topic has 2 records: %s", plan)
	}
}

// An export of release 0.8.0 means a principal of the type Role, and a client with the id *.
func TestAFileMustSayWhatAnAmbiguousNameMeans(t *testing.T) {
	beside(t)
	single(t, enforcingACLs)

	applied(t, "acls: [{principal: 'Role:temps', allow: [read], topic: wages}]", "--execute", 1, "write User:Role:temps")
	applied(t, "quotas: [{client-id: '*', limits: {produce: 1KiB}}]", "--execute", 1, "<default> for all")
}
