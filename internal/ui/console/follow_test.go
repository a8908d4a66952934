package console

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/testutil/long"
)

func TestABrowserLearnsThatItsFollowedTopicHasNoLeader(t *testing.T) {
	long.Test(t)
	s := serveOf(t, 3)
	_, err := s.Admin.CreateTopic(t.Context(), 1, 3, nil, "t")
	s.must(err)

	stream, err := s.client.Get(s.addr + "/topic/follow?name=t")
	s.must(err)
	defer stream.Body.Close()
	if stream.StatusCode != http.StatusOK {
		t.Fatalf("status %d", stream.StatusCode)
	}

	s.must(s.all[1].Kill())
	s.must(s.all[2].Kill())
	_, err = io.Copy(io.Discard, stream.Body)
	s.must(err)

	status, page := s.ask("GET", "/topic/follow?name=t", nil)
	if status != http.StatusServiceUnavailable || !strings.Contains(page, "no leader") {
		t.Errorf("status %d\n%s", status, page)
	}
}
