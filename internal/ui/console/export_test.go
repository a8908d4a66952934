package console

import (
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestAMistakenSearchExportsNoEmptyFile(t *testing.T) {
	s := serve(t)
	s.topic("t", 1)
	s.write(&kgo.Record{Topic: "t", Value: []byte(`{"total":300}`)})
	const export = "/topic/export?name=t&format=csv&find="
	s.shows(export+url.QueryEscape("total > 500"), "time,partition")
	s.shows(export+url.QueryEscape("sum > 250 or total > 250"), ":300")
	for find, says := range map[string]string{"total => 250": "not an expression", "totl > 250": "has totl"} {
		if status, body := s.ask("GET", export+url.QueryEscape(find), nil); status != http.StatusBadRequest || !strings.Contains(body, says) {
			t.Errorf("%s: %d\n%s", find, status, body)
		}
	}
}
