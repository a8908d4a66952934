package manual

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/testutil/long"
)

// The commands of the tutorial print what it shows, and the console has what it describes.
func TestTutorial(t *testing.T) {
	long.Test(t)
	t.Parallel()
	s := open(t)
	sh := s.shell(t)
	looked := 0
	for _, b := range blocks(t, "docs/tutorial.md") {
		sh.follow(b)
		switch {
		case strings.Contains(b.after, "<http://localhost:9644>"):
			s.browse(t, "/topic?name=orders&find=key+%3D+customer-7", "order 57")
			s.browse(t, "/group?name=billing", "orders")
			looked++
		case strings.Contains(b.prints, "down"):
			s.browse(t, "/", ">down<")
			looked++
		}
	}
	if looked != 2 {
		t.Errorf("the reader looks at the console %d times, want before and after the kill", looked)
	}
}

// browse checks that a page of the console contains a text.
func (s *terminal) browse(t *testing.T, path, want string) {
	t.Helper()
	res, err := (&http.Client{Timeout: bound}).Get(s.ports.Replace("http://localhost:9644") + path)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if page, err := io.ReadAll(res.Body); err != nil || res.StatusCode != http.StatusOK || !strings.Contains(string(page), want) {
		t.Errorf("%s: %s, %v; want %q in:\n%s", path, res.Status, err, want, page)
	}
}
