package search

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestSearchesInChangeEventsGetHints(t *testing.T) {
	inCloudEvent := cloudChange + `{"before":{"id":7},"after":null}}`
	for _, c := range []struct{ query, key, value, want string }{
		{"op = delete", "", withSchema, "write op = d."},
		{"op=delete", "", withSchema, "write op = d."},
		{"op = delete", "", inCloudEvent, "write iodebeziumop = d."},
		{"op = d", "", inCloudEvent, "write iodebeziumop = d."},
		{"id = 7", "", inCloudEvent, "write before.id."},
		{"op = d", "", withSchema, ""},
		{"op = delete", "", `{"op":"add"}`, ""},
		{"key = 1004", `{"schema":{},"payload":{"id":1004}}`, "", "such as key.id."},
		{"key = 1004", "1005", "", ""},
	} {
		s := Parse(c.query)
		found := s.Match(&kgo.Record{Key: []byte(c.key), Value: []byte(c.value)})
		if got := strings.Join(s.Doubts(), " "); found || !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%+v: %v, %q", c, found, got)
		}
	}
}
