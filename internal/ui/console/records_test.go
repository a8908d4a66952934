package console

import (
	"encoding/csv"
	"fmt"
	"html"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// shows waits until a page has all of some texts, and returns it.
func (s *site) shows(path string, texts ...string) string {
	s.t.Helper()
	for end := time.Now().Add(bound); ; time.Sleep(20 * time.Millisecond) {
		status, body := s.ask("GET", path, nil)
		body = html.UnescapeString(body)
		if status == http.StatusOK && !slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(body, text) }) {
			return body
		}
		if time.Now().After(end) {
			s.t.Fatalf("%s lacks one of %q: %d\n%s", path, texts, status, body)
		}
	}
}

// captured returns the first group of each match, separated by spaces.
func captured(body, pattern string) string {
	var all []string
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(body, -1) {
		all = append(all, m[1])
	}
	return strings.Join(all, " ")
}

func TestRecordsComeOldestFirstAndAreExportedWhole(t *testing.T) {
	s := serve(t)
	s.topic("t", 3)
	begin := time.Now().Add(-time.Hour).Truncate(time.Second)
	var records []*kgo.Record
	var numbers []string
	for i := range 180 {
		numbers = append(numbers, strconv.Itoa(i))
		records = append(records, &kgo.Record{Topic: "t", Partition: int32(i % 3), Value: fmt.Appendf(nil, `{"n":%d}`, i),
			Timestamp: begin.Add(time.Duration(i) * time.Second)})
	}
	s.write(records...)
	for query, first := range map[string]int{"": 0, "from=10": 30, "find=n>%3D7": 7, fmt.Sprint("from=@", begin.UnixMilli()+100_000): 100} {
		var got []string
		var body string
		for next := "/topic?name=t&order=oldest&" + query; next != ""; next = captured(body, `href="([^"]*)">(?:Search n|N)ewer records`) {
			body = s.shows(next)
			got = append(got, strings.Fields(captured(body, `<summary>\{"n":(\d+)`))...)
		}
		if !slices.Equal(got, numbers[first:]) {
			t.Errorf("%s: %v", query, got)
		}
		if file := s.page(captured(body, `href="([^"]*)">JSON lines`)); strings.Count(file, "\n") != len(got) {
			t.Errorf("%s: the last page exports\n%s", query, file)
		}
	}
	s.shows("/topic?name=t&find=n<1", "Read as the expression n < 1.", `<span class="j-name">"n"</span>: <span class="j-literal">0<`)
	for find, says := range map[string]string{"m > 1": "has m.", "n => 1": "It is not an expression"} {
		if body := s.shows("/topic?name=t&find="+url.QueryEscape(find), says); strings.Contains(body, "None of") {
			t.Errorf("%s is said to have no match", find)
		}
	}
}

func TestExportsHaveNoFormulasAndNeedThePermissionToRead(t *testing.T) {
	s := serve(t, enforced)
	s.topic("t", 1)
	cells := [][2]string{
		{"=1+1", "'=1+1"}, {"\t@x", "'\t'@x"}, {"-1+2", "'-1+2"}, {"-5", "-5"}, {"a\",\n=b", "a\",\n'=b"}, {"\xff", "base64:/w=="},
	}
	for _, c := range cells {
		s.write(&kgo.Record{Topic: "t", Key: []byte(c[0]), Value: []byte(c[0])})
	}
	const address = "/topic/export?name=t&format=csv"
	rows, err := csv.NewReader(strings.NewReader(s.page(address))).ReadAll()
	s.must(err)
	for i, c := range cells {
		if row := rows[i+1]; row[3] != c[1] || row[4] != c[1] {
			t.Errorf("%q becomes %q", c[0], row)
		}
	}
	s.permit(auth.Allow, auth.Describe, auth.Topic, "t", "*")
	s.logIn("ann")
	if status, body := s.ask("GET", address, nil); status != http.StatusForbidden || !strings.Contains(body, "allow ann read --topic t") {
		t.Errorf("%d\n%s", status, body)
	}
}

func TestColouredJSONStaysText(t *testing.T) {
	const value = `{"<b>": "\"</span> href=\"/x", "n": [-1e5, null], "cut": "<i`
	got := string(relative([]byte(coloured(value, "JSON")), "../"))
	if bare := regexp.MustCompile(`<span class="j-\w+">|</span>`).ReplaceAllString(got, ""); strings.ContainsAny(bare, `<"`) ||
		html.UnescapeString(bare) != value {
		t.Error(got)
	}
}

func TestPagesShowThePartitionsThatHaveALeader(t *testing.T) {
	long.TestOrRace(t)
	s := serveOf(t, 3, func(c *config.Node) { c.Kafka = map[string]string{config.PartitionBalance: "false"} })
	s.placed("t", []int32{1}, []int32{3})
	s.placed("copied", []int32{1, 2, 3})
	s.write(&kgo.Record{Topic: "t", Value: []byte("readable")}, &kgo.Record{Topic: "t", Partition: 1})
	s.must(s.all[2].Kill())
	const lacks = "Partition 1 can't be read now"
	s.shows("/topics", "1 without a leader", `copied</a> <span class="bad">1 under-replicated`)
	s.shows("/topic?name=t&order=oldest&from=1h", "readable", lacks)
	s.shows("/topic/partitions?name=t", `"records">1<`, lacks)
	s.shows("/topic/settings?name=t", "retention.ms")
	s.shows("/topic/traffic?name=t", "Values may be too low")
	s.shows("/topic/export?name=t&partition=0", "readable")
	for _, path := range []string{"/topic?name=t", "/topic/export?name=t"} {
		if status, body := s.ask("GET", path, nil, "Accept", "application/json"); status == http.StatusOK {
			t.Errorf("%s gives a part for the whole: %s", path, body)
		}
	}
}

// placed creates a topic whose partitions are on given nodes.
func (s *site) placed(name string, partitions ...[]int32) {
	s.t.Helper()
	req, topic := kmsg.NewPtrCreateTopicsRequest(), kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: -1, ReplicationFactor: -1}
	for p, replicas := range partitions {
		topic.ReplicaAssignment = append(topic.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(p), Replicas: replicas})
	}
	req.Topics = append(req.Topics, topic)
	for end := time.Now().Add(bound); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		if resp, err := req.RequestWith(s.t.Context(), s.Client); err == nil && resp.Topics[0].ErrorCode == kerr.TopicAlreadyExists.Code {
			return
		}
	}
	s.t.Fatalf("%s is not created", name)
}
