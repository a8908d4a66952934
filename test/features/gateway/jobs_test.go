package gateway

import (
	"cmp"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// oneJob makes the topic t with a job, and takes it for the group g.
func (s site) oneJob() job {
	s.t.Helper()
	s.create("t", 1)
	s.queue("g")
	s.want("POST /topics/t/records", "job", 200)
	return s.gets("POST /groups/g/take?topic=t", "job").Jobs[0]
}

func TestEachReceiptHasItsOwnOutcome(t *testing.T) {
	s := start(t, 1).with("Connection", "close") // That releases no job.
	s.create("dlq.t", 1, "errors.deadletterqueue.group.enable=true")
	s.queue("g", "errors.deadletterqueue.topic.name=dlq.t", "errors.deadletterqueue.copy.record.enable=true")
	s.want("POST /topics/t/records?input=lines", "a\nb\nc\nd", 200)
	jobs := s.gets("POST /groups/g/take?topic=t&max=9", "a", "b", "c", "d").Jobs
	s.gets("POST /groups/g/take?topic=t")
	s.want("POST /groups/other/accept", receipts(jobs[0]), 409)

	waiting := s.waits("POST /groups/g/take?topic=t&wait=30s")
	s.want("POST /groups/g/release", receipts(jobs[1], jobs[1]), 200)
	again := <-waiting
	if !slices.Equal(again.values(), []string{"b"}) || again.Jobs[0].Attempt != 2 {
		t.Fatal(again.text)
	}
	s.want("POST /groups/g/accept", receipts(jobs...), 409, "1 of 4", jobs[1].Receipt+`","error_code":409`)
	s.want("POST /groups/g/reject", receipts(again.Jobs...), 200)
	s.gets("GET /topics/dlq.t/records?from=start&wait=30s", "b")
	s.want("POST /groups/g/renew", receipts(jobs...), 409, "4 of 4")
	s.want("POST /groups/g/accept", "[]", 200)

	deleted, err := s.Admin.DeleteGroup(t.Context(), "g") // It has no members.
	s.must(cmp.Or(err, deleted.Err))
}

func TestANewGroupBeginsAtTheEarliestJobWithItsFirstTake(t *testing.T) {
	s := start(t, 1)
	s.create("t", 4)
	s.want("POST /topics/t/records", "old", 200)
	var first sync.WaitGroup
	var taken atomic.Int64
	for range 8 {
		first.Go(func() {
			a := s.ask("POST /groups/a%2Fb/take?topic=t", "")
			if a.status != 200 {
				t.Error(a.text)
			}
			taken.Add(int64(len(a.Jobs)))
		})
	}
	first.Wait()
	if taken.Load() != 1 {
		t.Errorf("the old job was taken %d times", taken.Load())
	}

	s.want("POST /topics/t/records", "new", 200)
	s.gets("POST /groups/a%2Fb/take?topic=t", "new")

	s.must(s.Admin.CommitAllOffsets(t.Context(), "readers", kadm.OffsetsList{{Topic: "t", LeaderEpoch: -1}}.Offsets()))
	s.want("POST /groups/readers/take?topic=t", "", 400, "not a share group")
	s.queue("strict", config.ShareRenew+"=false")
	s.want("POST /groups/strict/renew", receipts(s.want("POST /groups/strict/take?topic=t", "", 200).Jobs...), 403, config.ShareRenew)
}

func TestAFailingJobStaysInAGroupWithoutDeadLetters(t *testing.T) {
	long.Test(t)
	s := start(t, 2)
	s.create("t", 1)
	s.want("POST /topics/t/records", "job", 200)

	// One of the nodes forwards the requests to the leader.
	for node, group := range []string{"/groups/a", "/groups/b"} {
		s := s.at(node)
		take := "POST " + group + "/take?topic=t&wait=30s"
		for range 5 {
			s.want("POST "+group+"/release", receipts(s.gets(take, "job").Jobs...), 200)
		}
		s.gets(take, "job")
	}
}

func TestAWorkerThatHasLeftGetsNoJob(t *testing.T) {
	s := start(t, 1)
	s.oneJob()
	conn := s.raw("POST /groups/g/take?topic=t&wait=30s", "Content-Length: 2\r\n\r\n{}")
	poll.Until(s.t, bound, "it waits", func() bool { return s.metric("chronik_http_waiting_requests") == 1 })
	s.must(conn.Close())
	poll.Until(s.t, bound, "it has ended", func() bool { return s.metric("chronik_http_waiting_requests") == 0 })
	s.want("POST /topics/t/records", "next", 200)
	s.want("POST /groups/g/take?topic=t", "", 200, `"value":"next","attempt":1`)
}

func TestJobsThatCompactionHasRemovedArePassed(t *testing.T) {
	long.Test(t)
	s := start(t, 1, func(c *config.Node) { c.Kafka = map[string]string{"log.cleaner.backoff.ms": "100"} })
	s.create("t", 1, "cleanup.policy=compact", "max.compaction.lag.ms=100", "min.cleanable.dirty.ratio=0")
	s.queue("g")
	s.want("POST /topics/t/records?input=lines&key=k", "a\nb\nc", 200)
	poll.Until(s.t, bound, "it is compacted", func() bool { return len(s.all("t")) == 1 })
	s.want("POST /groups/g/accept", receipts(s.gets("POST /groups/g/take?topic=t", "c").Jobs...), 200)
}

func TestOrderedAndDelayedJobs(t *testing.T) {
	s := start(t, 1).with("Connection", "close")
	s.create("t", 1, "compression.type=zstd")
	s.queue("g", "share.order=key", "share.delivery.delay.ms=0")
	s.want("POST /topics/t/records?time=+30m", "later", 200)
	s.want("POST /topics/t/records?input=json", `{"key":"a","value":"a1"} {"key":"a","value":"a2"} {"key":"b","value":"b1"}`, 200)
	const take = "POST /groups/g/take?topic=t&max=9"
	first := s.gets(take, "a1", "b1").Jobs[0]
	s.gets(take)
	s.want("POST /groups/g/release", receipts(first), 200)
	again := s.gets(take, "a1").Jobs
	waiting := s.waits(take + "&wait=30s")
	s.want("POST /groups/g/accept", receipts(again...), 200)
	if a := <-waiting; !slices.Equal(a.values(), []string{"a2"}) {
		t.Fatal(a.text)
	}
	s.want("POST /topics/t/records?time=+300ms", "soon", 200)
	if due := s.gets(take+"&wait=30s", "soon").Jobs[0].Timestamp; time.Now().Before(due.Time) {
		t.Error("the job has come before ", due)
	}
}

func TestReceiptsOfAnOrderedGroupOutlastARollingRestart(t *testing.T) {
	long.Test(t)
	s, c := processes(t)
	s.create("t", 1)
	s.queue("g", "share.order=key")
	s.want("POST /topics/t/records?input=lines&key=k", "0\n1\n2", 200)
	for i, n := range c.Nodes {
		held := receipts(s.at(i).gets("POST /groups/g/take?topic=t&max=9&wait=20s", strconv.Itoa(i)).Jobs...)
		other := s.at((i + 1) % 3)
		stop := repeat(t, func(int) {
			if a := other.ask("POST /groups/g/renew", held); a.status == 409 {
				t.Error(a.text)
			}
		})
		s.must(n.Terminate(t.Context()))
		stop()
		other.want("POST /groups/g/accept", held, 200)
		s.must(n.StartAndAwait(t.Context()))
	}
}
