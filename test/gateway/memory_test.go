package gateway

import (
	"net"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

func TestATakeWithoutMemoryLocksNoJob(t *testing.T) {
	long.Test(t)
	s := start(t, 1)
	s.oneJob()
	s.want("POST /topics/t/records", strings.Repeat("x", 100_000), 200)
	var uploads []net.Conn
	for range 3 {
		uploads = append(uploads, s.raw("POST /topics/t/records", "Content-Length: 16777216\r\n\r\n"))
	}
	poll.Until(s.t, bound, "slow uploads have the memory", func() bool { return s.metric("chronik_http_memory_bytes") == 48<<20 })
	if a := s.ask("POST /groups/g/take?topic=t", ""); a.status != 503 {
		t.Errorf("without memory: %d %.100s", a.status, a.text)
	}
	for _, conn := range uploads {
		s.must(conn.Close())
	}
	s.want("POST /groups/g/take?topic=t", "", 200, `xxx","attempt":1`)
}
