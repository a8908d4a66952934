package cli

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

func TestEveryRestoreWarnsBeforeASizeLimitDeletesItsRecords(t *testing.T) {
	long.Test(t)
	bucket := "file://" + t.TempDir()
	single(t, func(c *config.Node) {
		c.Remote.URL = bucket
		c.Kafka["log.retention.ms"] = "-1"
		c.Kafka[config.RemoteTaskInterval] = "1000"
	})
	for topic, setting := range map[string]string{
		"plain": "cleanup.policy=delete", "tiered": "remote.storage.enable=true", "table": "cleanup.policy=compact",
	} {
		must(t, "", "topic", "create", topic, "-p", "2", "-c", setting)
		must(t, "a:1\nb:2\nc:3\n", "produce", topic, "-K", ":", "--time", time.Now().AddDate(0, 0, -30).Format(time.RFC3339))
	}
	must(t, "", "topic", "create", "mixed", "-p", "1", "-c", "retention.ms=-1")
	must(t, "old\n", "produce", "mixed", "--time", "2020-01-01T00:00:00Z")
	must(t, "new\n", "produce", "mixed")
	must(t, "", "backup", "create", "b", "--wait")
	const expires = "retention will delete about 3 of the 3 restored records of "

	// The new cluster has a size limit that the original lacks.
	const limit = "--kafka-config=log.retention.bytes=0"
	fresh := strings.Fields("--kafka-addr=127.0.0.1:0 --admin-addr= --data-dir=" + t.TempDir())
	takeOver := slices.Concat(fresh, []string{"--remote-url=" + bucket, "--take-over"})
	rehearsal := slices.Concat(fresh, []string{"--remote-url=file://" + t.TempDir(), "--restore-from=" + bucket})
	checks := func(want int, args []string, more ...string) {
		t.Helper()
		poll.NoError(t, bound, func() error { // The newest state is saved at intervals.
			code, _, errs := check(slices.Concat(args, more)...)
			if code != 0 || strings.Count(errs, expires) != want || strings.Contains(errs, "could not check") {
				return fmt.Errorf("%v: code %d, want %d topics:\n%s", more, code, want, errs)
			}
			return nil
		})
	}
	checks(2, takeOver, "--restore=b", limit)
	checks(2, takeOver, "--restore", limit)
	checks(2, rehearsal, "--restore=b", limit)
	checks(0, takeOver, "--restore=b")

	log, err := os.Create(t.TempDir() + "/log")
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	if err := starts(t, append(rehearsal, "--restore=b", limit), slog.New(slog.NewTextHandler(log, nil))); err != nil {
		t.Fatal(err)
	}
	text, _ := os.ReadFile(log.Name())
	before, _, restored := strings.Cut(string(text), "the metadata are restored")
	if !restored || strings.Count(before, "expired=3 restored=3") != 2 {
		t.Errorf("the log lacks the warnings:\n%s", text)
	}

	answers(t, "topic restore plain --from b --as x --execute=false", 1, "would keep")
	answers(t, "topic restore plain --from b --as x -c retention.bytes=0 --execute=false", 1, expires+"x")
	answers(t, "topic restore mixed --from b --as x --execute=false -c retention.bytes=100B", 1, "about 1 of the 2")
	answers(t, "topic restore plain --from none --as x --execute=false", 1, "no complete backup")
	answers(t, "topic restore tiered --from newest --as x -c retention.bytes=0 --execute=false", 1, expires+"x")
	must(t, "", "topic", "delete", "plain", "tiered", "--execute")
	must(t, "", "config", "alter", "brokers", "--set", "log.retention.bytes=0", "--execute")
	for _, c := range []struct {
		args  string
		code  int
		warns bool
	}{
		{"plain --from b", 1, true},
		{"tiered", 1, true},
		{"tiered --execute", 0, true},
		{"plain --from b --as kept -c retention.bytes=-1", 0, false},
		{"table --from b --as x", 0, false},
	} {
		code, _, errs := chronik(t, "", strings.Fields("topic restore "+c.args)...)
		if code != c.code || strings.Contains(errs, expires) != c.warns {
			t.Errorf("%s: code %d\n%s", c.args, code, errs)
		}
	}
	answers(t, "topic restore plain --from b --execute", 0, "keeps them plain created")
}

// A script's --password-file <(command) is a pipe, which can be read only once.
func TestARestoreTakesItsPasswordFromAPipe(t *testing.T) {
	long.Test(t)
	openUnlessCovered(t, func(c *config.Node) {
		c.Remote.URL = "file://" + t.TempDir()
		c.Kafka[config.RemoteTaskInterval] = "1000"
	})
	must(t, "", "topic", "create", "t", "-p", "1")
	must(t, "a\n", "produce", "t")
	must(t, "", "backup", "create", "b", "--wait")
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	fmt.Fprintln(w, "open sesame")
	w.Close()
	answers(t, fmt.Sprintf("topic restore t --from b --as x --password-file /dev/fd/%d", r.Fd()), 0, "x created")
}

func TestAnInterruptedPreviewRestoresNothing(t *testing.T) {
	var requests atomic.Int32
	singleBehindFilter(t, kmsg.IncrementalAlterConfigs, func([]byte) bool { return requests.Add(1) > 1 })
	p := run(t, bins.chronik, "topic", "restore", "t", "--from", "b", "--timeout", bound.String())
	poll.NoError(t, bound, func() error {
		if requests.Load() == 0 {
			return errors.New("the preview has not begun")
		}
		return nil
	})
	if err := p.cmd.Process.Signal(os.Interrupt); err != nil {
		t.Fatal(err)
	}
	if code, _, _ := p.code(); code == 0 || requests.Load() != 1 {
		t.Errorf("code %d after %d requests, want a failure after the preview alone", code, requests.Load())
	}
}
