// Package gateway tests --http-addr as its clients see it. The short tests run nodes in this process, and
// check every response against the node's OpenAPI description. The long ones kill real nodes. "make suite NAME=http"
// adds third-party clients, and "make suite NAME=bench-http" measures. The browser's test is in test/features/console.
package gateway

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node"
	"github.com/chronik-go/chronik/internal/node/nodetest"
	"github.com/chronik-go/chronik/internal/storage/notation"
	"github.com/chronik-go/chronik/internal/testutil/leaktest"
	"github.com/chronik-go/chronik/internal/testutil/poll"
	"github.com/chronik-go/chronik/test/support/harness"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// bound is how long a busy machine may take for anything.
const bound = 2 * time.Minute

// site is a client of a cluster. Each of its requests goes to the next node.
type site struct {
	*client.Cluster
	t      *testing.T
	nodes  []*node.Node // nil if they are processes
	urls   []string
	turn   *atomic.Int64
	http   *http.Client
	header http.Header
	spec   *description // may be nil
}

func newSite(t *testing.T, brokers, addrs []string) site {
	s := site{t: t, turn: new(atomic.Int64), http: &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 16}}, header: http.Header{}}
	t.Cleanup(s.http.CloseIdleConnections)
	for _, addr := range addrs {
		s.urls = append(s.urls, "http://"+addr)
	}
	cl := s.kafka(kgo.SeedBrokers(brokers...))
	s.Cluster = &client.Cluster{Client: cl, Admin: kadm.NewClient(cl), Timeout: bound, Note: func(string) {}}
	return s
}

func start(t *testing.T, size int, edit ...func(*config.Node)) site {
	t.Parallel()
	nodes := nodetest.Start(t, size, nil, append(edit, func(c *config.Node) { c.HTTP.Addr = "127.0.0.1:0" })...)
	var addrs []string
	for _, n := range nodes {
		addrs = append(addrs, n.HTTPAddr())
	}
	s := newSite(t, []string{nodes[0].KafkaAddr()}, addrs)
	s.nodes = nodes
	s.spec = readDescription(s)
	return s
}

// processes starts three real nodes. Each prepare is called before that.
func processes(t *testing.T, prepare ...func(*harness.Cluster)) (site, *harness.Cluster) {
	c := harness.NewForTest(t, harness.BuildForTest(t), 3)
	addrs, err := c.ServeGateway()
	harness.Check(t, err)
	for _, p := range prepare {
		p(c)
	}
	c.RunForTest(t, bound)
	return newSite(t, c.Brokers(), addrs), c
}

func (s site) kafka(opts ...kgo.Opt) *kgo.Client {
	base := []kgo.Opt{kgo.MetadataMinAge(10 * time.Millisecond), kgo.RetryBackoffFn(func(int) time.Duration { return 50 * time.Millisecond })}
	if s.Cluster != nil {
		base = s.Client.Opts()
	}
	cl, err := kgo.NewClient(slices.Concat(base, opts)...)
	s.must(err)
	s.t.Cleanup(cl.Close)
	return cl
}

// at returns a client of one node.
func (s site) at(i int) site {
	s.urls = s.urls[i : i+1]
	return s
}

func (s site) with(name, value string) site {
	s.header = s.header.Clone()
	s.header.Set(name, value)
	return s
}

func (s site) format(name string) site {
	return s.with("Content-Type", "application/vnd.kafka."+name+".v2+json")
}

func (s site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// create creates a topic with configs of the form NAME=VALUE.
func (s site) create(topic string, partitions int32, configs ...string) {
	s.t.Helper()
	set := map[string]*string{}
	for _, c := range configs {
		name, value, _ := strings.Cut(c, "=")
		set[name] = &value
	}
	_, err := s.Admin.CreateTopic(s.t.Context(), partitions, -1, set, topic)
	s.must(err)
}

// queue lets a group begin with the oldest job, and gives it further configs.
func (s site) queue(group string, configs ...string) {
	s.t.Helper()
	of := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group}
	for _, c := range append(configs, "share.auto.offset.reset=earliest") {
		name, value, _ := strings.Cut(c, "=")
		of.Configs = append(of.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Value: &value})
	}
	req := kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{of}}
	resp, err := req.RequestWith(s.t.Context(), s.Client)
	s.must(err)
	s.must(kerr.ErrorForCode(resp.Resources[0].ErrorCode))
}

type job struct {
	notation.Record
	Attempt int
	Receipt string
}

// answer has the fields of all kinds of answers. Its status is 0 if the connection has failed.
type answer struct {
	status        int
	text          string
	closes        bool
	Records, Jobs []job
	Cursor        string
	Offsets       []struct {
		Partition int32
		Offset    int64
	}
}

