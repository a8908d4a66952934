package cli

import (
	"testing"

	"github.com/chronik-go/chronik/internal/config"
)

func TestPositionsCountRecordsAcrossTheGapOfARestore(t *testing.T) {
	beside(t)
	single(t, func(c *config.Node) {
		c.Remote.URL = "file://" + t.TempDir()
		c.Kafka[config.RemoteTaskInterval] = "100"
	})
	must(t, "", "topic", "create", "t", "-p", "1")
	must(t, "a\nb\nc\nd\n", "produce", "t")
	must(t, "", "backup", "create", "b", "--wait")
	must(t, "", "topic", "delete", "t", "--execute")
	must(t, "", "topic", "restore", "t", "--from", "b", "--wait")
	must(t, "e\nf\n", "produce", "t")
	exports := func(want string, flags ...string) {
		t.Helper()
		if got := must(t, "", append([]string{"consume", "t", "-e"}, flags...)...); got != want {
			t.Errorf("%v: got %q, want %q", flags, got, want)
		}
	}

	for from, want := range map[string]string{
		"-0": "", "-2": "e\nf\n", "-3": "d\ne\nf\n", "-7": "a\nb\nc\nd\ne\nf\n", "+5": "f\n", "+6": "",
		"9": "e\nf\n", // A reader may have stored an offset that the restore has lost.
	} {
		exports(want, "--from="+from)
	}
	answers(t, "consume t -e --from 20200101", 1, "For that day write 2020-01-01")

	must(t, "", "group", "seek", "g", "-t", "t", "--to", "end", "--execute")
	must(t, "", "group", "seek", "g", "--by", "-4", "--execute")
	answers(t, "group seek g --by 7", 1, "beyond the end")
	answers(t, "group seek g --to 5000 --execute", 1, "lies in a gap")
	answers(t, "consume t -g g --count 1", 0, "c")

	answers(t, "topic trim t --before 20200101 --execute", 1, "For that day write 2020-01-01")
	answers(t, "topic trim t --before 5000 --execute", 1, "lies in a gap")
	answers(t, "topic trim t --before +7 --execute", 1, "lies beyond the records")
	must(t, "", "topic", "trim", "t", "--before", "-5", "--execute")
	exports("b\nc\nd\ne\nf\n")
	must(t, "", "topic", "trim", "t", "--before", "4", "--execute")
	exports("e\nf\n")
}
