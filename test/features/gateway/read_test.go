package gateway

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

func TestEveryNodeContinuesTheWorkOfTheOthers(t *testing.T) {
	s := start(t, 3)
	s.create("t", 3, "max.message.bytes=500")
	cursor := s.gets("GET /topics/t/records").Cursor
	for i := range 9 {
		s.want(fmt.Sprint("POST /topics/t/records?partition=", i/3), fmt.Sprint(i), 200)
		cursor = s.gets("GET /topics/t/records?cursor="+cursor, fmt.Sprint(i)).Cursor
	}
	turns := ""
	for _, value := range []string{"0", "3", "6", "1"} {
		turns = s.gets("GET /topics/t/records?from=start&max=1&cursor="+turns, value).Cursor
	}
	s.gets("GET /topics/t/records?from=-1", "2", "5", "8")
	s.gets("GET /topics/t/records?from=+2&partition=0,2", "2", "8")
	s.gets("GET /topics/t/records?from=1h&partition=1", "3", "4", "5")
	s.want("GET /topics/t/partitions/0", "", 200, `"broker":2`, `"broker":3`)

	s.queue("g")
	for range 9 {
		jobs := s.want("POST /groups/g/take?topic=t&wait=30s", "", 200, "receipt").Jobs
		s.want("POST /groups/g/renew", receipts(jobs...), 200, `"lock_ms":30000`)
		s.want("POST /groups/g/accept", receipts(jobs...), 200)
		s.want("POST /groups/g/reject", receipts(jobs...), 409)
	}
	s.gets("POST /groups/g/take?topic=t")

	_, err := s.Admin.UpdatePartitions(t.Context(), 4, "t")
	s.must(err)
	var several []string // batches
	for i := range 200 {
		several = append(several, fmt.Sprint("new-", i))
	}
	s = s.at(1)
	s.want("POST /topics/t/records?partition=3&input=lines", strings.Join(several, "\n"), 200, `"offset":199}]`)
	s.gets("GET /topics/t/records?cursor="+cursor, several...)
	s.gets("POST /groups/g/take?topic=t&max=2", "new-0", "new-1")
}

func TestReadsSkipAbortedAndOpenTransactions(t *testing.T) {
	s := start(t, 1)
	s.create("t", 1)
	cl := s.kafka(kgo.TransactionalID("x"), kgo.DefaultProduceTopic("t"))
	for _, value := range []string{"aborted", "one", "aborted", "two", "open"} {
		s.must(cl.BeginTransaction())
		s.must(cl.ProduceSync(t.Context(), kgo.StringRecord(value)).FirstErr())
		if value != "open" {
			s.must(cl.EndTransaction(t.Context(), value != "aborted"))
		}
	}
	s.gets("GET /topics/t/records?from=start", "one", "two")
	cursor := s.gets("GET /topics/t/records?from=start&max=1", "one").Cursor
	cursor = s.gets("GET /topics/t/records?cursor="+cursor, "two").Cursor
	waiting := s.waits("GET /topics/t/records?wait=30s&cursor=" + cursor)
	s.must(cl.EndTransaction(t.Context(), kgo.TryCommit))
	if a := <-waiting; !slices.Equal(a.values(), []string{"open"}) {
		t.Error(a.text)
	}
}

func TestACompressedBatchIsReadInBoundedAnswers(t *testing.T) {
	s := start(t, 1)
	s.create("t", 1, "compression.type=zstd", "max.message.bytes=8000000")
	small, large := strings.Repeat("s", 400_000), strings.Repeat("l", 1_500_000)
	s.want("POST /topics/t/records?input=lines", strings.Join([]string{small, small, small, large, "last"}, "\n"), 200)
	cursor := ""
	for _, values := range [][]string{{small, small}, {small}, {large}, {"last"}, nil} {
		cursor = s.gets("GET /topics/t/records?from=start&cursor="+cursor, values...).Cursor
	}
	s.queue("g")
	s.gets("POST /groups/g/take?topic=t&max=4", small, small, small, large)
	s.gets("POST /groups/g/take?topic=t&max=4", "last")
}

