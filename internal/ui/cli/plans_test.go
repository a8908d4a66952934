package cli

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// says runs a command that must only show its plan, and expects some texts in its output.
func says(t *testing.T, input, command string, want ...string) {
	t.Helper()
	code, out, errs := chronik(t, input, strings.Fields(command)...)
	for _, text := range want {
		if code != 1 || !strings.Contains(out+errs, text) {
			t.Errorf("%s: code %d, want 1 with %q\n%s%s", command, code, text, out, errs)
		}
	}
}

func TestALowerRetentionIsPlannedInFigures(t *testing.T) {
	beside(t)
	single(t)
	must(t, "", "topic", "create", "orders", "-p", "1")
	var records strings.Builder
	now := time.Now().Truncate(time.Second)
	for _, hours := range []time.Duration{50, 40, 30, 5, 3} {
		fmt.Fprintf(&records, `{"value":"v","timestamp":%d}`+"\n", now.Add(-hours*time.Hour).UnixMilli())
	}
	must(t, records.String(), "produce", "orders", "--input", "json")
	oldest := func(hours time.Duration) string {
		return "the oldest that stays is from " + now.Add(-hours*time.Hour).Format(time.RFC3339)
	}

	says(t, "", "topic alter orders --set retention.ms=1d", "orders can lose 3 records (about ", oldest(5))
	says(t, "", "topic alter orders --set retention.ms=3d", "orders loses no record yet", oldest(50))
	says(t, "", "topic alter orders --set retention.ms=1h", "can lose 5 records", "no record stays")
	says(t, "", "topic alter orders --set retention.bytes=0", "can lose about 5 records", "no record stays")
	says(t, "", "topic alter orders --set cleanup.policy=compact", "that puts 5 records (about ")
	says(t, "", "config alter brokers --set log.retention.ms=1d", "orders can lose 3 records", oldest(5))
	says(t, "topics: [{name: orders, configs: {retention.ms: 1d}}]", "apply -f -", "orders can lose 3 records", oldest(5))
	says(t, "cluster: {configs: {log.retention.ms: 1d}}", "apply -f -", "orders can lose 3 records", oldest(5))
}

// Markers and aborted records have offsets too.
func TestADeletionCountsRecordsAndNamesTheirGroups(t *testing.T) {
	beside(t)
	single(t)
	must(t, "", "topic", "create", "orders", "-p", "1")
	producer, err := kgo.NewClient(kgo.SeedBrokers(brokersOf(t)), kgo.TransactionalID("shop"))
	noErrors(t, err)
	defer producer.Close()
	for _, end := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort, kgo.TryCommit} {
		noErrors(t, producer.BeginTransaction())
		noErrors(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte("v")}).FirstErr())
		noErrors(t, producer.EndTransaction(t.Context(), end))
	}
	must(t, "", "consume", "orders", "--group", "billing", "--from", "start", "-n", "2")

	says(t, "", "topic delete orders", "orders has 2 records", "is read by 1 group: billing")
	says(t, "", "topic trim orders --before end", "orders loses 2 records")
}

func TestTheTopicsOfAFileObeyItsNewPolicy(t *testing.T) {
	beside(t)
	single(t)
	const policy = "policies: [{prefix: pay., max_bytes: 500GiB, bounds: {retention.ms: {max: 30d}}, defaults: {retention.bytes: 1GiB}}]\n"

	forever := policy + "topics: [{name: pay.old, configs: {retention.ms: -1}}]"
	applied(t, forever, "--execute", 1, "nothing was changed")
	applied(t, forever, "", 1, "--policies-last")

	file := policy + "topics: [{name: pay.orders, partitions: 3}]"
	applied(t, file, "--execute", 0, "+ topic pay.orders: partitions 3, retention.bytes 1GiB")
	applied(t, file, "--check --prune", 0, "matches")
	if out := must(t, "", "policy", "describe", "pay."); strings.Contains(out, "pay.orders") {
		t.Errorf("the topic breaks the policy:\n%s", out)
	}

	applied(t, strings.ReplaceAll(forever, "pay.", "old."), "--execute --policies-last", 0, "may break it")
}
