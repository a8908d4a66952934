package gateway

import (
	"fmt"
	"maps"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/testutil/poll"
	"github.com/chronik-go/chronik/test/support/harness"
)

// wantsClients says whether the tests that need Java, Python, Node, curl and jq shall run.
func wantsClients() bool { return os.Getenv("CHRONIK_HTTP_CLIENTS") != "" }

// command returns a program that finds its libraries in a directory.
func (s site) command(libraries string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(s.t.Context(), args[0], args[1:]...)
	cmd.Env = append(os.Environ(), "LC_ALL=C.UTF-8", "NODE_PATH="+filepath.Join(libraries, "node_modules"))
	return cmd
}

func (s site) run(cmd *exec.Cmd) string {
	s.t.Helper()
	out, err := cmd.CombinedOutput()
	if err != nil {
		s.t.Fatalf("%v: %v\n%s", cmd, err, out)
	}
	return string(out)
}

func TestOtherPeoplesClients(t *testing.T) {
	if !wantsClients() {
		return
	}
	s := start(t, 1, withRegistry)
	jars, err := harness.Jars(t.Context(), "kafka-streams", "4.4.0") // They include Jackson.
	s.must(err)
	producersAgreeOnPartitions(s, jars)
	workersShareAGroup(s, jars)
}

func producersAgreeOnPartitions(s site, jars string) {
	dir := s.t.TempDir()
	s.run(s.command(dir, "python3", "-m", "venv", dir))
	s.run(s.command(dir, dir+"/bin/pip", "install", "--no-compile", "kafka-bridge-client==0.7.1"))
	s.run(s.command(dir, "npm", "install", "--ignore-scripts", "--no-audit", "--prefix", dir, "kafka-rest@0.0.5"))
	s.create("json", 7)
	s.create("avro", 1)
	s.create("binary", 7)
	keys := []string{"ann", "zoë", "東京", "😀", `a/"b"<\`, "tab\t\x1f"}
	for i := range 30 {
		keys = append(keys, strconv.Itoa(i*i*i*i))
	}
	for _, program := range [][]string{
		{dir + "/bin/python", "testdata/bridge.py", s.urls[0]},
		{"node", "testdata/confluent.js", s.urls[0]},
		{"java", "-cp", jars, "testdata/Keys.java", s.nodes[0].KafkaAddr()},
	} {
		s.run(s.command(dir, append(program, keys...)...))
	}
	s.gets("GET /topics/avro/records?from=start&decode=true", `{"id":7}`, `{"id":8}`)
	for _, key := range keys {
		s.want("POST /topics/binary/records?key="+url.QueryEscape(key), "plain", 200)
	}
	for topic, producers := range map[string]int{"json": 2, "binary": 4} {
		counts := map[string]int{}
		for _, r := range s.all(topic) {
			counts[fmt.Sprint(*r.Key, " in ", r.Partition)]++
		}
		if !slices.Equal(slices.Collect(maps.Values(counts)), slices.Repeat([]int{producers}, len(keys))) {
			s.t.Errorf("the producers of %s disagree: %v", topic, counts)
		}
	}
}

func workersShareAGroup(s site, jars string) {
	s.create("t", 3)
	s.queue("g")
	out, err := os.Create(filepath.Join(s.t.TempDir(), "done"))
	s.must(err)
	defer out.Close()
	java := s.command("", "java", "-cp", jars, "../../kafka/clients/queues/Worker.java", os.DevNull, s.nodes[0].KafkaAddr(), "g", "t")
	java.Stdout = out
	s.must(java.Start())
	s.t.Cleanup(func() { _ = java.Wait() })
	var written, byHTTP, byJava []string
	poll.Until(s.t, bound, "both work, and all jobs are done", func() bool {
		waiting := s.waits("POST /groups/g/take?topic=t&wait=1s")
		if min(len(byHTTP), len(byJava)) < 10 {
			for range 2 {
				written = append(written, fmt.Sprint("job-", len(written)))
				s.want("POST /topics/t/records", written[len(written)-1], 200)
			}
		}
		for a := <-waiting; len(a.Jobs) > 0; a = s.ask("POST /groups/g/take?topic=t", "") {
			s.want("POST /groups/g/accept", receipts(a.Jobs...), 200)
			byHTTP = append(byHTTP, a.values()...)
		}
		printed, err := os.ReadFile(out.Name())
		s.must(err)
		byJava = regexp.MustCompile(`job-\d+`).FindAllString(string(printed), -1)
		return min(len(byHTTP), len(byJava)) >= 10 && len(byHTTP)+len(byJava) >= len(written)
	})
	slices.Sort(written)
	if done := slices.Sorted(slices.Values(append(byHTTP, byJava...))); !slices.Equal(done, written) {
		s.t.Errorf("HTTP has done %v, and Java %v", byHTTP, byJava)
	}
}

// The request has the form that the source of Fluent Bit's output kafka-rest gives it. That program
// repeats a request unless the answer has status 200 and a body.
func TestARequestOfFluentBit(t *testing.T) {
	s := start(t, 1).format("json").with("User-Agent", "Fluent-Bit")
	const value = `{"@timestamp":"2026-01-31T12:00:00.000000001Z","_flb-key":"app","log":"caf\u00e9 ` + "\xff" + `"}`
	s.want("POST /topics/fluent-bit", `{"records":[{"partition":0,"key":"k","value":`+value+`}]}`, 200, "offsets")
	if got := s.all("fluent-bit"); string(got[0].Bytes) != value {
		t.Errorf("%+v", got)
	}
}

func TestTheManualsCurlCommands(t *testing.T) {
	if !wantsClients() {
		return
	}
	s := start(t, 1, withRegistry)
	s.register("orders-value", "AVRO", orderAvro)
	s.queue("packers")
	page, err := os.ReadFile("../../../docs/http.md")
	s.must(err)
	// Status 28 is the end of a stream's time.
	script := "curl() { command curl --fail-with-body -sS --max-time 5 \"$@\" || [ $? = 28 ]; }\n"
	for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(string(page), -1) {
		script += strings.ReplaceAll(block[1], "localhost:8082", s.nodes[0].HTTPAddr())
	}
	out := s.run(s.command("", "bash", "-ec", script))
	for _, want := range []string{`"key":"ann"`, "event: message", `"results":[{"receipt":`, `"error_code":null`, `"value":"{\"id\":7}"`} {
		if !strings.Contains(out, want) {
			t.Errorf("the output lacks %s:\n%s", want, out)
		}
	}
}
