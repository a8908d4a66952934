package gateway

import (
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

func TestJobsThatDoNotFitIntoAResponseKeepTheirAttempts(t *testing.T) {
	long.Test(t)
	const jobs = 24
	s := start(t, 2)
	s.create("t", 1, "compression.type=zstd")
	for range jobs {
		s.want("POST /topics/t/records", strings.Repeat("x", 900<<10), 200)
	}

	for _, order := range []string{"none", "key"} {
		for node, name := range []string{"a", "b"} { // One of the nodes forwards to the leader.
			group := order + name
			s.queue(group, "share.order="+order, "share.redelivery.delay.ms=3600000")

			take := "POST /groups/" + group + "/take?topic=t&max=100&wait=10s"
			first := s.at(node).want(take, "", 200).Jobs
			rest := s.at(node).want(take, "", 200).Jobs
			if len(rest) == 0 || len(first)+len(rest) != jobs {
				t.Fatalf("group %s got %d and %d of %d jobs", group, len(first), len(rest), jobs)
			}
			if rest[0].Attempt != 1 {
				t.Errorf("group %s got attempt %d", group, rest[0].Attempt)
			}
		}
	}
}

// The first worker reads nothing, so the second waits for memory after it has locked its job.
func TestAJobKeepsItsAttemptsIfItsWorkerLeavesBeforeTheResponse(t *testing.T) {
	long.Test(t)
	s := start(t, 1, leastMemory, fullSpool)
	s.queue("g")
	for _, topic := range []string{"stalled", "left"} {
		s.create(topic, 1, "max.message.bytes=10000000")
		s.gets("POST /groups/g/take?topic=" + topic)
	}

	stalled := s.raw("POST /groups/g/take?topic=stalled&wait=30s", "\r\n")
	defer stalled.Close()
	leaving := s.raw("POST /groups/g/take?topic=left&wait=30s", "\r\n")
	defer leaving.Close()
	poll.Until(t, bound, "both wait", func() bool { return s.metric("chronik_http_waiting_requests") == 2 })

	large := strings.Repeat("x", 9<<20)
	s.want("POST /topics/stalled/records", large, 200)
	_, err := stalled.Read(make([]byte, 1))
	s.must(err)
	s.want("POST /topics/left/records", large, 200)
	poll.Until(t, bound, "both jobs are locked", func() bool { return s.metric("chronik_share_delivered_records_total") == 2 })

	s.must(leaving.Close())
	poll.Until(t, bound, "its take has ended", func() bool { return s.metric("chronik_http_waiting_requests") == 1 })
	s.must(stalled.Close())

	again := s.want("POST /groups/g/take?topic=left&wait=10s", "", 200)
	if len(again.Jobs) != 1 || again.Jobs[0].Attempt != 1 {
		t.Errorf("the next take got %d jobs, and no first attempt", len(again.Jobs))
	}
}
