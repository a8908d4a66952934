package console

import (
	"encoding/json"
	"fmt"
	"html"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/schema/catalog"
)

const personSchema = `{"type":"record","name":"Person","fields":[{"name":"id","type":"long"},{"name":"name","type":"string"}]}`

// annAvro is {"id":4711,"name":"ann"} in Avro.
var annAvro = []byte("\xce\x49\x06ann")

// A person gives a schema, and the values are JSON from then on: in lists, on their own pages, in
// searches, and in what follows.
func TestValuesAreShownWithTheSchemaThatIsGiven(t *testing.T) {
	s := serve(t)
	s.topic("t", 1)
	s.write(&kgo.Record{Topic: "t", Value: annAvro}, &kgo.Record{Topic: "t", Value: []byte("no Avro")})
	if body := s.page("/topic?name=t"); !strings.Contains(body, "ce4906616e6e") {
		t.Errorf("without a schema:\n%s", body)
	}
	give := func(text string) (int, string) {
		status, body := s.ask("POST", "/topic/schema?name=t", url.Values{"text": {text}})
		return status, html.UnescapeString(body)
	}
	status, body := give(personSchema)
	if status != http.StatusOK || !strings.Contains(body, `{"id":4711,"name":"ann"}`) ||
		!strings.Contains(body, "1 value does not fit the schema") || !strings.Contains(body, "no Avro") {
		t.Errorf("with a schema: %d\n%s", status, body)
	}
	packed, err := given{Text: personSchema}.pack()
	s.must(err)
	schema := "&schema=" + url.QueryEscape(packed)
	if body := s.page("/topic?name=t&find=" + url.QueryEscape("id = 4711") + schema); !strings.Contains(body, "4711") {
		t.Errorf("a search in decoded values:\n%s", body)
	}
	if body := s.page("/record?name=t&partition=0&offset=0" + schema); !strings.Contains(html.UnescapeString(body),
		`"name"</span>: <span class="j-string">"ann"`) {
		t.Errorf("a record:\n%s", body)
	}
	for _, bad := range []string{"{", "hello world", strings.Repeat("// no schema\n", 1<<20), "t-value"} {
		if status, body := give(bad); status < 400 || !strings.Contains(body, "The request failed") {
			t.Errorf("%.20q: %d\n%s", bad, status, body)
		}
	}
}

// If a schema registry keeps its schemas in the cluster, values are shown without anything to do,
// to those who may read the schemas. Programs get them as they are.
func TestValuesAreShownWithTheSchemasOfARegistry(t *testing.T) {
	s := serve(t, func(c *config.Node) {
		c.Kafka = map[string]string{config.SuperUsers: "User:root;User:ANONYMOUS", config.AuthorizerMode: config.AuthorizerEnforce}
	})
	s.topic("t", 1)
	s.topic(client.SchemasTopic, 1)
	register := func(id, version int, text string) {
		t.Helper()
		value, err := json.Marshal(map[string]any{"subject": "t-value", "version": version, "id": id, "schema": text, "deleted": false})
		s.must(err)
		s.write(&kgo.Record{Topic: client.SchemasTopic, Key: fmt.Appendf(nil, `{"keytype":"SCHEMA","subject":"t-value","version":%d}`, version), Value: value})
	}
	register(17, 1, personSchema)
	framed := append([]byte{0, 0, 0, 0, 17}, annAvro...)
	s.write(&kgo.Record{Topic: "t", Value: framed}, &kgo.Record{Topic: "t", Value: []byte("\x00\x00\x00\x00\x12\x02")})
	if body := html.UnescapeString(s.page("/topic?name=t")); !strings.Contains(body, `{"id":4711,"name":"ann"}`) ||
		!strings.Contains(body, "schema 18 of a registry") {
		t.Errorf("the values:\n%s", body)
	}
	register(18, 2, `{"type":"record","name":"Person","fields":[{"name":"id","type":"long"}]}`)
	if body := html.UnescapeString(s.page("/topic?name=t")); !strings.Contains(body, `{"id":1}`) {
		t.Errorf("after another version was registered:\n%s", body)
	}
	packed, err := given{Text: "t-value"}.pack()
	s.must(err)
	if body := html.UnescapeString(s.page("/topic?name=t&schema=" + packed)); !strings.Contains(body, `{"id":1}`) {
		t.Errorf("with the latest schema by its name:\n%s", body)
	}
	if _, body := s.ask("GET", "/topic?name=t", nil, "Accept", "application/json"); strings.Contains(body, "ann") || !strings.Contains(body, "value_base64") {
		t.Errorf("a program gets\n%s", body)
	}
	s.must(s.SetPassword(t.Context(), "ann", "secret-ann"))
	s.must(s.CreateACLs(t.Context(), []auth.ACL{{Resource: auth.Resource{Type: auth.Topic, Name: "t", Pattern: auth.Literal},
		Principal: "User:ann", Host: "*", Operation: auth.Read, Permission: auth.Allow}}))
	if status, body := s.ask("POST", "/login", url.Values{"user": {"ann"}, "password": {"secret-ann"},
		"to": {"/topic?name=t"}}); status != 200 || strings.Contains(html.UnescapeString(body), `"id"`) ||
		!strings.Contains(body, "00000000") {
		t.Errorf("who may not read the schemas sees: %d\n%s", status, body)
	}
}

func TestAKeyThatIsAnAvroStringIsFound(t *testing.T) {
	s := serve(t)
	s.topic("t", 1)
	s.topic(client.SchemasTopic, 1)
	stored := catalog.Put(&catalog.Version{Subject: "t-key", Version: 1, ID: 1, Text: `"string"`})
	s.write(&kgo.Record{Topic: client.SchemasTopic, Key: stored.Key, Value: stored.Value})
	s.write(&kgo.Record{Topic: "t", Key: []byte("\x00\x00\x00\x00\x01\x06ann"), Value: []byte("hers")},
		&kgo.Record{Topic: "t", Key: []byte("\x00\x00\x00\x00\x01\x08anna"), Value: []byte("another's")})
	body := s.page("/topic/export?name=t&find=" + url.QueryEscape("key = ann"))
	if strings.Count(body, "\n") != 1 || !strings.Contains(body, "hers") {
		t.Error(body)
	}
}
