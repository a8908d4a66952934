package console

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/node/httpserver"
	"github.com/chronik-go/chronik/internal/testutil/poll"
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

func TestAnExportEndsWithItsIDTokenOrItsSession(t *testing.T) {
	s := serveSSO(t, 1)
	s.signIn()
	c := &Console{node: s.node}
	session := c.openSSO(s.cookies()[0].Value)
	write := func(tokenValid bool) error {
		visitor := &httpserver.Visitor{Valid: func() bool { return tokenValid }}
		file := &attachment{w: httptest.NewRecorder(), r: &request{console: c, visitor: visitor, sso: session}}
		_, err := file.Write([]byte("row"))
		return err
	}

	if err := write(true); err != nil {
		t.Errorf("the export has ended early: %v", err)
	}
	if write(false) == nil {
		t.Error("the export still reads with the groups of an expired token")
	}

	s.ask("POST", "/logout", url.Values{})
	poll.Until(t, bound, "the logout ends the export", func() bool { return write(true) != nil })
}
