package cli

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// begin writes a record in a transaction, and leaves it open.
func begin(t *testing.T, id, value string) *kgo.Client {
	t.Helper()
	c, err := kgo.NewClient(kgo.SeedBrokers(brokersOf(t)), kgo.TransactionalID(id), kgo.DefaultProduceTopic("t"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	if err := c.BeginTransaction(); err != nil {
		t.Fatal(err)
	}
	if err := c.ProduceSync(t.Context(), kgo.StringRecord(value)).FirstErr(); err != nil {
		t.Fatal(err)
	}
	return c
}

func TestTransactionsFromTheCommandLine(t *testing.T) {
	beside(t)
	single(t)
	must(t, "", "topic", "create", "t")
	if err := begin(t, "first", "committed").EndTransaction(t.Context(), kgo.TryCommit); err != nil {
		t.Fatal(err)
	}
	begin(t, "second", "open")
	if out := must(t, "", "consume", "t", "--until-end"); out != "committed\n" {
		t.Errorf("read %q", out)
	}
	if out := must(t, "", "consume", "t", "--until-end", "--isolation", "all"); out != "committed\nopen\n" {
		t.Errorf("read %q", out)
	}
	if out := must(t, "", "txn", "list", "--state", "Ongoing"); !strings.Contains(out, "second") || strings.Contains(out, "first") {
		t.Errorf("the ongoing transactions are\n%s", out)
	}
	if out := must(t, "", "txn", "describe", "second"); !strings.Contains(out, "Ongoing") || !strings.Contains(out, "t-0") {
		t.Errorf("described as\n%s", out)
	}
	if out := must(t, "", "txn", "find-hanging", "--longer-than", "0s"); strings.Contains(out, "t ") {
		t.Errorf("a transaction hangs that its coordinator knows\n%s", out)
	}
	for _, args := range []string{"txn abort second", "txn abort --topic t --partition 0 --start-offset 2"} {
		code, _, errs := chronik(t, "", strings.Fields(args)...)
		if code != 1 || !strings.Contains(errs, "--execute") || !strings.Contains(must(t, "", "txn", "list"), "Ongoing") {
			t.Errorf("%s: code %d, %s", args, code, errs)
		}
	}
	must(t, "", "txn", "abort", "second", "--execute")
	begin(t, "third", "aborted by hand")
	// The log has a record and a marker of each of the first two.
	must(t, "", "txn", "abort", "--topic", "t", "--partition", "0", "--start-offset", "4", "--execute")
	if err := begin(t, "last", "also committed").EndTransaction(t.Context(), kgo.TryCommit); err != nil {
		t.Fatal(err)
	}
	if out := must(t, "", "consume", "t", "--until-end"); out != "committed\nalso committed\n" {
		t.Errorf("read %q", out)
	}
	for want, args := range map[string][]string{
		"TRANSACTIONAL_ID_NOT_FOUND":            {"txn", "abort", "nobody"},
		"no open transaction begins at":         {"txn", "abort", "--topic", "t", "--partition", "0", "--start-offset", "0"},
		"name a transactional id, or --topic":   {"txn", "abort"},
		"there is no state Sleeping":            {"txn", "list", "--state", "Sleeping"},
		"--isolation is all or committed, not ": {"consume", "t", "--isolation", "some"},
	} {
		if code, _, errs := chronik(t, "", args...); code == 0 || !strings.Contains(errs, want) {
			t.Errorf("%s: code %d, %s", args, code, errs)
		}
	}
}

// A group that has read everything has no lag, but it never skips a record that was not printed.
func TestConsumeCommitsTheMarkersBehindItsRecords(t *testing.T) {
	single(t)
	must(t, "", "topic", "create", "t", "-p", "1")
	var admin *kadm.Client
	for i, value := range []string{"first", "aborted", "last"} {
		c := begin(t, value, value)
		if err := c.EndTransaction(t.Context(), value != "aborted"); err != nil {
			t.Fatal(err)
		}
		admin = kadm.NewClient(c)
		poll.NoError(t, bound, func() error {
			if _, ends := logEnds(t, "t"); ends[0] != int64(2*i+2) {
				return fmt.Errorf("no marker: the log ends at %d", ends[0])
			}
			return nil
		})
	}
	for _, c := range []struct {
		isolation, count, out string
		committed             int64
	}{
		{"all", "1", "first\n", 2}, {"all", "2", "aborted\nlast\n", 6},
		{"committed", "1", "first\n", 4}, {"committed", "1", "last\n", 6},
	} {
		out := must(t, "", "consume", "t", "--group", c.isolation, "--isolation", c.isolation, "--count", c.count)
		offsets, err := admin.FetchOffsets(t.Context(), c.isolation)
		if at := offsets["t"][0].At; err != nil || out != c.out || at != c.committed {
			t.Errorf("%+v: printed %q, committed %d, %v", c, out, at, err)
		}
	}
}
