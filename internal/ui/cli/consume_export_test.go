package cli

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// The client goes on behind deleted records without an error, in the middle or at the end.
func TestAnExportFailsIfRecordsAreDeletedBeforeItReadsThem(t *testing.T) {
	single(t)
	for topic, before := range map[string]string{"middle": "7", "end": "8"} {
		must(t, "", "topic", "create", topic, "-p", "1")
		must(t, strings.Repeat(strings.Repeat("x", 900_000)+"\n", 8), "produce", topic) // Each fetch returns one.
		trim := sync.OnceFunc(func() { must(t, "", "topic", "trim", topic, "--before", before, "--execute") })

		var errs strings.Builder
		args := []string{"consume", topic, "-e", "--timeout", bound.String()}
		code := Execute(args, strings.NewReader(""), lateOutput{trim}, &errs)
		if code != 1 || !strings.Contains(errs.String(), "offsets before "+before+" were deleted") {
			t.Errorf("%s: code %d, %q", topic, code, &errs)
		}
	}
}

func TestAnExportAcceptsEarlierDeletionsAndLeavesOutAbortedRecords(t *testing.T) {
	single(t)
	must(t, "", "topic", "create", "t", "-p", "1")
	must(t, "gone\nkept\n", "produce", "t")
	must(t, "", "topic", "trim", "t", "--before", "1", "--execute")
	for _, value := range []string{"a", "aborted", "b"} {
		noErrors(t, begin(t, "writer", value).EndTransaction(t.Context(), value != "aborted"))
	}

	answers(t, "consume t -e", 0, "kept a b")
	answers(t, "consume t --count 3", 0, "kept a b")
	answers(t, "consume t -e --isolation all", 0, "kept a aborted b")
}

func TestAnExportFailsIfItsFirstOffsetIsDeleted(t *testing.T) {
	single(t)
	must(t, "", "topic", "create", "t", "-p", "1")
	must(t, "exported\ngone\nkept\n", "produce", "t")
	must(t, "", "topic", "trim", "t", "--before", "2", "--execute")

	answers(t, "consume t -e --from 1", 1, "offsets before 2 were deleted")
	for _, from := range []string{"2", "-5", "start"} {
		answers(t, "consume t -e --from="+from, 0, "kept")
	}
}

func TestAnExportFailsOnlyIfAnOpenTransactionHidesCommittedRecords(t *testing.T) {
	long.TestOrRace(t)
	single(t)
	must(t, "", "topic", "create", "t", "-p", "1")
	exports := func(wantCode int, wantOut, wantErr string) {
		t.Helper()
		poll.NoError(t, bound, func() error { // On a busy machine, the short timeout can end an earlier step.
			code, out, errs := chronik(t, "", "consume", "t", "-e", "--timeout", "300ms")
			if code != wantCode || out != wantOut || !strings.Contains(errs, wantErr) {
				return fmt.Errorf("code %d, %q, %q", code, out, errs)
			}
			return nil
		})
	}
	const hidden = "t-0: an open transaction hides committed records from offset 1 on"

	must(t, "before\n", "produce", "t")
	open := begin(t, "slow", "open")
	noErrors(t, begin(t, "quick", "aborted").EndTransaction(t.Context(), kgo.TryAbort))
	exports(0, "before\n", "")

	noErrors(t, begin(t, "quick", "committed").EndTransaction(t.Context(), kgo.TryCommit))
	exports(1, "before\n", hidden)

	noErrors(t, open.EndTransaction(t.Context(), kgo.TryCommit))
	answers(t, "consume t -e", 0, "before open committed")

	begin(t, "slow", "open")
	must(t, "plain\n", "produce", "t")
	exports(1, "before\nopen\ncommitted\n", "hides committed records")
}

// keptOutput calls first before it takes the first bytes.
type keptOutput struct {
	strings.Builder
	first func()
}

func (o *keptOutput) Write(p []byte) (int, error) {
	o.first()
	return o.Builder.Write(p)
}

func TestAnExportHasTheKeysThatCompactionMovesBehindItsEnd(t *testing.T) {
	long.TestOrRace(t)
	single(t)
	must(t, "", "topic", "create", "t", "-p", "1", "-c", "cleanup.policy=compact", "-c", "segment.ms=1",
		"-c", "min.cleanable.dirty.ratio=0")
	const keys = "abcdefgh"
	fill := func(value string) {
		for _, key := range keys {
			must(t, value, "produce", "t", "--key", string(key))
		}
	}
	fill(strings.Repeat("x", 900_000)) // Each fetch returns one.

	out := &keptOutput{first: sync.OnceFunc(func() {
		fill("new")
		poll.Until(t, bound, "the old values are removed", func() bool {
			return must(t, "", "consume", "t", "--count", "1", "-f", "%o") == fmt.Sprint(len(keys))
		})
	})}
	var errs strings.Builder
	args := []string{"consume", "t", "-e", "-f", "%k", "--timeout", bound.String()}
	code := Execute(args, strings.NewReader(""), out, &errs)
	if code != 0 || !strings.HasSuffix(out.String(), keys) {
		t.Errorf("code %d, %q, %q", code, out.String(), &errs)
	}
}
