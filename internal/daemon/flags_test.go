package daemon

import (
	"bytes"
	"encoding/binary"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"
)

// check runs chronik-server --check in this process.
func check(args ...string) (code int, out, errs string) {
	var o, e bytes.Buffer
	code = Main(append([]string{"--check"}, args...), nil, &o, &e)
	return code, o.String(), e.String()
}

func settingsFile(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestCheckPrintsWhatIsInForce(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	file := settingsFile(t, "chronik.toml", windows("node-id = 4\r\nrack = \"file\"\r\nwal-max-bytes = \"1GB\"\r\n"+
		"[kafka-config]\r\nlog.retention.ms = \"7d\"\r\nnum.io.threads = 3\r\n"))
	t.Setenv("CHRONIK_RACK", "variable")
	t.Setenv("CHRONIK_NO_SUCH", "1")
	code, out, errs := check("--config", file, "--data-dir", dir, "--log-level", "WARN")
	if code != 0 || !strings.HasPrefix(out, "the configuration is valid: node 4, ") {
		t.Fatalf("code %d, %s%s", code, out, errs)
	}
	for _, want := range []string{"  --node-id=4 (from " + file + ")\n", "  --rack=variable (from CHRONIK_RACK)\n",
		"  --log-level=warn\n", "  --wal-max-bytes=1000000000 (from", "  --kafka-config log.retention.ms=604800000\n"} {
		if !strings.Contains(out, want) {
			t.Errorf("%q is missing in\n%s", want, out)
		}
	}
	for _, want := range []string{"CHRONIK_NO_SUCH is ignored", "--wal-max-bytes: 1GB is 1000000000 bytes", "num.io.threads: Without effect"} {
		if !strings.Contains(errs, want) {
			t.Errorf("%q is missing in\n%s", want, errs)
		}
	}
	if _, err := os.Stat(dir); !os.IsNotExist(err) {
		t.Errorf("the check has touched the data directory: %v", err)
	}
}

func TestCheckPrintsTheMemoryBudgets(t *testing.T) {
	code, out, errs := check("--memory-limit=1GiB", "--request-memory=100MiB", "--http-addr=127.0.0.1:0")
	for _, want := range []string{
		" of 1024 MiB\n", " 100 MiB  requests in flight (--request-memory)\n", " 512 MiB  13107 partition replicas\n",
		" 64 MiB  HTTP: writes until their commit\n",
	} {
		if code != 0 || !strings.Contains(out, want) {
			t.Errorf("code %d, %q is missing in\n%s%s", code, want, out, errs)
		}
	}
	if strings.Contains(out, "registry") {
		t.Errorf("the node has no schema registry:\n%s", out)
	}
}

func TestCheckPrintsListeners(t *testing.T) {
	file := settingsFile(t, "server.properties", "listeners=PLAINTEXT://127.0.0.1:19092\nadvertised.listeners=PLAINTEXT://kafka.example:9092\n")
	code, out, errs := check("--config", file)
	for _, want := range []string{"  --kafka-addr=plaintext://127.0.0.1:19092 (from listeners)\n",
		"  --advertised-kafka-addr=kafka.example:9092 (from advertised.listeners)\n"} {
		if code != 0 || !strings.Contains(out, want) {
			t.Errorf("code %d, %q is missing in\n%s%s", code, want, out, errs)
		}
	}
}

// Whatever is wrong, and wherever it was written, is listed at once.
func TestCheckListsEveryProblem(t *testing.T) {
	file := settingsFile(t, "chronik.toml", "nod-id = 4\nnum-partitions = 0\nrack = { a = 1 }\n[kafka-config]\nlog.retention.ms = \"soon\"\n")
	t.Setenv("CHRONIK_IDLE_TIMEOUT", "often")
	args := []string{"--no-such", "x", "--log-level=loud", "--nor-such=1", "start", "--certs-dir", filepath.Join(t.TempDir(), "none"), "--config"}
	code, out, errs := check(append(args, file)...)
	if code != 2 || out != "" {
		t.Errorf("code %d, %s", code, out)
	}
	wants := []string{"--no-such: there is no such flag", "--nor-such: there is no such flag", `unexpected argument "start"`,
		`line 1: unknown key "nod-id"`, "--num-partitions: 0 is too small",
		"rack: ", `log.retention.ms: "soon" is not a duration`, "--idle-timeout: ", "(from CHRONIK_IDLE_TIMEOUT)",
		`--log-level: "loud" is not`, "--certs-dir: ", "without an administrator"}
	for _, want := range wants {
		if !strings.Contains(errs, want) {
			t.Errorf("%q is missing in\n%s", want, errs)
		}
	}
	if !strings.Contains(errs, "configuration: 11 problems\n") {
		t.Errorf("not 11 problems:\n%s", errs)
	}
	// Without the file, only what was read is judged: --raft-addr may be in it.
	code, _, errs = check("--config", file+"x", "--peers", "1@h:1,2@h:2", "--num-partitions", "some")
	if code != 2 || !strings.Contains(errs, "3 problems") || !strings.Contains(errs, "--config: open ") || !strings.Contains(errs, `"some" is not a number`) {
		t.Errorf("code %d, %s", code, errs)
	}
	code, _, errs = check("--rack")
	if code != 2 || !strings.Contains(errs, "flag needs an argument: --rack") {
		t.Errorf("code %d, %s", code, errs)
	}
}

func TestTheNameOfABackupNeedsAnEqualsSign(t *testing.T) {
	if code, _, errs := check("--restore", "monday"); code != 2 || !strings.Contains(errs, "write --restore=monday") {
		t.Errorf("code %d, %s", code, errs)
	}
}

// windows returns a text as Windows saves it: in UTF-16 with a byte-order mark.
func windows(text string) string {
	out := []byte("\xff\xfe")
	for _, u := range utf16.Encode([]rune(text)) {
		out = binary.LittleEndian.AppendUint16(out, u)
	}
	return string(out)
}

func TestHelpListsEachFlagInItsSection(t *testing.T) {
	var help strings.Builder
	Main([]string{"--help"}, nil, &help, &help)

	for _, section := range serverSections {
		_, text, _ := strings.Cut(help.String(), "\n"+section.Title+":\n")
		text, _, _ = strings.Cut(text, "\n\n")
		for name := range strings.FieldsSeq(section.Names) {
			if !strings.Contains(text, "  --"+name+" ") {
				t.Errorf("--%s is missing under %s", name, section.Title)
			}
		}
	}
}
