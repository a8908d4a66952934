//go:build unix

package inspect_test

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node"
	"github.com/chronik-go/chronik/internal/ui/session"
)

// contentOf returns the content of every file below dir.
func contentOf(t *testing.T, dir string) map[string]string {
	t.Helper()
	out := map[string]string{}
	err := filepath.WalkDir(dir, func(p string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		b, err := os.ReadFile(p)
		out[p] = string(b)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func flip(t *testing.T, file string, at int64) {
	t.Helper()
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	b[at] ^= 0x10
	if err := os.WriteFile(file, b, 0o644); err != nil {
		t.Fatal(err)
	}
}

// openLeft starts a node with a data directory that the test examines later.
func openLeft(t *testing.T, dir string) *node.Node {
	t.Helper()
	n, err := tryOpen(t, dir)
	if err != nil {
		t.Fatal(err)
	}
	select {
	case <-n.Ready():
	case <-time.After(bound):
		t.Fatal("the node is not ready")
	}
	t.Setenv(session.BrokersVariable, n.KafkaAddr())
	return n
}

// tryOpen starts a node in dir, and does not wait until it is ready.
func tryOpen(t *testing.T, dir string) (*node.Node, error) {
	t.Helper()
	cfg := config.Default()
	cfg.KafkaAddr, cfg.AdminAddr, cfg.DataDir = "127.0.0.1:0", "", dir
	cfg.Limits.WALFileBytes, cfg.Limits.WALMaxBytes = 2*config.MaxBatchBytes, 4*config.MaxBatchBytes
	cfg.Kafka = map[string]string{"group.initial.rebalance.delay.ms": "0"}
	if err := cfg.Validate(); err != nil {
		t.Fatal(err)
	}
	return node.Open(node.Options{Config: cfg, Logger: slog.New(slog.DiscardHandler)})
}

func closeLeft(t *testing.T, n *node.Node) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), bound)
	defer cancel()
	if err := n.Close(ctx); err != nil {
		t.Fatal(err)
	}
}

// The log commands check and print the directory of a stopped server, report damage with file and
// byte, and change nothing.
func TestLogVerifyAndDump(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	n := openLeft(t, dir)
	must(t, "", "topic", "create", "orders", "--partitions", "1")
	for _, v := range []string{"first", "second", "third"} {
		must(t, v+"\n", "produce", "orders")
	}
	if code, _, errs := chronik(t, "", "log", "verify", dir); code != 0 && !strings.Contains(errs, "a server is running") {
		t.Errorf("with a running server: code %d, %s", code, errs)
	} else if !strings.Contains(errs, "a server is running on "+dir) {
		t.Errorf("no warning: %q", errs)
	}
	closeLeft(t, n)

	before := contentOf(t, dir)
	out := must(t, "", "log", "verify", dir)
	for _, want := range []string{"ok       write-ahead log", "(the cluster's metadata)", "ok       orders-0: 1 segments",
		"offsets 0 to 2", "no damage found"} {
		if !strings.Contains(out, want) {
			t.Errorf("verify does not say %q:\n%s", want, out)
		}
	}
	var file string
	for name := range before {
		if strings.HasSuffix(name, "00000000000000000000.log") && strings.Contains(name, "orders") {
			file = name
		}
	}
	if out := must(t, "", "log", "dump", filepath.Join(dir, "topics", "orders")); strings.Count(out, "\n") != 3 || !strings.Contains(out, `value "second"`) {
		t.Errorf("dump:\n%s", out)
	}
	var r struct {
		Offset int64
		Value  *string
	}
	if out := must(t, "", "log", "dump", file, "-o", "json", "--from", "1", "--max", "1"); json.Unmarshal([]byte(out),
		&r) != nil || r.Offset != 1 || r.Value == nil || *r.Value != "second" {
		t.Errorf("dump as JSON:\n%s", out)
	}
	if out := must(t, "", "log", "dump", file, "--batches"); strings.Count(out, "offsets ") != 3 {
		t.Errorf("batches:\n%s", out)
	}
	if out := must(t, "", "log", "dump", filepath.Join(dir, "wal")); !strings.Contains(out, "  entry  group ") || !strings.Contains(out, "vote") {
		t.Errorf("the write-ahead log:\n%s", out)
	}
	for name, was := range contentOf(t, dir) {
		if before[name] != was {
			t.Errorf("%s was changed", name)
		}
	}
	if _, _, errs := chronik(t, "", "log", "dump", dir); !strings.Contains(errs, "a whole data directory: name one partition") {
		t.Errorf("a data directory: %q", errs)
	}

	flip(t, file, 100)
	code, out, _ := chronik(t, "", "log", "verify", dir)
	if code == 0 || !strings.Contains(out, "DAMAGED  orders-0: "+file+" at byte ") {
		t.Errorf("after a flip in a segment: code %d\n%s", code, out)
	}
	flip(t, file, 100)
	wals, _ := filepath.Glob(filepath.Join(dir, "wal", "*.wal"))
	for _, w := range wals {
		if strings.Contains(before[w], "second") {
			flip(t, w, int64(strings.Index(before[w], "second")))
		}
	}
	if code, out, _ := chronik(t, "", "log", "dump", filepath.Join(dir, "wal")); code != 0 || !strings.Contains(out, "DAMAGED") {
		t.Errorf("after a flip in the write-ahead log: code %d\n%s", code, out)
	}
	if err := os.Truncate(file, 10); err != nil {
		t.Fatal(err)
	}
	if code, out, _ := chronik(t, "", "log", "verify", dir); code == 0 || !strings.Contains(out, "offsets 0 to 2") {
		t.Errorf("after a truncation: code %d\n%s", code, out)
	}
}

