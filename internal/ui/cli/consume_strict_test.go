package cli

import (
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestAStrictExportFailsIfRecordsAreDeletedBeforeItReadsThem(t *testing.T) {
	single(t)
	for topic, before := range map[string]string{"middle": "7", "end": "8"} {
		must(t, "", "topic", "create", topic, "-p", "1")
		must(t, strings.Repeat(strings.Repeat("x", 900_000)+"\n", 8), "produce", topic) // Each fetch returns one.
		trim := sync.OnceFunc(func() { must(t, "", "topic", "trim", topic, "--before", before, "--execute") })

		var errs strings.Builder
		args := []string{"consume", topic, "-e", "--strict", "--timeout", bound.String()}
		code := Execute(args, strings.NewReader(""), lateOutput{trim}, &errs)
		if code != 1 || !strings.Contains(errs.String(), "offsets before "+before+" were deleted") {
			t.Errorf("%s: code %d, %q", topic, code, &errs)
		}
	}
}

func TestAStrictExportAcceptsEarlierDeletionsAndTransactionMarkers(t *testing.T) {
	single(t)
	must(t, "", "topic", "create", "t", "-p", "1")
	must(t, "gone\nkept\n", "produce", "t")
	must(t, "", "topic", "trim", "t", "--before", "1", "--execute")
	for _, value := range []string{"a", "b"} {
		noErrors(t, begin(t, "writer", value).EndTransaction(t.Context(), kgo.TryCommit))
	}

	answers(t, "consume t -e --strict", 0, "kept a b")
	answers(t, "consume t --strict", 1, "needs --until-end")
}

func TestAStrictExportFailsIfItsFirstOffsetIsDeleted(t *testing.T) {
	single(t)
	must(t, "", "topic", "create", "t", "-p", "1")
	must(t, "exported\ngone\nkept\n", "produce", "t")
	must(t, "", "topic", "trim", "t", "--before", "2", "--execute")

	answers(t, "consume t -e --strict --from 1", 1, "offsets before 2 were deleted")
	for _, flags := range []string{"--strict --from 2", "--strict --from=-5", "--from 1"} {
		answers(t, "consume t -e "+flags, 0, "kept")
	}
}
