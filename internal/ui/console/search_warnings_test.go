package console

import (
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestProgramsLearnWhyASearchFindsNothing(t *testing.T) {
	s := serve(t)
	s.topic("t", 1)
	s.write(&kgo.Record{Topic: "t", Value: []byte(`{"total":3}`)})
	for _, c := range []struct{ path, find, want string }{
		{"/topic", "", ""},
		{"/topic", "total > 5", ""},
		{"/topic", "total > 1 and", "It is not an expression, because"},
		{"/topic", "größe > 5", `has gr\u00f6\u00dfe.`},
		{"/topic", strings.Repeat("x", 3*maxWarnings) + " > 5", "xxx..."},
		{"/topic/follow", "total > 1 and", "It is not an expression, because"},
	} {
		req, err := http.NewRequestWithContext(t.Context(), "GET", s.addr+c.path+"?name=t&find="+url.QueryEscape(c.find), nil)
		s.must(err)
		req.Header.Set("Accept", "application/json")
		res, err := s.client.Do(req)
		s.must(err)
		res.Body.Close()
		got := res.Header.Get(warningsHeader)
		if res.StatusCode != http.StatusOK || !strings.Contains(got, c.want) || (got == "") != (c.want == "") || len(got) > 2*maxWarnings {
			t.Errorf("%s, %.20s: status %d with %q, want %q", c.path, c.find, res.StatusCode, got, c.want)
		}
	}
}
