package cli

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/base/printable"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/freeport"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// oddName clears a screen in two ways, reverses text, and forges a line.
const oddName = "odd\x1b[2J\u009b2J\u202e\x7f\r\nforged"

// checkHarmless fails if an output lacks oddName, or has any of its control characters.
func checkHarmless(t *testing.T, what, text string) {
	t.Helper()
	controls := func(r rune) bool { return r != '\n' && printable.Invisible(r) }
	if !strings.Contains(text, "odd") || strings.ContainsFunc(text, controls) || !utf8.ValidString(text) ||
		strings.Contains(text, "\nforged") {
		t.Errorf("%s: %q", what, text)
	}
}

func TestNamesThatClientsChooseControlNoTerminal(t *testing.T) {
	beside(t)
	ports, err := freeport.Ports(1)
	if err != nil {
		t.Fatal(err)
	}
	admin := fmt.Sprint("127.0.0.1:", ports[0])
	auditLog := filepath.Join(t.TempDir(), "audit.log")
	single(t, func(c *config.Node) {
		c.AdminAddr = admin
		c.AuditLog = auditLog
		c.LogFormat = "json"
	})
	must(t, "", "topic", "create", "t")
	must(t, "x\n", "produce", "t")
	must(t, "", "group", "seek", oddName, "-t", "t", "--to", "start", "--execute")
	must(t, "", "config", "alter", "group:"+oddName, "--set", "consumer.session.timeout.ms=50s")

	member, err := kgo.NewClient(kgo.SeedBrokers(brokersOf(t)), kgo.ConsumeTopics("t"), kgo.ConsumerGroup(oddName),
		kgo.ClientID(oddName), kgo.TransactionalID(oddName), kgo.DisableAutoCommit())
	if err != nil {
		t.Fatal(err)
	}
	defer member.Close()
	if _, _, err := member.ProducerID(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := member.PollFetches(t.Context()).Err(); err != nil {
		t.Fatal(err)
	}

	for _, args := range [][]string{
		{"group", "list"}, {"group", "lag"}, {"group", "describe", oddName, "--rebalances"},
		{"txn", "list"}, {"txn", "describe", oddName}, {"client", "list"}, {"export"},
	} {
		for _, output := range []string{"table", "json"} {
			_, out, errs := chronik(t, "", slices.Concat(args, []string{"-o", output})...)
			checkHarmless(t, args[0]+" as "+output, out+errs)
		}
	}
	_, _, refusal := chronik(t, "", "group", "delete", "odd\x1b[2J\x9b", "--execute")
	checkHarmless(t, "an error", refusal)
	_, _, refusal = chronik(t, "", "group", "delete", "--match", "odd*", "--execute")
	checkHarmless(t, "an error about a group with members", refusal)

	logged, err := os.ReadFile(auditLog)
	if err != nil {
		t.Fatal(err)
	}
	checkHarmless(t, "the audit log", string(logged))
	checkHarmless(t, "the console", getJSON(t, "http://"+admin+"/groups"))
	var metrics string
	poll.Until(t, bound, "the group has a metric", func() bool {
		metrics = getJSON(t, "http://"+admin+"/metrics")
		return strings.Contains(metrics, "odd")
	})
	checkHarmless(t, "the metrics", metrics)

	var groups []struct{ Group string }
	listed := must(t, "", "group", "list", "-o", "json")
	if err := json.Unmarshal([]byte(listed), &groups); err != nil || len(groups) != 1 || groups[0].Group != oddName {
		t.Errorf("JSON has changed the name: %s (%v)", listed, err)
	}
	for _, output := range []string{"table", "json"} {
		must(t, must(t, "", "export", "-o", output), "apply", "-f", "-")
	}
}

func getJSON(t *testing.T, address string) string {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, address, nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Accept", "application/json")
	req.Close = true

	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(body)
}

func TestRecordsAndTheOutputOfJobsStayBytes(t *testing.T) {
	beside(t)
	single(t)
	const value = "\x1b[2J\x9b\u202e\xe2\n"
	must(t, value, "produce", "t")
	if out := must(t, "", "consume", "t", "--until-end"); out != value {
		t.Errorf("consumed %q", out)
	}

	must(t, "", "config", "alter", "group:g", "--set", "share.auto.offset.reset=earliest")
	_, out, errs := chronik(t, "", "consume", "t", "--share", "g", "--count", "1", "--exec", `cat; printf '\033[1m' >&2`)
	if out != value || !strings.Contains(errs, "\x1b[1m") {
		t.Errorf("the job printed %q and %q", out, errs)
	}
}
