package gateway

import (
	"net/http"
	"syscall"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

func TestASickNodeServesItsClientsAndSendsThemOn(t *testing.T) {
	long.Test(t)
	s, c := processes(t)
	s.create("t", 3)
	s.queue("g")
	degraded := s.at(0)
	degraded.gets("POST /groups/g/take?topic=t")
	next := degraded.follow("/topics/t/records")
	watcher := degraded // The others' connection stays from before the node was degraded.
	watcher.http = &http.Client{Transport: &http.Transport{}}
	degraded.want("GET /topics", "", 200)
	repeat(t, func(int) { // The node gets a small part of a processor.
		_ = c.Nodes[0].Signal(syscall.SIGSTOP)
		time.Sleep(600 * time.Millisecond)
		_ = c.Nodes[0].Signal(syscall.SIGCONT)
		time.Sleep(100 * time.Millisecond)
	})
	poll.Until(s.t, bound, "it closes connections", func() bool { return watcher.ask("GET /", "").closes })
	poll.Until(s.t, bound, "its stream ends", func() bool { name, _ := next(); return name == "" })
	degraded.want("POST /topics/t/records", "job", 200)
	degraded.gets("GET /topics/t/records?from=start", "job")
	s.at(1).want("POST /groups/g/accept", receipts(degraded.gets("POST /groups/g/take?topic=t&wait=30s", "job").Jobs...), 200)
}
