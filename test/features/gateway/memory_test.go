package gateway

import (
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

func leastMemory(c *config.Node) { c.Limits.MemoryLimit = config.MinMemory }

// fullSpool makes stalled clients hold memory, as they do on a node whose disk is nearly full.
func fullSpool(c *config.Node) { c.Limits.SpoolBytes = 1 }

func (s site) reserved() float64 { return s.metric("chronik_http_memory_bytes") }

// stall sends a request, reads the start of the response, and leaves the rest unread.
func (s site) stall(line, rest string) net.Conn {
	conn := s.raw(line, rest)
	s.must(conn.SetReadBuffer(4096))
	s.must(conn.SetReadDeadline(time.Now().Add(bound)))
	_, err := conn.Read(make([]byte, 1))
	s.must(err)
	return conn
}

func TestATakeWithoutMemoryLocksNoJob(t *testing.T) {
	long.Test(t)
	s := start(t, 1, leastMemory, fullSpool)
	s.oneJob()
	s.want("POST /topics/t/records", strings.Repeat("x", 100_000), 200)
	s.create("large", 1, "max.message.bytes=10000000")
	var stalled []net.Conn
	for _, size := range []int{5800 << 10, 9 << 20} { // These take the client's share, and the overdraft.
		s.want("POST /topics/large/records", strings.Repeat("x", size), 200)
		stalled = append(stalled, s.stall("POST /groups/g/take?topic=large", "\r\n"))
	}
	impatient := s
	impatient.http = &http.Client{Transport: s.http.Transport, Timeout: 300 * time.Millisecond}
	if a := impatient.ask("POST /groups/g/take?topic=t&wait=1s", ""); a.status != 0 {
		t.Errorf("without memory: %d %.100s", a.status, a.text)
	}
	waiting := s.waits("POST /groups/g/take?topic=t&wait=30s")
	for _, conn := range stalled {
		s.must(conn.Close())
	}
	if a := <-waiting; len(a.Jobs) != 1 || a.Jobs[0].Attempt != 1 {
		t.Errorf("%d %.200s", a.status, a.text)
	}
}

func TestStalledReadersBlockOnlyReadsOfLargeRecords(t *testing.T) {
	long.Test(t)
	s := start(t, 1, leastMemory, fullSpool)
	s.oneJob()
	s.create("large", 1, "max.message.bytes=10000000")
	large := strings.Repeat("x", 5800<<10)
	s.want("POST /topics/large/records", large, 200)
	const read = "GET /topics/large/records?from=start"
	first := s.stall(read, "\r\n")
	defer s.stall(read, "Accept: text/event-stream\r\n\r\n").Close()
	waiting := s.waits(read + "&wait=1s")

	s.want("POST /topics/t/records?input=lines", strings.Repeat(large[:1000]+"\n", 500), 200)
	s.want("POST /groups/g/take?topic=t&max=100", "", 200, "xxx")
	if got := len(s.all("t")); got != 501 || len(waiting) > 0 {
		t.Errorf("%d small and %d large records were read", got, len(waiting))
	}
	s.must(first.Close())
	if a := <-waiting; len(a.Records) != 1 || a.values()[0] != large {
		t.Errorf("%d %.200s", a.status, a.text)
	}
}

func TestConcurrentWritesOfManyRecordsTakeTurns(t *testing.T) {
	long.Test(t)
	s := start(t, 1, leastMemory)
	s.spec = nil
	s.create("t", 1)
	var all sync.WaitGroup
	for range 12 {
		all.Go(func() {
			if a := s.ask("POST /topics/t/records?input=lines", strings.Repeat("x\n", 50_000)); a.status != 200 || len(a.Offsets) != 50_000 {
				t.Errorf("%d %.200s", a.status, a.text)
			}
			if reserved := s.reserved(); reserved > 32<<20 {
				t.Errorf("%.0f bytes are reserved", reserved)
			}
		})
	}
	all.Wait()
	poll.Until(t, bound, "all memory is free", func() bool { return s.reserved() == 0 })
}

func TestTakesBehindAStalledWorkerLeaveFetchMemoryToReaders(t *testing.T) {
	long.Test(t)
	s := start(t, 1, leastMemory, fullSpool, func(c *config.Node) { c.Limits.FetchMemory = 12 << 20 })
	s.oneJob()
	s.create("large", 1, "max.message.bytes=10000000")
	for range 3 {
		s.want("POST /topics/large/records", strings.Repeat("x", 9<<20), 200)
	}
	const take = "POST /groups/g/take?topic=large&wait=20s"
	defer s.stall(take, "\r\n").Close()
	for range 2 {
		defer s.raw(take, "\r\n").Close()
		s.gets("GET /topics/t/records?wait=1s") // No metric shows that the take waits for memory.
	}
	s.gets("GET /topics/t/records?from=start", "job")
}

func TestALargeValueIsNotMistakenForAHeader(t *testing.T) {
	s := start(t, 1)
	s.create("t", 1)
	large := strings.Repeat("é\"\x01", 30_000)
	s.want("POST /topics/t/records?key=k&header=a:b&header=c:", large, 200)
	s.gets("GET /topics/t/records?from=start", large)
}

// These fetches may find the memory taken between their reservation and their read.
func TestLargeJobsTakeTurnsWithoutLosingAnAttempt(t *testing.T) {
	long.Test(t)
	s := start(t, 1, func(c *config.Node) { c.Limits.FetchMemory = 8 << 20 })
	s.spec = nil
	s.create("t", 1, "max.message.bytes=10000000")
	s.queue("plain")
	s.queue("scheduled", "share.order=key")
	const jobs = 6
	for range jobs {
		s.want("POST /topics/t/records", strings.Repeat("x", 5<<20), 200)
	}
	var all sync.WaitGroup
	for i := range 2 * jobs {
		all.Go(func() {
			group := []string{"plain", "scheduled"}[i%2]
			if a := s.ask("POST /groups/"+group+"/take?topic=t&wait=30s", ""); len(a.Jobs) != 1 || a.Jobs[0].Attempt != 1 {
				t.Errorf("%s: %d %.200s", group, a.status, a.text)
			}
		})
	}
	all.Wait()
}

func TestLongPollsOfStalledWorkersLeaveFetchMemoryToReaders(t *testing.T) {
	long.Test(t)
	s := start(t, 1, leastMemory, fullSpool, func(c *config.Node) { c.Limits.FetchMemory = 12 << 20 })
	s.oneJob()
	s.create("large", 1, "max.message.bytes=10000000")
	s.gets("POST /groups/g/take?topic=large")
	var workers []net.Conn
	for range 3 {
		conn := s.raw("POST /groups/g/take?topic=large&wait=30s", "Connection: close\r\n\r\n")
		defer conn.Close()
		s.must(conn.SetReadDeadline(time.Now().Add(bound)))
		workers = append(workers, conn)
	}
	for range 3 {
		s.want("POST /topics/large/records", strings.Repeat("x", 9<<20), 200)
	}
	s.gets("GET /topics/t/records?wait=1s") // No metric shows that the takes wait for memory.
	s.gets("GET /topics/t/records?from=start", "job")
	var all sync.WaitGroup
	for _, conn := range workers {
		all.Go(func() {
			if got, err := io.ReadAll(conn); len(got) < 9<<20 || !strings.Contains(string(got), `"attempt":1,`) {
				t.Errorf("a worker that reads on: %.400s, %v", got, err)
			}
		})
	}
	all.Wait()
}