// A copy of a data directory that lacks a whole directory must not pass the check.
func TestLogVerifyFindsMissingDirectories(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	n := openLeft(t, dir)
	must(t, "", "topic", "create", "orders", "--partitions", "1")
	must(t, "", "topic", "create", "empty", "--partitions", "1")
	must(t, "first\n", "produce", "orders")
	closeLeft(t, n)
	if err := os.RemoveAll(filepath.Join(dir, "topics", "empty")); err != nil { // as after a power cut
		t.Fatal(err)
	}
	must(t, "", "log", "verify", dir)
	aside := filepath.Join(t.TempDir(), "aside")
	for _, name := range []string{"topics/orders", "topics", "wal"} {
		if err := os.Rename(filepath.Join(dir, name), aside); err != nil {
			t.Fatal(err)
		}
		if code, out, _ := chronik(t, "", "log", "verify", dir); code != 1 || !strings.Contains(out, "DAMAGED") {
			t.Errorf("without %s: code %d\n%s", name, code, out)
		}
		if err := os.Rename(aside, filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
}

// A copy with which no node can start, or that has lost all of its votes, must not pass the check.
func TestLogVerifyFindsALostIdentityAndAnEmptyLog(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	n := openLeft(t, dir)
	must(t, "", "topic", "create", "orders", "--partitions", "1")
	must(t, "first\n", "produce", "orders")
	closeLeft(t, n)
	damaged := func(how string) {
		t.Helper()
		if code, out, _ := chronik(t, "", "log", "verify", dir); code != 1 || !strings.Contains(out, "DAMAGED") {
			t.Errorf("%s: code %d\n%s", how, code, out)
		}
	}
	identity, log := filepath.Join(dir, "node.json"), filepath.Join(dir, "wal")
	aside := filepath.Join(t.TempDir(), "aside")
	if err := errors.Join(os.Rename(log, aside), os.Mkdir(log, 0o755)); err != nil {
		t.Fatal(err)
	}
	damaged("without the files of the write-ahead log")
	topics, asideTopics := filepath.Join(dir, "topics"), filepath.Join(t.TempDir(), "aside")
	if err := os.Rename(topics, asideTopics); err != nil {
		t.Fatal(err)
	}
	damaged("without these files and without partitions")
	if err := os.WriteFile(filepath.Join(log, "0000000002.wal"), nil, 0o644); err != nil {
		t.Fatal(err)
	}
	damaged("with only a log file that was never written")
	if err := errors.Join(os.RemoveAll(log), os.Rename(aside, log), os.Rename(asideTopics, topics)); err != nil {
		t.Fatal(err)
	}
	must(t, "", "log", "verify", dir)
	flip(t, identity, 40)
	damaged("with a changed identity")
	if err := os.Remove(identity); err != nil {
		t.Fatal(err)
	}
	damaged("without an identity")
}

// JSON strings hold only UTF-8, and an object holds a name once. The dump may be the last source of
// the records, so it must not change or drop their bytes.
func TestDumpAsJSONKeepsAllBytes(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	n := openLeft(t, dir)
	must(t, "", "topic", "create", "orders", "--partitions", "1")
	const headers = `[{"name":"a","value":"1"},{"name":"a","value":null},{"name":"b","value":null,"value_base64":"/Q=="}]`
	must(t, `{"key_base64":"/w==","value":null,"value_base64":"AP4=","headers":`+headers+"}\n", "produce", "orders", "--input", "json")
	closeLeft(t, n)
	out := must(t, "", "log", "dump", filepath.Join(dir, "topics", "orders"), "-o", "json", "--committed=false")
	for _, want := range []string{`"key_base64":"/w=="`, `"value_base64":"AP4="`, `"header_list":` + headers} {
		if !strings.Contains(out, want) {
			t.Errorf("no %s in %s", want, out)
		}
	}
	if out := must(t, "", "log", "dump", filepath.Join(dir, "topics", "orders")); !strings.Contains(out, `key "\xff"  value "\x00\xfe"`) {
		t.Errorf("as text: %s", out)
	}
}

// The dump of a write-ahead log must not end early, or be empty, without saying why.
func TestDumpNamesALostEndOfTheWriteAheadLog(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	closeLeft(t, openLeft(t, dir))
	log := filepath.Join(dir, "wal")
	if out := must(t, "", "log", "dump", log); strings.Contains(out, "DAMAGED") {
		t.Errorf("a sound log:\n%s", out)
	}
	file := filepath.Join(log, "0000000001.wal")
	renamed := filepath.Join(log, "copy.wal")
	if err := os.Link(file, renamed); err != nil {
		t.Fatal(err)
	}
	if code, out, _ := chronik(t, "", "log", "dump", renamed); code == 0 {
		t.Errorf("a renamed file: code 0\n%s", out)
	}
	if err := os.Truncate(file, 8192); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{log, file} {
		if out := must(t, "", "log", "dump", path); !strings.Contains(out, "DAMAGED") {
			t.Errorf("%s, truncated:\n%s", path, out)
		}
	}
}
