package gateway

import (
	"bytes"
	"encoding/json"
	"maps"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/santhosh-tekuri/jsonschema/v6"
)

// description is the gateway's OpenAPI document.
type description struct {
	Paths map[string]map[string]any

	mu      sync.Mutex
	schemas *jsonschema.Compiler
}

const descriptionURL = "mem:///openapi.json"

func readDescription(s site) *description {
	text, err := os.ReadFile("../../../internal/gateway/openapi.json")
	s.must(err)
	d := &description{schemas: jsonschema.NewCompiler()}
	s.must(json.Unmarshal(text, d))
	doc, err := jsonschema.UnmarshalJSON(bytes.NewReader(text))
	s.must(err)
	s.must(d.schemas.AddResource(descriptionURL, doc))
	return d
}

// check returns an error unless an answer has a described content type, and fits its schema.
func (d *description) check(resp *http.Response, body []byte) error {
	if resp.Request.Method == "HEAD" || resp.StatusCode == 200 && resp.Request.URL.Path == "/readyz" {
		return nil // These have no JSON.
	}
	escape := func(name string) string { return url.PathEscape(strings.ReplaceAll(name, "/", "~1")) }
	split := func(path string) []string { return strings.FieldsFunc(path, func(c rune) bool { return c == '/' }) }
	fits := func(pattern, given string) bool { return pattern == given || pattern[0] == '{' }
	at := "/components/responses/Error"
	for path := range d.Paths {
		if resp.StatusCode == 200 && slices.EqualFunc(split(path), split(resp.Request.URL.EscapedPath()), fits) {
			at = "/paths/" + escape(path) + "/" + strings.ToLower(resp.Request.Method) + "/responses/200"
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	schema, err := d.schemas.Compile(descriptionURL + "#" + at + "/content/" + escape(resp.Header.Get("Content-Type")) + "/schema")
	if err != nil {
		return err
	}
	value, err := jsonschema.UnmarshalJSON(bytes.NewReader(body))
	if err != nil {
		return err
	}
	return schema.Validate(value)
}

// call is a valid request of a route.
type call struct{ line, body string }

// everyCall returns a request for each described route that is about the topic t or the group g. Confluent's
// routes need the format json.
func (d *description) everyCall(locked job) (calls []call) {
	for _, path := range slices.Sorted(maps.Keys(d.Paths)) {
		for method := range d.Paths[path] {
			c := call{line: strings.ToUpper(method) + " " + strings.NewReplacer("{topic}", "t", "{group}", "g", "{partition}", "0").Replace(path)}
			switch {
			case !strings.Contains(path, "{"):
				continue
			case method == "get":
			case strings.HasSuffix(path, "/take"):
				c.line += "?topic=t"
			case strings.HasPrefix(path, "/groups"):
				c.body = receipts(locked)
			default:
				c.body = `{"records":[{"value":1}]}`
			}
			calls = append(calls, c)
		}
	}
	return calls
}