func TestACursorIsGoneWithItsRecords(t *testing.T) {
	s := start(t, 1)
	s.create("t", 1)
	s.want("POST /topics/t/records?input=lines", "a\nb\nc", 200)
	early, late := s.gets("GET /topics/t/records?from=start&max=1", "a").Cursor, s.gets("GET /topics/t/records").Cursor
	_, err := s.Admin.DeleteRecords(t.Context(), kadm.OffsetsList{{Topic: "t", At: 3}}.Offsets())
	s.must(err)
	s.want("GET /topics/t/records?cursor="+early, "", 410, "offset 1")
	s.with("Accept", "text/event-stream").want("GET /topics/t/records?cursor="+early, "", 410)
	s.gets("GET /topics/t/records?cursor=" + late)
	next := s.follow("/topics/t/records")
	_, err = s.Admin.DeleteTopic(t.Context(), "t")
	s.must(err)
	s.fails(next, "410")
	s.want("POST /topics/t/records?input=lines&partition=0", "a\nb\nc\nd", 200)
	s.want("GET /topics/t/records?cursor="+late, "", 410, "earlier one")
}

// fails demands that a stream sends no more records, and ends with an error.
func (s site) fails(next func() (string, answer), says string) {
	s.t.Helper()
	name, a := next()
	for name == "message" && len(a.Records) == 0 {
		name, a = next()
	}
	if name != "failure" || !strings.Contains(a.text, says) {
		s.t.Fatalf("got the event %q with %s, want a failure with %s", name, a.text, says)
	}
	if name, _ = next(); name != "" {
		s.t.Fatal("the stream goes on")
	}
}

func TestAStreamResumesAndEndsWithItsNode(t *testing.T) {
	s := start(t, 1)
	s.want("POST /topics/t/records", "old", 200)
	next := s.follow("/topics/t/records")
	_, first := next()
	s.want("POST /topics/t/records", "two\n\nlines", 200)
	resumed := s.with("Last-Event-ID", first.Cursor).follow("/topics/t/records?from=start")
	for _, next := range []func() (string, answer){next, resumed} {
		if _, a := next(); !slices.Equal(a.values(), []string{"two\n\nlines"}) {
			t.Fatal(a.text)
		}
	}
	s.must(s.nodes[0].Close(t.Context()))
	if name, a := next(); name != "unavailable" {
		t.Error(name, a.text)
	}
}

func TestStalledClientsHoldUpNobodyAndLoseTheirMemory(t *testing.T) {
	long.Test(t)
	s := start(t, 1)
	s.create("t", 1, "max.message.bytes=10000000")
	s.queue("g")
	s.want("POST /topics/t/records", strings.Repeat("x", 9<<20), 200)
	for i, c := range []call{
		{"GET /topics/t/records?from=start", "\r\n"},
		{"GET /topics/t/records?from=start", "Accept: text/event-stream\r\n\r\n"},
		{"POST /groups/g/take?topic=t", "\r\n"},
	} {
		s.must(s.raw(c.line, c.body).SetReadBuffer(4096))
		poll.Until(s.t, bound, "the answer is stuck", func() bool { return s.metric("chronik_http_memory_bytes") > float64((i+1)*9<<20) })
	}
	s.want("POST /topics/t/records", strings.Repeat("y", 100_000), 200)
	s.want("GET /topics/t/records?from=1", "", 200, "yyy")
	poll.Until(s.t, bound, "the connections are cut", func() bool { return s.metric("chronik_http_memory_bytes") == 0 })
}

func TestOnlySoManyRequestsWait(t *testing.T) {
	long.Test(t)
	s := start(t, 1)
	s.create("t", 1)
	var next func() (string, answer)
	for range 1024 {
		next = s.follow("/topics/t/records")
	}
	s.want("GET /topics/t/records?wait=1s", "", 503, "1024 requests")
	if name, a := s.follow("/topics/t/records")(); name != "unavailable" {
		t.Error(name, a.text)
	}
	s.gets("GET /topics/t/records")
	for range 2 { // The second event comes although nothing happens.
		if name, a := next(); name != "message" {
			t.Error(name, a.text)
		}
	}
}
