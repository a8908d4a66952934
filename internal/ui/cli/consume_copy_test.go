package cli

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
	"github.com/chronik-go/chronik/internal/ui/session"
)

// A partition that ends with a transaction's marker has no record before its end. New records of
// other partitions must not keep the command from finding that end.
func TestConsumeEndsWhileAnotherPartitionIsWritten(t *testing.T) {
	single(t)
	must(t, "", "topic", "create", "t", "-p", "2")
	client := func(opts ...kgo.Opt) *kgo.Client {
		cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(os.Getenv(session.BrokersVariable)),
			kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.DefaultProduceTopic("t"))...)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(cl.Close)
		return cl
	}
	txn, busy := client(kgo.TransactionalID("x")), client()
	err := txn.BeginTransaction()
	if err == nil {
		err = txn.ProduceSync(t.Context(), &kgo.Record{Partition: 1, Value: []byte("last")}).FirstErr()
	}
	if err == nil {
		err = txn.EndTransaction(t.Context(), kgo.TryCommit)
	}
	if err != nil {
		t.Fatal(err)
	}
	poll.NoError(t, bound, func() error {
		if _, ends := logEnds(t, "t"); ends[1] != 2 {
			return fmt.Errorf("no marker: the log ends at %d", ends[1])
		}
		return nil
	})
	ctx, cancel := context.WithTimeout(t.Context(), bound)
	var writing sync.WaitGroup
	defer writing.Wait()
	defer cancel()
	writing.Go(func() {
		for ctx.Err() == nil {
			busy.ProduceSync(ctx, &kgo.Record{Value: []byte("more")})
		}
	})
	out := must(t, "", "consume", "t", "--until-end", "--isolation", "committed")
	if ctx.Err() != nil || !strings.Contains(out, "last\n") {
		t.Errorf("the producer: %v; printed: %.100q", ctx.Err(), out)
	}
}

// The client asks for damaged records again and again without an error.
func TestConsumeGivesUpBeforeAnEndThatItCannotReach(t *testing.T) {
	long.TestOrRace(t)
	dir := filepath.Join(t.TempDir(), "data")
	n := openLeft(t, dir)
	must(t, "", "topic", "create", "t", "-p", "1")
	must(t, strings.Repeat("x", 1000), "produce", "t")
	closeLeft(t, n)
	files, _ := filepath.Glob(filepath.Join(dir, "topics", "t", "*", "*", "*.log"))
	if len(files) != 1 {
		t.Fatalf("segments: %v", files)
	}
	flip(t, files[0], 500)
	defer closeLeft(t, openLeft(t, dir))
	poll.NoError(t, bound, func() error { // on a busy machine, the short timeout can end an earlier step
		code, _, errs := chronik(t, "", "consume", "t", "--until-end", "--timeout", "1s")
		if code != 1 || !strings.Contains(errs, "t-0 at offset 0: KAFKA_STORAGE_ERROR") {
			return fmt.Errorf("code %d, %s", code, errs)
		}
		return nil
	})
}

type fullDisk struct{}

func (fullDisk) Write([]byte) (int, error) { return 0, syscall.ENOSPC }

func TestLostOutputIsAnError(t *testing.T) {
	single(t)
	must(t, "", "topic", "create", "t", "-p", "1")
	args := []string{"topic", "describe", "t", "--timeout", bound.String()}
	if code := Execute(args, strings.NewReader(""), fullDisk{}, io.Discard); code != 1 {
		t.Errorf("code %d", code)
	}
}

// The client refuses a record without a topic, or one larger than its buffer, in another goroutine.
// Its Flush does not wait for that.
func TestProduceFailsIfTheClientRefusesTheLastRecord(t *testing.T) {
	beside(t)
	single(t)
	for range 10 {
		code, _, errs := chronik(t, `{"value":"x"}`, "produce", "", "--input", "json")
		if code != 1 || !strings.Contains(errs, "record 1 was not acknowledged") {
			t.Fatalf("code %d, %s", code, errs)
		}
	}
}

