package cli

import (
	"bytes"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/ui/kafkatools"
)

// withUnreadableBatch starts a node whose topic "old" has the batches a, b and c, of which b can't be parsed.
func withUnreadableBatch(t *testing.T) (addr string) {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "data")
	n := openLeft(t, dir)
	must(t, "", "topic", "create", "old", "-p", "1")
	for _, value := range []string{"a", "b", "c"} {
		must(t, value, "produce", "old")
	}
	closeLeft(t, n)
	changeSecondBatch(t, filepath.Join(dir, "topics", "old"), 0, 0x7e)

	n = openLeft(t, dir)
	t.Cleanup(func() { closeLeft(t, n) })
	return n.KafkaAddr()
}

func TestKafkasConsumerFailsAtAnUnreadableBatch(t *testing.T) {
	addr := withUnreadableBatch(t)
	args := []string{"--bootstrap-server", addr, "--topic", "old", "--from-beginning", "--timeout-ms", "5000"}

	var out, errs bytes.Buffer
	code := kafkatools.Main("kafka-console-consumer", args, strings.NewReader(""), &out, &errs)

	if code != 1 || out.String() != "a\n" {
		t.Errorf("code %d, printed %q, %d lines of errors: %.400s", code, &out, strings.Count(errs.String(), "\n"), &errs)
	}
}

// The client reports the batch before it has decoded the other partitions of the same response.
func TestAShareConsumerPrintsTheJobsBesideAnUnreadableBatch(t *testing.T) {
	withUnreadableBatch(t)
	must(t, "", "topic", "create", "other", "-p", "1")
	must(t, "d\n", "produce", "other")
	must(t, "", "config", "alter", "group:g", "--set", "share.auto.offset.reset=earliest")

	code, out, errs := chronik(t, "", "consume", "old", "other", "--share", "g", "--ack", "accept", "-n", "3")

	if jobs := slices.Sorted(strings.FieldsSeq(out)); code != 0 || !slices.Equal(jobs, []string{"a", "c", "d"}) {
		t.Errorf("code %d, printed %q, %s", code, out, errs)
	}
}

func TestAGroupIsToldHowToSkipAnUnreadableBatch(t *testing.T) {
	withUnreadableBatch(t)

	_, _, errs := chronik(t, "", "consume", "old", "--group", "g")

	if !strings.Contains(errs, "group seek") {
		t.Errorf("--group refuses --partition and --from 2, but: %s", errs)
	}
}
