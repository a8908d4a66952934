// Package registry tests the schema registry through the ports of real nodes.
package registry

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node"
	"github.com/chronik-go/chronik/internal/node/nodetest"
	"github.com/chronik-go/chronik/internal/testutil/leaktest"
)

const topic = client.SchemasTopic

func TestMain(m *testing.M) { leaktest.Main(m) }

// site is a client of one node of a cluster.
type site struct {
	*client.Cluster
	t      *testing.T
	nodes  []*node.Node
	url    string
	http   *http.Client
	header http.Header
}

func start(t *testing.T, size int, edit ...func(*config.Node)) site {
	nodes := nodetest.Start(t, size, nil, append(edit, func(c *config.Node) { c.Registry.Addr = "127.0.0.1:0" })...)
	s := site{t: t, nodes: nodes, http: &http.Client{Transport: &http.Transport{}}, header: http.Header{}}
	cl, err := kgo.NewClient(kgo.SeedBrokers(nodes[0].KafkaAddr()), kgo.MetadataMinAge(10*time.Millisecond))
	s.must(err)
	t.Cleanup(cl.Close)
	s.Cluster = &client.Cluster{Client: cl, Admin: kadm.NewClient(cl), Timeout: time.Minute, Note: func(string) {}}
	return s.at(0)
}

func (s site) at(node int) site {
	s.url = "http://" + s.nodes[node%len(s.nodes)].RegistryAddr()
	return s
}

func (s site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// ask makes a call such as "GET /subjects". It returns the status, a space and the body.
func (s site) ask(call, body string) string {
	method, path, _ := strings.Cut(call, " ")
	req, err := http.NewRequestWithContext(s.t.Context(), method, s.url+path, strings.NewReader(body))
	if err != nil {
		return err.Error()
	}
	req.Header = s.header.Clone()
	resp, err := s.http.Do(req)
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	b, _ := io.ReadAll(resp.Body)
	return fmt.Sprint(resp.StatusCode, " ", string(b))
}

// want makes a call, whose answer must have some parts.
func (s site) want(call, body string, parts ...string) string {
	s.t.Helper()
	got := s.ask(call, body)
	for _, part := range parts {
		if !strings.Contains(got, part) {
			s.t.Errorf("%.200s %.200s:\n%.600s\nlacks %s", call, body, got, part)
		}
	}
	return got
}

func (s site) refused(call, body string, code int, parts ...string) {
	s.t.Helper()
	s.want(call, body, append(parts, fmt.Sprintf(`%.3s {"error_code":%d,`, fmt.Sprint(code), code))...)
}

func field(answer, name string) string {
	var fields map[string]any
	_ = json.Unmarshal([]byte(strings.TrimPrefix(answer, "200 ")), &fields)
	return fmt.Sprint(fields[name])
}

// posted returns the body with a schema and further fields.
func posted(text string, more ...string) string {
	quoted, _ := json.Marshal(text)
	return "{" + strings.Join(append(more, `"schema":`+string(quoted)), ",") + "}"
}

const asProtobuf, asJSON = `"schemaType":"PROTOBUF"`, `"schemaType":"JSON"`

func needs(subject string) string {
	return fmt.Sprintf(`"references":[{"name":%q,"subject":%[1]q,"version":1}]`, subject)
}

// record returns a schema that is compatible with those whose field has another name.
func record(field any, kind string) string {
	return fmt.Sprintf(`{"type":"record","name":"R","fields":[{"name":"f%v","type":"%s","default":0}]}`, field, kind)
}

// configure sets a config of the topic, or with "" removes it.
func (s site) configure(name, value string) error {
	change := kadm.AlterConfig{Name: name, Value: &value}
	if value == "" {
		change.Op = kadm.DeleteConfig
	}
	results, err := s.Admin.AlterTopicConfigs(s.t.Context(), []kadm.AlterConfig{change}, topic)
	if err != nil {
		return err
	}
	return results[0].Err
}

// stored returns the record with which another registry stores the first version of a subject.
func stored(subject string, id int, text string, more ...string) *kgo.Record {
	return &kgo.Record{Topic: topic, Key: fmt.Appendf(nil, `{"subject":%q,"version":1,"magic":0,"keytype":"SCHEMA"}`, subject),
		Value: []byte(posted(text, append(more, fmt.Sprintf(`"subject":%q,"version":1,"id":%d,"deleted":false`, subject, id))...))}
}

// copyIn creates the topic with records, and gives it to the registry.
func (s site) copyIn(records ...*kgo.Record) {
	s.foreign(records...)
	s.must(s.configure(config.RegistryMark, "true"))
}

// foreign creates the topic with records, as another registry does.
func (s site) foreign(records ...*kgo.Record) {
	_, err := s.Admin.CreateTopic(s.t.Context(), 1, int16(len(s.nodes)), nil, topic)
	s.must(err)
	s.must(s.Client.ProduceSync(s.t.Context(), records...).FirstErr())
}