// resetInput is a connection that was reset: it reports that once, and then the end of the input.
type resetInput struct{ reported bool }

func (r *resetInput) Read([]byte) (int, error) {
	if r.reported {
		return 0, io.EOF
	}
	r.reported = true
	return 0, syscall.ECONNRESET
}

// Looking ahead for a byte-order mark or a table's form must not use up an error of the input.
func TestProduceFailsIfItsInputBreaks(t *testing.T) {
	single(t)
	must(t, "", "topic", "create", "t", "-p", "1")
	for _, c := range []struct{ input, text string }{{"lines", ""}, {"json", ""}, {"csv", "id,sum\n1,100\n2,1"}} {
		var errs strings.Builder
		args := []string{"produce", "t", "--input", c.input, "--timeout", bound.String()}
		code := Execute(args, io.MultiReader(strings.NewReader(c.text), &resetInput{}), io.Discard, &errs)
		if code != 1 || !strings.Contains(errs.String(), syscall.ECONNRESET.Error()) {
			t.Errorf("%s: code %d, %s", c.input, code, &errs)
		}
	}
	if out := must(t, "", "consume", "t", "--until-end"); out != `{"id":"1","sum":"100"}`+"\n" {
		t.Errorf("written: %q", out)
	}
}

// lateOutput calls first before it takes the first bytes.
type lateOutput struct{ first func() }

func (o lateOutput) Write(p []byte) (int, error) {
	o.first()
	return len(p), nil
}

// The probe for an aborted record's gap reads further than the client. The records that it has seen there
// can still be deleted before the client fetches them.
func TestConsumeReportsDeletedRecordsThatAProbeHasSeen(t *testing.T) {
	single(t)
	must(t, "", "topic", "create", "t", "-p", "1")
	large := strings.Repeat("x", 600_000) // two don't fit into a fetch
	must(t, large, "produce", "t", "-z", "none")
	if err := begin(t, "writer", "a").EndTransaction(t.Context(), kgo.TryAbort); err != nil {
		t.Fatal(err)
	}
	poll.Until(t, bound, "the marker is written", func() bool {
		_, ends := logEnds(t, "t")
		return ends[0] == 3
	})
	// More than a poll takes, so that the client doesn't fetch ahead. A fetch may end before the
	// last small batches, so there are far more.
	small := strings.Repeat("x\n", 30_000)
	for _, input := range []string{small, large, "last"} {
		must(t, input, "produce", "t", "-z", "none")
	}
	out := lateOutput{sync.OnceFunc(func() { must(t, "", "topic", "trim", "t", "--before", "-1", "--execute") })}
	var errs strings.Builder
	code := Execute([]string{"consume", "t", "--until-end", "-f", ".", "--timeout", bound.String()}, strings.NewReader(""), out, &errs)
	if want := "t-0: offsets before 30004 were deleted meanwhile"; code != 1 || !strings.Contains(errs.String(), want) {
		t.Errorf("code %d, %q; want %q", code, &errs, want)
	}
}

// A new topic's gaps say nothing about the records of the deleted topic with its name.
func TestConsumeFailsIfItsTopicIsRecreated(t *testing.T) {
	long.TestOrRace(t)
	single(t)
	must(t, "", "topic", "create", "t", "-p", "1")
	must(t, strings.Repeat(strings.Repeat("x", 900_000)+"\n", 8), "produce", "t") // one for each fetch
	out := lateOutput{sync.OnceFunc(func() {
		must(t, "", "topic", "delete", "t", "--execute")
		must(t, "", "topic", "create", "t", "-p", "1")
		must(t, strings.Repeat("new\n", 9), "produce", "t")
		must(t, "", "topic", "trim", "t", "--before", "8", "--execute")
	})}
	var errs strings.Builder
	code := Execute([]string{"consume", "t", "--until-end", "--timeout", bound.String()}, strings.NewReader(""), out, &errs)
	if code != 1 || !strings.Contains(errs.String(), "UNKNOWN_TOPIC_ID") {
		t.Errorf("code %d, %q", code, &errs)
	}
}
