package cli

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
	"github.com/chronik-go/chronik/internal/ui/session"
)

// windows returns a text as Windows saves it: in UTF-16 with a byte-order mark.
func windows(text string) string {
	out := []byte("\xff\xfe")
	for _, u := range utf16.Encode([]rune(text)) {
		out = binary.LittleEndian.AppendUint16(out, u)
	}
	return string(out)
}

// A topic that is copied through JSON has the same keys, values, headers, times and partitions.
func TestCopiesOfTopicsAreExact(t *testing.T) {
	long.TestOrRace(t)
	single(t)
	must(t, "", "topic", "create", "from", "to", "spread", "-p", "3", "-c", "retention.ms=-1")
	client, err := kgo.NewClient(kgo.SeedBrokers(os.Getenv(session.BrokersVariable)), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.DefaultProduceTopic("from"))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	for i, value := range [][]byte{[]byte("plain"), nil, {}, []byte("a\xffb"), []byte("two\r\nlines \x00"), []byte(strings.Repeat("\x01", 700_000))} {
		r := &kgo.Record{Partition: int32(i % 3), Key: []byte{0xfe, byte(i)}, Value: value,
			Headers: []kgo.RecordHeader{{Key: "h", Value: value[:min(len(value), 3)]}, {Key: "h"}}}
		if i == 0 {
			r.Key = nil
		}
		if i%2 == 0 {
			r.Timestamp = time.Now().AddDate(-i-1, 0, 0) // older than any timeout
		}
		if err := client.ProduceSync(t.Context(), r).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	const all = `%p %o %T %K:%k %h %S:%s|`
	printed := must(t, "", "consume", "from", "-e", "-o", "json")
	must(t, printed, "produce", "to", "--input", "json", "--keep-partitions")
	for p := range 3 {
		args := []string{"-e", "-f", all, "-p", fmt.Sprint(p)}
		want, got := must(t, "", append([]string{"consume", "from"}, args...)...), must(t, "", append([]string{"consume", "to"}, args...)...)
		if want == "" || got != want {
			t.Errorf("partition %d: %.200q, want %.200q", p, got, want)
		}
	}
	// Without --keep-partitions the key decides.
	must(t, printed, "produce", "spread", "-i", "JSON", "-z", "ZSTD", "-H", "copied=yes")
	if out := must(t, "", "consume", "spread", "-e", "-f", `%h\n`); strings.Count(out, ",copied=yes\n") != 6 {
		t.Errorf("headers:\n%q", out)
	}
	line, _, _ := strings.Cut(printed, "\n")
	if code, _, errs := chronik(t, line, "produce", "to"); code != 0 || !strings.Contains(errs, "--input json") {
		t.Errorf("JSON taken for lines: code %d, %s", code, errs)
	}
	must(t, "", "topic", "create", "narrow", "-p", "1", "-c", "retention.ms=-1")
	for input, says := range map[string]string{
		printed:                     "narrow has no partition",
		`{"key":"k"}`:               `record 1 is not as chronik consume -o json prints it: it has no value: write "value":null`,
		`{"vaule":"x"}`:             `unknown field "vaule"`,
		`{"value":{"a":1}}`:         "without --input json",
		`{"value":"x"}` + "\nplain": "record 2",
	} {
		if code, _, errs := chronik(t, input, "produce", "narrow", "--input", "json", "--keep-partitions"); code != 1 || !strings.Contains(errs, says) {
			t.Errorf("%.40s: code %d, %s does not say %q", input, code, errs, says)
		}
	}
}

func TestLinesBecomeRecordsByteForByte(t *testing.T) {
	beside(t)
	single(t)
	must(t, "", "topic", "create", "l", "-p", "1")
	last := "0"
	written := func(input string, args ...string) string {
		t.Helper()
		before := last
		must(t, input, append([]string{"produce", "l"}, args...)...)
		_, ends := logEnds(t, "l")
		last = fmt.Sprint(ends[0])
		return must(t, "", "consume", "l", "-e", "--from", before, "-Z", "-f", "%k:%s|")
	}
	file := filepath.Join(t.TempDir(), "windows.txt")
	if err := os.WriteFile(file, []byte(windows("ä\n€")), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		input string
		args  []string
		want  string
	}{
		{"a\r\nb\rc\n", nil, "NULL:a\r|NULL:b\rc|"},
		{"\ufeffa", nil, "NULL:a|"},
		{"\ufeffa", []string{"--raw"}, "NULL:\ufeffa|"},
		{"", []string{"-f", file}, "NULL:ä|NULL:€|"},
		{"k\tv\n", []string{"-K", `\t`}, "k:v|"},
		{"k\t\n", []string{"-K", `\t`}, "k:|"},
		{"k\t\n", []string{"-K", `\t`, "--null"}, "k:NULL|"},
	} {
		if got := written(c.input, c.args...); got != c.want {
			t.Errorf("%q %q: %q, want %q", c.input, c.args, got, c.want)
		}
	}
}

func TestCompactedTopicsNeedKeys(t *testing.T) {
	beside(t)
	single(t)
	must(t, "", "topic", "create", "c", "-p", "1", "-c", "cleanup.policy=compact")
	for input, args := range map[string][]string{"v\n": nil, `{"key":null,"value":"v"}`: {"--input", "json"}} {
		code, _, errs := chronik(t, input, append([]string{"produce", "c"}, args...)...)
		if code != 1 || !strings.Contains(errs, "record 1 has no key, and c is compacted") ||
			!strings.Contains(errs, "--key-separator") || strings.Contains(errs, "INVALID_RECORD") {
			t.Errorf("code %d, %s", code, errs)
		}
	}
	must(t, "v\n", "produce", "c", "-k", "k")
}

// Passwords, plans and the first users' file may come from a Windows editor.
func TestFilesFromWindows(t *testing.T) {
	dir := t.TempDir()
	file := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	users := file("users", windows("admin:öffne dich\r\n"))
	single(t, func(cfg *config.Node) { cfg.KafkaAddr, cfg.BootstrapUserFile = "sasl_plaintext://127.0.0.1:0", users })
	t.Setenv(session.UserVariable, "admin")
	for name, text := range map[string]string{"marked": "\ufefföffne dich\r\n", "UTF-16": windows("öffne dich\r\n")} {
		t.Setenv(session.PasswordVariable, file("password", text))
		if code, _, errs := chronik(t, "", "topic", "list"); code != 0 {
			t.Errorf("%s: %s", name, errs)
		}
	}
	must(t, "", "topic", "create", "t", "-p", "1")
	plan := `{"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[1]}]}`
	must(t, "", "reassign", "start", "--wait", "--plan", file("plan", windows(plan)))
	must(t, "\ufeff"+plan, "reassign", "start", "--wait", "--plan", "-")
	for _, args := range [][]string{{"topic", "list", "--password-file"}, {"reassign", "start", "--plan"}} {
		half := file("half", strings.TrimPrefix(windows("secret"), "\xff\xfe"))
		if code, _, errs := chronik(t, "", append(args, half)...); code != 1 || !strings.Contains(errs, "save it as UTF-8") || !strings.Contains(errs, half) {
			t.Errorf("%s: code %d, %s", args, code, errs)
		}
	}
}

// An import that stops says how to go on. The second attempt writes only the remaining records.
func TestATableIsImportedInTwoAttempts(t *testing.T) {
	beside(t)
	single(t)
	must(t, "", "topic", "create", "orders", "-p", "3", "-c", "retention.ms=-1")
	table := "id;when;item\n"
	for i := range 100 {
		table += fmt.Sprintf("%03d;2026-01-31;pen\n", i)
	}
	args := []string{"produce", "orders", "--input", "csv", "--key-column", "id", "--time-column", "when"}
	code, _, errs := chronik(t, strings.Replace(table, "070;2026-01-31", "070;soon", 1), args...)
	if code != 1 || !strings.Contains(errs, `line 72: column "when": "soon" is not a time`) || !strings.Contains(errs, "--skip 70 resumes after them") {
		t.Fatalf("code %d, %s", code, errs)
	}
	must(t, table, append(args, "--skip", "70")...)
	got := must(t, "", "consume", "orders", "-e", "-f", `%k %s\n`)
	for i := range 100 {
		if want := fmt.Sprintf(`%03d {"id":"%03d","when":"2026-01-31","item":"pen"}`, i, i); strings.Count(got, want+"\n") != 1 {
			t.Errorf("%s is there %d times", want, strings.Count(got, want+"\n"))
		}
	}
}

// A second attempt that stops among the skipped records must not advise to write them again.
func TestAnImportThatStopsWhileSkippingKeepsItsPlace(t *testing.T) {
	beside(t)
	single(t)
	must(t, "", "topic", "create", "again", "-p", "1")
	code, _, errs := chronik(t, "a=1\nb=2\nc\n", "produce", "again", "-K", "=", "--skip", "70")
	if code != 1 || !strings.Contains(errs, "--skip 70 resumes") {
		t.Errorf("code %d, %s", code, errs)
	}
}

// The cluster may refuse a record after the whole input has been read.
func TestAnImportWhoseLastRecordIsRefusedSaysHowFarItCame(t *testing.T) {
	beside(t)
	single(t)
	must(t, "", "topic", "create", "small", "-p", "1", "-c", "max.message.bytes=2000")
	code, _, errs := chronik(t, "text\na\nb\n"+strings.Repeat("c", 3000)+"\n", "produce", "small", "--input", "csv")
	if code != 1 || !strings.Contains(errs, "record 3 was not acknowledged") || !strings.Contains(errs, "max.message.bytes") ||
		!strings.Contains(errs, "--skip 2 resumes") {
		t.Errorf("code %d, %s", code, errs)
	}
}

// The cluster refuses a batch above the limit, even if each of its records fits.
func TestProduceFitsItsBatchesToASmallLimit(t *testing.T) {
	beside(t)
	single(t)
	lines := strings.Repeat("0123456789\n", 500)
	for _, limit := range []string{"1000", "200"} {
		topic := "limit" + limit
		must(t, "", "topic", "create", topic, "-p", "1", "-c", "max.message.bytes="+limit)
		must(t, lines, "produce", topic)
		if out := must(t, "", "consume", topic, "-e"); out != lines {
			t.Errorf("%s has %d records, want 500", topic, strings.Count(out, "\n"))
		}
	}
}

func TestProduceLetsTheClusterJudgeARecordNearASmallLimit(t *testing.T) {
	beside(t)
	single(t)
	must(t, "", "topic", "create", "small", "-p", "1", "-c", "max.message.bytes=200")
	exact, compressible := strings.Repeat("x", 130)+"\n", strings.Repeat("y", 800)+"\n"
	must(t, exact, "produce", "small")
	must(t, compressible, "produce", "small", "-z", "gzip")
	if out := must(t, "", "consume", "small", "-e"); out != exact+compressible {
		t.Errorf("the topic has %q", out)
	}
}

// A node with little memory takes smaller requests than Kafka's 100 MiB.
func TestProduceFitsItsRequestsToANodeWithTheLeastMemory(t *testing.T) {
	long.Test(t)
	single(t, func(n *config.Node) { n.Limits.MaxFrameBytes = config.LeastFrameBytes })
	must(t, "", "topic", "create", "wide", "-p", "64")
	var lines strings.Builder
	for i := range 1000 {
		fmt.Fprintf(&lines, "%d %s\n", i, strings.Repeat("x", 50_000))
	}
	must(t, lines.String(), "produce", "wide", "-K", " ")
}

// Ctrl-C ends a command that waits for input.
func TestProduceStopsWhileItWaitsForInput(t *testing.T) {
	single(t)
	must(t, "", "topic", "create", "p", "-p", "1")
	var errs bytes.Buffer
	cmd := exec.Command(bins.chronik, "produce", "p")
	cmd.Stderr = &errs
	in, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	if _, err := in.Write([]byte("one\n")); err != nil {
		t.Fatal(err)
	}
	poll.NoError(t, bound, func() error {
		if _, ends := logEnds(t, "p"); ends[0] != 1 {
			return fmt.Errorf("%d records", ends[0])
		}
		return nil
	})
	if err := cmd.Process.Signal(os.Interrupt); err != nil {
		t.Fatal(err)
	}
	if err := cmd.Wait(); err == nil || !strings.Contains(errs.String(), "stopped before the end of the input") {
		t.Errorf("%v: %s", err, &errs)
	}
}

// A script takes exit code 0 for a complete copy, so a signal before the requested end is an error.
// Without --count and --until-end, a signal is the usual end.
func TestInterruptedConsumeFails(t *testing.T) {
	single(t)
	const records = 50_000 // more than a pipe and one poll hold
	must(t, "", "topic", "create", "p", "-p", "1")
	must(t, strings.Repeat("0123456789\n", records), "produce", "p")
	for _, flag := range []string{"--until-end", fmt.Sprint("--count=", records+1), "--from=start"} {
		var errs bytes.Buffer
		cmd := exec.CommandContext(t.Context(), bins.chronik, "consume", "p", flag, "--timeout", bound.String())
		cmd.Stderr = &errs
		out, err := cmd.StdoutPipe()
		if err == nil {
			err = cmd.Start()
		}
		if err == nil {
			_, err = io.ReadFull(out, make([]byte, 1))
		}
		if err == nil {
			err = cmd.Process.Signal(os.Interrupt)
		}
		if err != nil {
			t.Fatal(err)
		}
		rest, _ := io.ReadAll(out)
		printed := bytes.Count(rest, []byte("\n"))
		complete := flag == "--from=start" || flag == "--until-end" && printed == records
		if err := cmd.Wait(); !complete && (err == nil || !strings.Contains(errs.String(), "stopped after")) {
			t.Errorf("%s: %d records, %v: %s", flag, printed, err, &errs)
		} else if flag == "--from=start" && err != nil {
			t.Errorf("%s: %v: %s", flag, err, &errs)
		}
	}
}