func (a answer) values() (all []string) {
	for _, r := range slices.Concat(a.Records, a.Jobs) {
		all = append(all, *cmp.Or(r.Value, new("(no text)")))
	}
	return all
}

func receipts(jobs ...job) string {
	list := []string{}
	for _, j := range jobs {
		list = append(list, strconv.Quote(j.Receipt))
	}
	return "[" + strings.Join(list, ",") + "]"
}

// open makes a call such as "GET /topics". The caller closes the body.
func (s site) open(call string, body io.Reader) (*http.Response, error) {
	method, path, _ := strings.Cut(call, " ")
	req, err := http.NewRequestWithContext(s.t.Context(), method, s.urls[int(s.turn.Add(1))%len(s.urls)]+path, body)
	if err != nil {
		return nil, err
	}
	req.Header = s.header.Clone()
	req.Host = s.header.Get("Host")
	return s.http.Do(req)
}

func (s site) ask(call, body string) answer {
	s.t.Helper()
	resp, err := s.open(call, strings.NewReader(body))
	if err != nil {
		return answer{text: err.Error()}
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		return answer{text: err.Error()}
	}
	if s.spec != nil {
		if err := s.spec.check(resp, text); err != nil {
			s.t.Errorf("%s: the answer differs from its description: %v", call, err)
		}
	}
	a := answer{status: resp.StatusCode, text: string(text), closes: resp.Close}
	_ = json.Unmarshal(text, &a) // Some answers are lists.
	return a
}

// want demands a status, and some parts of the answer.
func (s site) want(call, body string, status int, parts ...string) answer {
	s.t.Helper()
	a := s.ask(call, body)
	if a.status != status || slices.ContainsFunc(parts, func(p string) bool { return !strings.Contains(a.text, p) }) {
		s.t.Fatalf("%.200s with %.100q: got %d %.900s, want %d with %q", call, body, a.status, a.text, status, parts)
	}
	return a
}

// gets demands the values of the records or jobs in an answer.
func (s site) gets(call string, values ...string) answer {
	s.t.Helper()
	a := s.want(call, "", 200)
	if !slices.Equal(a.values(), values) {
		s.t.Fatalf("%s: got %.40q, want %.40q", call, a.values(), values)
	}
	return a
}

// all reads a topic to its end.
func (s site) all(topic string) (records []job) {
	s.t.Helper()
	for cursor := ""; ; {
		a := s.want("GET /topics/"+topic+"/records?from=start&cursor="+cursor, "", 200)
		if len(a.Records) == 0 {
			return records
		}
		records = append(records, a.Records...)
		cursor = a.Cursor
	}
}

// follow opens a stream. next returns its next event, whose name is empty at the end.
func (s site) follow(path string) (next func() (name string, data answer)) {
	s.t.Helper()
	resp, err := s.with("Accept", "text/event-stream").open("GET "+path, nil)
	s.must(err)
	s.t.Cleanup(func() { resp.Body.Close() })
	if resp.StatusCode != 200 {
		s.t.Fatal(path, ": ", resp.Status)
	}
	lines := bufio.NewReader(resp.Body)
	return func() (string, answer) {
		fields := map[string]string{}
		for {
			line, err := lines.ReadString('\n')
			if err != nil {
				return "", answer{}
			}
			if line == "\n" {
				break
			}
			name, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), ": ")
			fields[name] = value
		}
		a := answer{text: fields["data"]}
		if err := json.Unmarshal([]byte(a.text), &a); err != nil || fields["event"] == "message" && a.Cursor != fields["id"] {
			s.t.Errorf("a malformed event: %.200q, %v", fields, err)
		}
		return fields["event"], a
	}
}

// metric returns a metric without labels, summed over the nodes.
func (s site) metric(name string) (sum float64) {
	for _, n := range s.nodes {
		admin := site{t: s.t, urls: []string{"http://" + n.AdminAddr()}, turn: new(atomic.Int64), http: s.http}
		_, rest, _ := strings.Cut(admin.ask("GET /metrics", "").text, "\n"+name+" ")
		var value float64
		_, err := fmt.Sscan(rest, &value)
		s.must(err)
		sum += value
	}
	return sum
}

// waits begins a long poll, and returns once it waits.
func (s site) waits(call string) <-chan answer {
	poll.Until(s.t, bound, "no request waits", func() bool { return s.metric("chronik_http_waiting_requests") == 0 })
	done := make(chan answer, 1)
	go func() { done <- s.ask(call, "") }()
	poll.Until(s.t, bound, "the request waits", func() bool { return s.metric("chronik_http_waiting_requests") == 1 })
	return done
}
